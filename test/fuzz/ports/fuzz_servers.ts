import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { SkerryClient } from '../../../src/client/index.js';
import { type LocalCluster, startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { parseHostPort } from '../../../src/net/transport/port/host_port.js';
import { pick, sendPackets, toPackets } from './packets.js';
import { type ClusterIds, generators, type Protocol } from './requests.js';

export interface FuzzOptions {
  readonly tls: boolean;
  /** The seed of the first connection. Each further connection uses the next seed. */
  readonly seed: number;
  /** Called before each round with the number of connections so far. */
  readonly goesOn: (connections: number) => boolean;
}

const connectionsPerRound = 25;
/** The memory that a server may gain after the first round. Its heap and caches grow by less. */
const grownBytesMax = 256 * 1024 * 1024;

function listPorts({ stores, placements }: LocalCluster): [Protocol, string][] {
  const store = must(stores[0], 'a store').ready;
  const placement = must(placements[0], 'a placement member').ready;
  const ports: [Protocol, string | undefined][] = [
    ['grpc', store.address],
    ['grpc', placement.address],
    ['frames', store.address],
    ['frames', placement.address],
    ['redis', store.redis],
    ['denoKv', store.denoKv],
    ['dashboard', placement.dashboard],
    ['metrics', store.metrics],
    ['metrics', placement.metrics],
  ];
  return ports.map(([protocol, address]) => [protocol, must(address, protocol).replace(/^https?:\/\/|\/$/g, '')]);
}

async function readIds(cluster: LocalCluster): Promise<ClusterIds> {
  const [fuzz, deno] = await Promise.all(
    ['fuzz', 'deno'].map((keyspace) => SkerryClient.connect({ ...cluster.connection, keyspace })),
  );
  const { clusterId, keyspaceId } = must(deno, 'a client');
  fuzz?.close();
  deno?.close();
  const hex = createHash('sha256').update(`${clusterId}/${keyspaceId}`).digest('hex');
  const denoDatabaseId = hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, '$1-$2-$3-$4-$5');
  const [status] = await cluster.withAdmin((admin) => admin.listShards('fuzz'));
  const { shardId, epoch } = must(status?.route?.shard, 'a shard');
  return { clusterId, denoDatabaseId, shard: { shardId, ...must(epoch, 'an epoch') } };
}

/** With TLS, some connections present no certificate, and some do not use TLS at all. */
function openSocket(prng: Prng, cluster: LocalCluster, address: string): Promise<Socket> {
  const target = must(parseHostPort(address), `a port in "${address}"`);
  const { tls } = cluster.connection;
  let socket: Socket;
  if (typeof tls !== 'object' || prng.chance(0.1)) socket = connect({ ...target, noDelay: true });
  else {
    const [ca, cert, key] = [tls.ca, tls.cert, tls.key].map((path) => readFileSync(String(path)));
    socket = connectSecurely({ ...target, ca, ...(prng.chance(0.85) ? { cert, key } : {}) }).setNoDelay();
  }
  // A server may reset any of these connections. Some of them never read their responses.
  socket.on('error', () => undefined);
  if (prng.chance(0.8)) socket.resume();
  return new Promise((resolve) => socket.once('connect', () => resolve(socket)).once('close', () => resolve(socket)));
}

function residentBytes(pid: number): number {
  return 1024 * Number(/^VmRSS:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]);
}

/** A server that contained an exception has kept running, but has a bug all the same. */
const failureLine = /^.*(caused an exception|the server failed).*$/m;

/**
 * Starts a store and a placement member, and sends generated input to all their ports. After each round, both
 * must be running with bounded memory, and must serve a regular client. `root` is the checkout to test.
 * @returns the number of connections
 * @throws Error for the first finding
 */
export async function fuzzServers({ tls, seed, goesOn }: FuzzOptions, root?: string): Promise<number> {
  const cluster = await startLocalCluster({
    ...{ stores: 1, tls, redis: true, root: root === undefined ? undefined : (): string => root },
    storeFlags: ['--deno-kv-address', '127.0.0.1:0', '--deno-kv-keyspace', 'deno'],
    placementFlags: ['--dashboard-address', '127.0.0.1:0'],
  });
  const servers = [...cluster.stores, ...cluster.placements];
  const readFailures = (): string[] =>
    servers.flatMap(({ logFile }) => failureLine.exec(readFileSync(logFile, 'utf8'))?.[0] ?? []);
  let client: SkerryClient | undefined;
  let connections = 0;
  try {
    for (const keyspace of ['default', 'fuzz', 'deno', 'redis']) await cluster.createKeyspace(keyspace);
    const [ports, ids] = [listPorts(cluster), await readIds(cluster)];
    const misbehave = async (prng: Prng): Promise<void> => {
      const [intended, address] = pick(prng, ports);
      const [protocol] = prng.chance(0.9) ? [intended] : pick(prng, ports);
      const packets = toPackets(prng, generators[protocol](prng, ids));
      await sendPackets(prng, await openSocket(prng, cluster, address), packets);
    };
    client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 30_000 });
    let firstBytes: number[] | undefined;
    while (goesOn(connections)) {
      await Promise.all(Array.from({ length: connectionsPerRound }, () => misbehave(new Prng(seed + connections++))));
      for (const { name, running } of servers) if (!running) throw new Error(`${name} has stopped`);
      await client.set('key', String(connections));
      if ((await client.get('key'))?.toString() !== String(connections)) throw new Error('a read was wrong');
      await cluster.withAdmin((admin) => admin.listStores());
      if (readFailures().length > 0) throw new Error('a server has logged an exception');
      const bytes = servers.map(({ pid }) => residentBytes(pid));
      const grown = bytes.map((now, i) => now - ((firstBytes ??= bytes)[i] ?? 0));
      if (Math.max(...grown) > grownBytesMax) throw new Error(`memory has grown by ${grown.join(' and ')} bytes`);
    }
    return connections;
  } catch (cause) {
    const round = `the round from seed ${seed + connections - connectionsPerRound}, TLS ${tls ? 'on' : 'off'}`;
    // An abort in native code leaves only plain text in the log.
    const lastWords = servers.flatMap(({ running, logFile }) =>
      running ? [] : readFileSync(logFile, 'utf8').slice(-3_000),
    );
    throw new Error([`${String(cause)} in ${round}`, ...readFailures(), ...lastWords].join('\n'), { cause });
  } finally {
    client?.close();
    await cluster.stop();
  }
}
