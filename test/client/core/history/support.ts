import { must } from '../../../../src/base/assert.js';
import type { AdminClient, ChangeBatch, Feed, FeedChange, Kv } from '../../../../src/client/index.js';
import { wholeLog } from '../../../../store/history/log_rows.js';
import type { SimWorld } from '../../support/sim_world.js';

export const dayMs = 24 * 60 * 60 * 1000;

/** Reads batches until it has this many changes. The feed stays open. */
export async function take<T>(
  feed: Feed<ChangeBatch<T>>,
  count: number,
): Promise<{ changes: FeedChange<T>[]; cursor: string }> {
  const changes: FeedChange<T>[] = [];
  for (;;) {
    const batch = must((await feed.next()).value, 'a batch');
    changes.push(...batch.changes);
    if (changes.length >= count) return { changes, cursor: batch.cursor };
  }
}

/** Returns a cursor for the changes of a range from now on. */
export async function cursorNow(kv: Kv, range = {}): Promise<string> {
  const feed = kv.changes(range);
  const { cursor } = await take(feed, 0);
  await feed.return?.();
  return cursor;
}

export function describe(change: FeedChange<unknown>): string {
  if (change.type === 'deleteRange') return 'deleteRange';
  return change.type === 'set' ? `${String(change.key)}=${String(change.entry.value)}` : `-${String(change.key)}`;
}

/** Runs administrative calls inside SimWorld.test(). */
export async function withAdmin<T>(world: SimWorld, work: (admin: AdminClient) => Promise<T>): Promise<T> {
  const admin = await world.cluster.admin();
  return work(admin).finally(() => admin.close());
}

export async function split(world: SimWorld, key: string): Promise<void> {
  const splitKey = Buffer.from(key);
  const { shardId } = must(
    world.cluster.shards().findLast(({ startKey }) => splitKey.compare(startKey) > 0),
    'a shard',
  );
  await withAdmin(world, (admin) => admin.splitShard({ shardId, splitKey, wait: true }));
  await until(world, () => world.cluster.shards().some(({ startKey }) => splitKey.equals(startKey)));
}

/** Merges the second shard into the first. */
export async function mergeFirstTwo(world: SimWorld): Promise<void> {
  const [targetShardId = 0, shardId = 0] = world.shardIds();
  await withAdmin(world, (admin) => admin.mergeShards({ shardId, targetShardId, wait: true }));
  await until(world, () => !world.shardIds().includes(shardId));
}

/** The number of change log rows on each running store. */
export function logRows(world: SimWorld): number[] {
  const all = { ...wholeLog, limit: 1_000_000, maxBytes: 2 ** 30, reverse: false };
  return world.cluster.running().map(({ machine }) => machine.engine.contents.page(all).rows.length);
}

export async function until(world: SimWorld, condition: () => boolean, limitMs = 60_000): Promise<void> {
  for (let waitedMs = 0; !condition(); waitedMs += 100) {
    if (waitedMs > limitMs) throw new Error(`still not true: ${condition.toString()}`);
    await world.pass(100);
  }
}
