import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { get } from 'node:http';
import {
  startLocalCluster,
  type LocalCluster,
  type LocalClusterOptions,
} from '../../src/tools/local_cluster/local_cluster.js';
import type { AdminClient, SkerryError, ShardInfo } from '../../src/client/index.js';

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
 * Flags for a cluster whose shards keep their leaders on a busy machine: there is no balancer, and an
 * election needs ten seconds without a heartbeat.
 */
export const stableLeaders = {
  storeFlags: ['--raft-election-ticks', '100'],
  placementFlags: ['--balance', 'false'],
} as const;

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

/** Reads an environment variable that scales a test. */
export function readKnob(variable: string, fallback: number, min = 0): number {
  const text = process.env[variable] ?? '';
  if (text === '') return fallback;
  if (!(Number(text) >= min)) throw new Error(`${variable} must be a number of at least ${min}, not "${text}"`);
  return Number(text);
}

/** Returns the reason of a SkerryError, or its code if it has none. Returns null for any other error. */
export function reasonOf(error: unknown): string | null {
  // The client of a release has its own error class, so `instanceof` would not recognize its errors.
  if (!(error instanceof Error) || error.name !== 'SkerryError') return null;
  const { code, details } = error as Error & Pick<SkerryError, 'code' | 'details'>;
  return typeof details['reason'] === 'string' ? details['reason'] : code;
}

/**
 * Retries an admin request while placement reports that its shard has another operator or is electing a
 * leader. Any other error fails the test, as does a lasting conflict.
 */
export function retryUntilDone<T>(what: string, attempt: () => Promise<T | null>): Promise<T> {
  return eventually(what, async () => {
    try {
      return await attempt();
    } catch (error) {
      if (reasonOf(error) === 'OPERATOR_RUNNING' || reasonOf(error) === 'NO_LEADER') return null;
      throw error;
    }
  });
}

/** The rejections of a request that was planned for other replicas than the shard has. */
const outdatedPlan = ['JOINT', 'NO_REPLICA', 'NOT_A_VOTER', 'HOST_TAKEN', 'ALREADY_EXISTS'];

/**
 * Applies `change` to the shard that `select` returns, once that shard is settled. The balancer may move a
 * replica first. The change is then planned again, but only if the shard's epoch proves that move.
 */
export function changeShard<T>(
  admin: AdminClient,
  keyspace: string,
  select: (shards: readonly ShardInfo[]) => ShardInfo | undefined,
  change: (shard: ShardInfo) => Promise<T | null>,
): Promise<T> {
  return retryUntilDone(`a shard of ${keyspace} is changed`, async () => {
    const shard = select(await shardsOf(admin, keyspace));
    if (shard === undefined || !isSettled(shard)) return null;
    try {
      return await change(shard);
    } catch (error) {
      if (!outdatedPlan.includes(reasonOf(error) ?? '')) throw error;
      if (confVerOf(await admin.getShard(shardId(shard))) === confVerOf(shard)) throw error;
      return null;
    }
  });
}

/** Whether the shard has a leader and no operator. */
export function isSettled(shard: ShardInfo): boolean {
  return leaderOf(shard) !== 0 && shard.operator === undefined;
}

/** The id of the store that leads the shard, or 0. */
export function leaderOf(shard: ShardInfo): number {
  return shard.route?.leaderStoreId ?? 0;
}

export function confVerOf(shard: ShardInfo): number {
  return shard.route?.shard?.epoch?.confVer ?? 0;
}

export async function shardsOf(admin: AdminClient, keyspace: string): Promise<ShardInfo[]> {
  const shards: ShardInfo[] = [];
  for await (const shard of admin.listShards(keyspace)) shards.push(shard);
  return shards;
}

/** The ids of the stores that hold a replica of the shard, ascending. */
export function storesOf(shard: ShardInfo): number[] {
  return (shard.route?.shard?.replicas ?? []).map((replica) => replica.storeId).sort((a, b) => a - b);
}

export function shardId(shard: ShardInfo): number {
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
