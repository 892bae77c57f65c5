import t from 'tap';
import { requestAccountLimits } from '../../../store/memory/limits.js';
import { anonymous } from '../../../src/model/identity.js';
import { must } from '../../../src/base/assert.js';
import type { ServerIsBusy } from '../../../src/gen/skerry/v1/error.js';
import type { WireOp, WriteCommand } from '../../../src/net/wire/kv_codec.js';
import {
  decodeErrorResult,
  decodeWriteCommand,
  encodeWriteCommand,
  OpKind,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import { healthyLink } from '../../../src/testing/simulated/memory_network/memory_network.js';
import { Load } from '../../../store/kv/store_admission.js';
import type { KvService } from '../../../store/kv/kv_service.js';
import {
  busyRetryAfterMs,
  busyRetryAfterMsMax,
  shardOpsMax,
  storeOpsMax,
  streamOpsMax,
  writeDelayIntervalMs,
  writeDelayTargetMs,
  writeWindowOpsMin,
} from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { set } from '../support/machine_driver.js';
import type { Caller } from '../../../store/kv/kv_call.js';
import { StoreWorld } from '../support/store_world.js';

const op: WireOp = {
  id: 1,
  shardId: 1,
  confVer: 1,
  version: 1,
  timeoutMs: 0,
  consistency: 0,
  allowForward: false,
  kind: OpKind.get,
  body: Buffer.from('a'),
};

async function oneShard(): Promise<{ world: StoreWorld; kv: KvService }> {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  return { world, kv: world.store(await world.leaderOf(1)).store.kv };
}

const writeOp: WireOp = {
  ...op,
  kind: OpKind.write,
  body: encodeWriteCommand({
    sessionId: 0,
    sequence: 0,
    ackedBelow: 0,
    retry: false,
    partOf: [],
    mutations: [set('a', '1')],
  }),
};

/**
 * Sends `count` operations synchronously, with at most `perStream` on each stream. Waits for all responses,
 * and returns the rejections and the number of operations served.
 */
async function flood(
  { world, kv }: { world: StoreWorld; kv: KvService },
  count: number,
  perStream: number,
  one: WireOp = op,
): Promise<{ rejections: ServerIsBusy[]; served: number }> {
  const rejections: ServerIsBusy[] = [];
  let served = 0;
  let load = new Load();
  for (let i = 0; i < count; i++) {
    if (i % perStream === 0) load = new Load();
    const respond: Caller['respond'] = (_op, kind, body) => {
      if (kind !== ResultKind.error) {
        served++;
        return;
      }
      const { detail } = decodeErrorResult(body);
      if (detail?.$case !== 'serverIsBusy') throw new Error(`refused with ${detail?.$case ?? 'nothing'}`);
      rejections.push(detail.value);
    };
    kv.execute(one, { identity: anonymous, load, respond });
  }
  kv.flush();
  await world.clock.until(() => served + rejections.length === count, 'every operation gets a response');
  return { rejections, served };
}

t.test('rejects a client above its in-flight limit with a retry delay, and accepts the retry', async (t) => {
  const parts = await oneShard();
  const { rejections, served } = await flood(parts, streamOpsMax + 3, streamOpsMax + 3);
  t.equal(served, streamOpsMax, 'admitted operations are served');
  t.strictSame(
    rejections.map(({ limit, retryAfterMs }) => [limit, retryAfterMs]),
    [1, 2, 3].map(() => ['stream_in_flight', busyRetryAfterMs]),
  );
  t.equal(parts.kv.counters.busy, 3);
  t.equal(parts.kv.admission.store.count, 0, 'nothing is left in flight');
  t.equal((await flood(parts, 5, 5)).served, 5);
  await parts.world.close();
});

t.test('rejects all clients of a shard above its in-flight limit, with a retry delay', async (t) => {
  const parts = await oneShard();
  const { rejections, served } = await flood(parts, shardOpsMax + 2, streamOpsMax);
  t.equal(served, shardOpsMax);
  t.strictSame(
    rejections.map(({ limit, retryAfterMs }) => [limit, retryAfterMs]),
    [1, 2].map(() => ['shard_in_flight', busyRetryAfterMs]),
  );
  await parts.world.close();
});

t.test('rejects operations on an idle shard when the store is at its in-flight limit', async (t) => {
  const parts = await oneShard();
  const { admission } = parts.kv;
  const perShard = storeOpsMax / 16;
  let refused = 0;
  for (let i = 0; i < storeOpsMax; i++) {
    if (admission.admit(null, 100 + Math.floor(i / perShard), 10) !== null) refused++;
  }
  t.equal(refused, 0);
  const { rejections } = await flood(parts, 1, 1);
  assertMatch(t, must(rejections[0], 'a rejection'), { limit: 'store_in_flight', retryAfterMs: busyRetryAfterMs });
  admission.release(null, 100, 10);
  t.equal((await flood(parts, 1, 1)).served, 1, 'released capacity is reused');
  await parts.world.close();
});

t.test('rejects writes while the engine is behind, and accepts them when it has caught up', async (t) => {
  const { world, kv } = await oneShard();
  const leader = await world.leaderOf(1);
  const { engine } = world.store(leader).store.replicas;
  let backlog = requestAccountLimits.operations.bytesMax + 1;
  Object.defineProperty(engine, 'writeBacklogBytes', { configurable: true, get: () => backlog });
  const refused = await world.write(leader, [set('a', '1')]);
  assertMatch(t, refused, { error: /^serverIsBusy / });
  t.equal(kv.counters.busy, 1);
  backlog = 0;
  assertMatch(t, await world.write(leader, [set('a', '1')]), { applied: true });
  await world.close();
});

t.test(
  'rejects writes but not reads while write latency is high, and suggests that latency as the delay',
  async (t) => {
    const parts = await oneShard();
    const { world, kv } = parts;
    const { writes } = kv.admission;
    const count = 4 * writeWindowOpsMin;
    const slow = writeDelayTargetMs / 2 + 50;
    world.network.setDefaultPolicy({ ...healthyLink, delayMinMs: slow, delayMaxMs: slow });
    t.equal((await flood(parts, count, count, writeOp)).rejections.length, 0, 'the outcome is not known yet');
    t.equal(writes.opsMax, count / 2, 'half of the writes in flight');
    const { rejections, served } = await flood(parts, count, count, writeOp);
    t.equal(served, count / 2);
    t.equal(rejections.length, count / 2);
    const [first] = rejections;
    assertMatch(t, first, { limit: 'write_delay' });
    t.ok(must(first, 'a rejection').retryAfterMs >= writeDelayTargetMs);
    t.ok(must(first, 'a rejection').retryAfterMs <= busyRetryAfterMsMax);
    t.equal(kv.admission.rejections.write_delay, count / 2);
    t.equal((await flood(parts, count, count)).served, count, 'reads are admitted');
    t.equal(writes.ops, 0, 'nothing is left in flight');

    world.network.setDefaultPolicy(healthyLink);
    for (let i = 0; i < 4; i++) {
      await world.clock.advance(writeDelayIntervalMs);
      t.equal((await flood(parts, 1, 1, writeOp)).served, 1);
    }
    t.equal((await flood(parts, count, count, writeOp)).served, count, 'the window soon recovers to its earlier size');
    await world.close();
  },
);

t.test('deletes go ahead of other writes under overload, and renewals go ahead of both', async (t) => {
  const parts = await oneShard();
  const { admission } = parts.kv;
  const key = Buffer.from('a');
  const toOp = (content: Pick<WriteCommand, 'mutations' | 'checks'>): WireOp => ({
    ...writeOp,
    body: encodeWriteCommand({ ...decodeWriteCommand(writeOp.body), ...content }),
  });
  const deletion = toOp({ mutations: [{ kind: 'delete', key }] });
  const renewal = toOp({ mutations: [{ kind: 'touch', key, expireInMs: 1_000 }], checks: [{ key, revision: 1 }] });
  const served = async (): Promise<number[]> => {
    const counts: number[] = [];
    for (const one of [writeOp, deletion, renewal]) counts.push((await flood(parts, 1, 1, one)).served);
    return counts;
  };
  while (admission.writes.hasCapacity) admission.writes.enter();
  t.strictSame(await served(), [0, 1, 1], 'the window of writes is full');
  while (admission.writeRetryDelayMs('deletion') === 0) admission.writes.enter();
  t.strictSame(await served(), [0, 0, 1], 'deletes have filled their share of it');
  while (admission.writes.ops > 0) admission.writes.leave();
  while (admission.admit(null, 1, 10) === null);
  t.strictSame(await served(), [0, 1, 1], 'the shard is at its limit');
  while (admission.admit(null, 1, 10, 'deletion') === null);
  t.strictSame(await served(), [0, 0, 1], 'deletes have filled their share of it');
  await parts.world.close();
});

t.test('a timed-out write counts as in flight until its outcome is known', async (t) => {
  const { world, kv } = await oneShard();
  world.network.setDefaultPolicy({ ...healthyLink, delayMinMs: 100, delayMaxMs: 100 });
  const result = await world.write(await world.leaderOf(1), [set('a', '1')], {}, { timeoutMs: 20 });
  assertMatch(t, result, { error: /^undetermined/ });
  t.equal(kv.admission.store.count, 0);
  t.equal(kv.admission.writes.ops, 1);
  await world.clock.until(() => kv.admission.writes.ops === 0, 'the outcome is there');
  await world.close();
});
