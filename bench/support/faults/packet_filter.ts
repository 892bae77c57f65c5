import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { networkInterfaces } from 'node:os';
import { UsageError } from '../workload.js';

/**
 * Network faults on the loopback interface of a private network namespace. nftables tells the servers apart
 * by the group id that each was started with, and marks their connections so that a rule covers both
 * directions.
 */

/** A server as the packet filter sees it. */
export interface FilteredServer {
  readonly groupId: number;
  /** The port on which other servers connect to it. */
  readonly port: number;
}

/** Returns the group id for the server with this index. The ids are above those of a usual system. */
export function groupIdOf(index: number): number {
  return 61_000 + index;
}

/** Whether this process is in a network namespace that the benchmark has created. */
export function hasPrivateNetwork(): boolean {
  return process.env['SKERRY_BENCH_NAMESPACE'] === '1' && Object.keys(networkInterfaces()).join() === 'lo';
}

/** Runs this command again in a new network namespace, and takes over its exit code. */
export async function rerunInPrivateNetwork(): Promise<void> {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) {
    throw new UsageError('this benchmark needs root on Linux, with unshare, ip and nft on the PATH');
  }
  const script = 'ip link set lo up mtu 1500 && exec "$@"';
  const child = spawn('unshare', ['--net', 'sh', '-c', script, 'sh', process.execPath, ...process.argv.slice(1)], {
    stdio: 'inherit',
    env: { ...process.env, SKERRY_BENCH_NAMESPACE: '1' },
  });
  process.once('exit', () => child.kill());
  const [code] = (await once(child, 'close')) as [number | null];
  process.exitCode = code ?? 1;
}

/** Drops a percentage of all packets from and to a server. Returns a function that ends the fault. */
export function losePackets({ groupId }: FilteredServer, percent: number): () => void {
  return dropMarked([`meta skgid ${groupId}`], `numgen random mod 100 < ${percent}`);
}

/** Drops all packets between a server and its peers. Returns a function that ends the fault. */
export function cutOff(server: FilteredServer, peers: readonly FilteredServer[]): () => void {
  const connection = (from: FilteredServer, to: FilteredServer): string =>
    `meta skgid ${from.groupId} tcp dport ${to.port}`;
  return dropMarked(peers.flatMap((peer) => [connection(server, peer), connection(peer, server)]));
}

/** Drops all packets between some servers and every other process. Returns a function that ends the fault. */
export function isolate(servers: readonly FilteredServer[]): () => void {
  return dropMarked(servers.flatMap(({ groupId, port }) => [`meta skgid ${groupId}`, `tcp dport ${port}`]));
}

function dropMarked(connections: readonly string[], condition = ''): () => void {
  if (!hasPrivateNetwork()) throw new Error("packets must not be dropped on the machine's own network");
  const commands = [
    'add table ip fault',
    'add chain ip fault sent { type filter hook output priority 0; }',
    ...connections.map((match) => `add rule ip fault sent ${match} ct mark set 1`),
    // A packet that is dropped on output fails the send call, so TCP would not treat it as lost.
    'add chain ip fault received { type filter hook input priority 0; }',
    `add rule ip fault received ct mark 1 ${condition} drop`,
  ];
  execFileSync('nft', [commands.join('; ')]);
  return () => void execFileSync('nft', ['delete table ip fault']);
}
