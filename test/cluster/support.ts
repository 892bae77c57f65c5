import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { get } from 'node:http';
import {
  startLocalCluster,
  type LocalCluster,
  type LocalClusterOptions,
} from '../../src/local_cluster/local_cluster.js';
import type { AdminClient, SkerryError } from '../../src/client/index.js';
import type { ShardStatus } from '../../src/gen/skerry/v1/admin.js';

/** A test that releases resources in its teardown. */
interface Owner {
  teardown(fn: () => Promise<void> | void): unknown;
}

/** Starts a cluster of real processes that is stopped when the test ends. */
export async function clusterFor(t: Owner, options: LocalClusterOptions = {}): Promise<LocalCluster> {
  const cluster = await startLocalCluster(options);
  t.teardown(() => cluster.stop());
  return cluster;
}

/**
 * Polls until the result is not null. The 60 s timeout only detects hangs, and is far above what any step
 * takes on a busy machine.
 */
export async function eventually<T>(
  what: string,
  ask: () => Promise<T | null> | T | null,
  limitMs = 60_000,
): Promise<T> {
  const deadline = performance.now() + limitMs;
  for (;;) {
    const answer = await ask();
    if (answer !== null) return answer;
    if (performance.now() > deadline) throw new Error(`never came true: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

/**
 * The errors of an operator when the balancer works on its shard or has changed it since the test read it, or
 * during an election.
 */
const overtaken = ['OPERATOR_RUNNING', 'JOINT', 'NO_REPLICA', 'NOT_A_VOTER', 'HOST_TAKEN', 'NO_LEADER'];

/**
 * Retries an admin request that conflicts with the balancer, which may be working on the same shard. Each
 * attempt should read the shard's current state. Any other error fails the test, as does a lasting conflict.
 */
export function retryUntilDone<T>(what: string, attempt: () => Promise<T | null>): Promise<T> {
  return eventually(what, async () => {
    try {
      return await attempt();
    } catch (error) {
      // The client of a release has its own error class, so `instanceof` would not recognize its errors.
      if (!(error instanceof Error) || error.name !== 'SkerryError') throw error;
      const { code, details } = error as Error & Pick<SkerryError, 'code' | 'details'>;
      if (code === 'ALREADY_EXISTS' || overtaken.includes(String(details['reason']))) return null;
      throw error;
    }
  });
}

/**
 * Finds a shard that has a leader and exactly three replicas. A fourth one would mean that a move is in
 * progress.
 */
export function wholeOne(shards: readonly ShardStatus[]): ShardStatus | undefined {
  return shards.find((shard) => storesOf(shard).length === 3 && shard.route?.leaderStoreId !== 0);
}

export async function shardsOf(admin: AdminClient, keyspace: string): Promise<ShardStatus[]> {
  const shards: ShardStatus[] = [];
  for await (const shard of admin.listShards(keyspace)) shards.push(shard);
  return shards;
}

/** The ids of the stores that hold a replica of the shard, ascending. */
export function storesOf(shard: ShardStatus): number[] {
  return (shard.route?.shard?.replicas ?? []).map((replica) => replica.storeId).sort((a, b) => a - b);
}

export function shardId(shard: ShardStatus): number {
  return shard.route?.shard?.shardId ?? 0;
}

/** Samples of one metric of a server's /metrics page, by their label text. */
export function metric(address: string, name: string): Promise<Map<string, number>> {
  return new Promise((resolve, reject) => {
    get(`http://${address}/metrics`, (response) => {
      let text = '';
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => (text += chunk));
      response.on('error', reject);
      response.on('end', () => {
        const samples = new Map<string, number>();
        for (const line of text.split('\n')) {
          const match = /^([a-z_]+)(\{.*\})? (\S+)$/.exec(line);
          if (match?.[1] === name) samples.set(match[2] ?? '', Number(match[3]));
        }
        resolve(samples);
      });
    }).on('error', reject);
  });
}

/** Established TCP connections between two processes of this machine, from /proc (what `ss -tnp` prints). */
export function connectionsBetween(pidA: number, pidB: number): number {
  const a = socketsOf(pidA);
  const b = socketsOf(pidB);
  let count = 0;
  for (const [local, remote] of a)
    if (b.some(([otherLocal, otherRemote]) => otherLocal === remote && otherRemote === local)) count++;
  return count;
}

function socketsOf(pid: number): [local: string, remote: string][] {
  const inodes = new Set<string>();
  for (const fd of readdirSync(`/proc/${pid}/fd`)) {
    const inode = /^socket:\[(\d+)\]$/.exec(linkOf(`/proc/${pid}/fd/${fd}`))?.[1];
    if (inode !== undefined) inodes.add(inode);
  }
  const established = '01';
  return readFileSync(`/proc/${pid}/net/tcp`, 'utf8')
    .split('\n')
    .slice(1)
    .map((line) => line.trim().split(/\s+/))
    .filter((fields) => fields[3] === established && inodes.has(fields[9] ?? ''))
    .map((fields): [string, string] => [fields[1] ?? '', fields[2] ?? '']);
}

/** A descriptor may close between listing and reading. */
function linkOf(path: string): string {
  try {
    return readlinkSync(path);
  } catch (error) {
    if (error instanceof Error && 'code' in error && error.code === 'ENOENT') return '';
    throw error;
  }
}
