import t from 'tap';
import {
  consistencyFollower,
  consistencyLinearizable,
  consistencyStale,
} from '../../../src/client/core/router/consistency.js';
import { reconnectFirstMs, reconnectMaxMs } from '../../../src/client/limits.js';
import type { CachedShard } from '../../../src/client/core/router/shard_cache.js';
import { StoreChoice } from '../../../src/client/core/router/store_choice.js';

const longMs = 3_600_000;

/** Three voters on stores 1 to 3, led by store 1, and a learner on store 4. */
const shard: CachedShard = {
  shardId: 9,
  startKey: Buffer.alloc(0),
  endKey: Buffer.alloc(0),
  confVer: 1,
  version: 1,
  replicas: [1, 2, 3, 4].map((storeId) => ({ replicaId: storeId * 10, storeId, voter: storeId !== 4 })),
  leaderStoreId: 1,
  term: 5,
  lastUse: 0,
};

function choice(): { stores: StoreChoice; dialled: number[]; ask: (consistency: number, nowMs: number) => number } {
  const dialled: number[] = [];
  let lastMs = 0;
  const stores: StoreChoice = new StoreChoice({
    connect: (storeId) => dialled.push(storeId),
    probe: (storeId) => stores.distances.recordProbeResponse(storeId, lastMs),
  });
  const ask = (consistency: number, nowMs: number): number =>
    stores.choose(
      shard,
      { consistency, attempts: 0, storeId: 0, pinnedStoreId: 0, lastFailure: null, failedStoreIds: [] },
      (lastMs = nowMs),
    );
  return { stores, dialled, ask };
}

t.test('an unreachable store gets no reads until it has reconnected', (t) => {
  const { stores, dialled, ask } = choice();
  for (const storeId of [1, 2, 3, 4]) stores.markConnected(storeId);
  stores.markUnreachable(2, 0);
  for (let nowMs = 0; nowMs < longMs; nowMs += 60_000) {
    for (let i = 0; i < 6; i++) t.not(ask(consistencyFollower, nowMs), 2);
    if (nowMs > 0) stores.markUnreachable(2, nowMs);
  }
  t.ok(dialled.length > 10 && dialled.every((storeId) => storeId === 2), 'it is dialled instead');
  stores.markConnected(2);
  t.strictSame(new Set(Array.from({ length: 6 }, () => ask(consistencyFollower, longMs))), new Set([1, 2, 3, 4]));
  t.end();
});

t.test('a slow store gets follower reads only if no other store is reachable', (t) => {
  const { stores, ask } = choice();
  const askAll = (): Set<number> => new Set(Array.from({ length: 8 }, () => ask(consistencyFollower, 0)));
  for (const storeId of [1, 2, 3]) stores.markConnected(storeId);
  stores.setSlow(1, true);
  t.strictSame(askAll(), new Set([2, 3]));
  t.equal(ask(consistencyLinearizable, 0), 1, 'it is still the leader');
  for (const storeId of [2, 3, 4]) stores.markUnreachable(storeId, 0);
  t.strictSame(askAll(), new Set([1]));
  t.end();
});

t.test('an unreachable leader gets no writes until it has reconnected, and other voters are tried', (t) => {
  const { stores, dialled, ask } = choice();
  stores.markUnreachable(1, 0);
  t.not(ask(consistencyLinearizable, longMs), 1);
  t.strictSame(dialled, [1]);
  stores.markConnected(1);
  t.equal(ask(consistencyLinearizable, longMs), 1);
  t.end();
});

t.test('follower and stale reads go to connected stores, while the others are dialed', (t) => {
  const { stores, dialled, ask } = choice();
  t.not(ask(consistencyFollower, 0), 0, 'the first has no choice');
  t.strictSame(dialled.sort(), [1, 2, 3, 4]);
  stores.markConnected(3);
  for (let i = 0; i < 6; i++) t.equal(ask(consistencyFollower, 0), 3);
  t.strictSame(dialled, [1, 2, 3, 4], 'once each');
  stores.markConnected(4);
  t.strictSame(new Set(Array.from({ length: 8 }, () => ask(consistencyStale, 0))), new Set([3, 4]));
  t.end();
});

t.test('if all stores are unreachable, the leader is tried anyway', (t) => {
  const { stores, ask } = choice();
  for (const storeId of [1, 2, 3, 4]) stores.markUnreachable(storeId, 0);
  for (const consistency of [consistencyLinearizable, consistencyFollower, consistencyStale]) {
    t.equal(ask(consistency, 0), 1);
  }
  t.end();
});

t.test('a lost store is redialed immediately, and then with backoff until it responds', (t) => {
  const { stores, dialled, ask } = choice();
  const dialsWithin = (fromMs: number, ms: number): number => {
    dialled.length = 0;
    for (let nowMs = fromMs; nowMs < fromMs + ms; nowMs++) {
      const before = dialled.length;
      ask(consistencyLinearizable, nowMs);
      if (dialled.length > before) stores.markUnreachable(1, nowMs);
    }
    return dialled.length;
  };
  stores.markConnected(1);
  stores.markUnreachable(1, 0);
  t.equal(dialsWithin(0, 1), 1);
  t.equal(dialsWithin(1, reconnectFirstMs), 0);
  dialsWithin(reconnectFirstMs, 10 * reconnectMaxMs);
  t.equal(dialsWithin(20 * reconnectMaxMs, 10 * reconnectMaxMs), 10);
  stores.markConnected(1);
  stores.markUnreachable(1, longMs);
  t.equal(dialsWithin(longMs, reconnectMaxMs), 0, 'it had not responded');
  stores.markConnected(1);
  stores.recordResponse(1);
  stores.markUnreachable(1, 2 * longMs);
  t.equal(dialsWithin(2 * longMs, 1), 1);
  t.end();
});
