import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { retryHoldMs } from '../../../src/base/limits.js';
import { ReserveStep, TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import { OpKind, type WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { lossRecordsMax, retryGapMsMax } from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { set, write } from '../support/machine_driver.js';
import { type OpResult, StoreWorld } from '../support/store_world.js';

const world = await StoreWorld.withShard();
t.teardown(() => world.close());
const leader = await world.leaderOf(1);
const key = Buffer.from('k');
const [loser, rival] = [7, 8];
let sequence = 0;
t.afterEach(() => world.clock.advance(2 * retryGapMsMax));

function lose(revision: number, change: Partial<WriteCommand> = {}, timeoutMs = 0): Promise<OpResult> {
  const head = { sessionId: loser, sequence: ++sequence, checks: [{ key, revision }], ...change };
  return world.write(leader, [set('k', 'lost')], head, { timeoutMs });
}

function reserve(sessionId: number, change: Partial<ReserveStep> = {}): Promise<OpResult> {
  const value = ReserveStep.create({ id: { sessionId, number: 1 }, reads: [key], writes: [key], ...change });
  const transaction = Buffer.from(TransactionStep.encode({ step: { $case: 'reserve', value } }).finish());
  return world.write(leader, [], { transaction });
}

async function isDelayed(send: () => Promise<OpResult>): Promise<boolean> {
  const { runtime } = world.store(leader);
  const beganMs = runtime.nowMs();
  await send();
  return runtime.nowMs() - beganMs > retryHoldMs / 2;
}

const put = (sessionId: number) => (): Promise<OpResult> =>
  world.write(leader, [set('k', 'put')], { sessionId, sequence: ++sequence });

await put(rival)();

await t.test('the leader holds a key for a session that has lost twice', async (t) => {
  for (const revision of [1, 1]) await lose(revision);
  t.notOk(await isDelayed(put(rival)), 'a repeated check is one loss');
  await lose(2);
  t.notOk(await isDelayed(put(loser)));
  t.ok(await isDelayed(put(rival)));
});

await t.test('a write that shares only a passing check neither clears losses nor ends a hold', async (t) => {
  await world.write(leader, [set('guard', '')], { sessionId: rival, sequence: ++sequence });
  const { state } = must(world.store(leader).store.replicas.machine(1), 'the shard');
  const guard = { key: Buffer.from('guard'), revision: state.clock.revision };
  for (const later of [1, 2]) {
    await lose(0, { checks: [guard, { key, revision: guard.revision + later }] });
    const head = { sessionId: loser, sequence: ++sequence, checks: [guard] };
    assertMatch(t, await world.write(leader, [set('idle', '')], head), { applied: true });
  }
  t.ok(await isDelayed(put(rival)));
});

await t.test('the commit of a transaction gets no hold', async (t) => {
  for (const revision of [1, 2, 3]) await lose(revision, { writer: 0 });
  t.notOk(await isDelayed(put(rival)));
});

await t.test('a transaction of a released client does not wait for its own hold', async (t) => {
  for (const revision of [1, 2]) await lose(revision);
  t.notOk(await isDelayed(() => reserve(loser)));
});

await t.test('a failed check is returned before its deadline if the key stays reserved', async (t) => {
  await lose(1);
  await reserve(rival);
  assertMatch(t, await lose(2, {}, 200), { applied: false });
  await reserve(rival, { release: true });
  t.notOk(await isDelayed(put(rival)), 'the hold has left the queue');
});

await t.test('a chained run ends before a write to a key that another client has reserved', async (t) => {
  await reserve(rival);
  const first = write([set('free', 'first')], { sessionId: loser, sequence: ++sequence });
  const followingWrites = ['free too', 'k'].map(
    (name) => write([set(name, 'chained')], { sessionId: loser, follows: sequence, sequence: ++sequence }).bytes,
  );
  await world.op(leader, OpKind.write, first.bytes, { followingWrites });
  assertMatch(t, await world.get(leader, 'free too'), { value: 'chained' });
  assertMatch(t, await world.get(leader, 'k'), { value: 'put' });
});

await t.test('a store counts the losses of a limited number of writers', async (t) => {
  const report = (writer: number, revision: number): Promise<OpResult> =>
    reserve(loser, { loss: { writer, revision } });
  for (let writer = 1; writer <= lossRecordsMax; writer++) await report(writer, 1);
  assertMatch(t, await report(lossRecordsMax + 1, 0), { applied: false });
  await world.clock.advance(2 * retryGapMsMax);
  assertMatch(t, await report(lossRecordsMax + 1, 0), { applied: true });
});
