import t from 'tap';
import { LoadControl } from '../../../src/client/core/load/load_control.js';
import type { Operation, OperationQueue } from '../../../src/client/core/router/operation.js';
import type { RouterLimits } from '../../../src/client/core/router/router_port.js';
import type { CachedShard, ShardCache } from '../../../src/client/core/router/shard_cache.js';

const timeoutMs = 1_000;

/** Drives the load control of one shard whose writes wait for keys, at three times their service rate. */
function overloadKeys(turnsPerSweep: number) {
  const shard = { shardId: 1, leaderStoreId: 1 } as CachedShard;
  const cache = { shards: [shard], byId: () => shard, leaderUpdates: 0 } as unknown as ShardCache;
  const limits = { inFlightOps: 4_096, inFlightBytes: Infinity, waitingBytes: Infinity } as RouterLimits;
  const deferred: (() => void)[] = [];
  let nowMs = 0;
  const load = new LoadControl(
    cache,
    limits,
    { nowMs: () => nowMs, nextTurn: (run) => deferred.push(run) },
    () => false,
  );
  load.queues.find(shard, false);
  const queue = load.queues.findForKeys(shard.shardId);
  const call = (): string => {
    if (!load.admits(timeoutMs)) return (load.shedder.refuse(() => undefined), 'refused early');
    const fields = { bytes: 1, lane: 'queued', queue: null, queuedMs: nowMs, deadlineMs: nowMs + timeoutMs };
    const operation = fields as unknown as Operation;
    load.admission.wait(operation, queue);
    const shedder = load.findRefusing(operation, queue, true);
    if (shedder === null) return 'accepted';
    load.admission.leave(operation);
    return (shedder.refuse(() => undefined), 'refused by its queue');
  };
  /** Returns the outcome of the last call of an iteration of the event loop. */
  const runTurn = (calls: number, durationMs: number): string | undefined => {
    const outcomes = Array.from({ length: calls }, () => ((nowMs += durationMs / calls), call()));
    for (const run of deferred.splice(0)) run();
    for (let turn = 0; turn < turnsPerSweep && queue.first !== null; turn++) {
      load.recordKeyTurn(queue, nowMs);
      load.shedder.recordServed(nowMs);
      load.admission.leave(queue.first);
    }
    load.sweep(nowMs);
    return outcomes.at(-1);
  };
  for (let sweep = 0; sweep < 20; sweep++) runTurn(3 * turnsPerSweep, 101);
  return runTurn;
}

t.test('a backlog at many keys gets calls refused before they are encoded', async (t) => {
  t.equal(overloadKeys(500)(1_500, 100), 'refused early');
});

t.test('a backlog at a few keys affects other calls only while its refusals block the event loop', async (t) => {
  const runTurn = overloadKeys(50);
  t.equal(runTurn(5_000, 100), 'refused by its queue');
  t.equal(runTurn(150, 400), 'refused by its queue');
  t.equal(runTurn(5_000, 400), 'refused early');
  t.equal(runTurn(5_000, 100), 'refused by its queue');
});

/** Offers each store 9 calls per millisecond, and observes the last two seconds. */
function overloadStores(servedPerMs: readonly number[], turnMs: number) {
  const shards = servedPerMs.map((_, at) => ({ shardId: at + 1, leaderStoreId: at + 1 }) as CachedShard);
  const cache = { shards, byId: (id: number) => shards[id - 1], leaderUpdates: 0 } as unknown as ShardCache;
  const limits = { inFlightOps: 4_096, inFlightBytes: Infinity, waitingBytes: Infinity } as RouterLimits;
  const deferred: (() => void)[] = [];
  let nowMs = 0;
  const runtime = { nowMs: () => nowMs, nextTurn: (run: () => void) => deferred.push(run) };
  const load = new LoadControl(cache, limits, runtime, () => false);
  const queues = shards.map((shard) => load.queues.find(shard, false));
  let counts = { served: 0, waitingMax: 0 };
  const call = (queue: OperationQueue): void => {
    if (!load.admits(timeoutMs)) {
      load.shedder.refuse(() => undefined);
      return;
    }
    const fields = { bytes: 1, lane: 'queued', queue: null, queuedMs: nowMs, deadlineMs: nowMs + timeoutMs };
    const operation = fields as unknown as Operation;
    load.admission.wait(operation, queue);
    const shedder = load.findRefusing(operation, queue, true);
    shedder?.refuse(() => undefined);
    if (shedder !== null) load.admission.leave(operation);
  };
  for (; nowMs < 5_000; nowMs += turnMs) {
    if (nowMs === 3_000) counts = { served: 0, waitingMax: 0 };
    for (let at = 0; at < 9 * turnMs; at++) queues.forEach(call);
    counts.waitingMax = Math.max(counts.waitingMax, load.admission.waiting);
    for (const [at, queue] of queues.entries()) {
      const servedMax = counts.served + (servedPerMs[at] ?? 0) * turnMs;
      while (counts.served < servedMax && queue.first !== null) {
        const shedder = load.findDropping(queue.first, queue, nowMs);
        if (shedder === null) {
          load.recordCompleted(queue.first);
          counts.served++;
        } else shedder.refuse(() => undefined);
        load.admission.leave(queue.first);
      }
    }
    for (const run of deferred.splice(0)) run();
    if (nowMs % 100 === 0) load.sweep(nowMs);
  }
  return counts;
}

t.test('a saturated client keeps shedding, although responses empty its queues before a sweep', async (t) => {
  const { waitingMax } = overloadStores([3, 3, 3], 200);
  t.ok(waitingMax < 1_000, `${waitingMax} calls waited`);
});

t.test('the slowest store of a saturated client does not set the pace for the others', async (t) => {
  const { served } = overloadStores([0.3, 3, 3], 10);
  t.ok(served >= 0.9 * 6.3 * 2_000, `${served} calls were served`);
});
