import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import t, { type Test } from 'tap';
import { connect, type Kv, type KvOptions, SkerryError } from '../../../src/client/index.js';
import { refusalErrorsMax } from '../../../src/client/limits.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';
import { collect, times } from './transactions/support.js';

/* The tests run in virtual time. One operation in flight limits a client to less than 100 per second. */

const world = await SimWorld.start({ splitKeys: ['m'] });
const timeoutMs = 1_000;
const refusal = { code: 'CLIENT_OVERLOADED', retryable: true, details: { limit: 'waitingMarginMs' } };

function test(
  name: string,
  options: Partial<KvOptions<number>>,
  body: (t: Test, kv: Kv<number>) => Promise<void>,
): void {
  const run = async (t: Test): Promise<void> => {
    await using kv = await connect<number>({ ...world.options(), timeoutMs, ...options });
    // Virtual time would not advance while callers spin. The delay also keeps the number of calls small.
    const { runtime } = kv;
    runtime.nextTurn = (fn) => void runtime.after(options.inFlightOps === undefined ? 1 : 10, fn);
    await body(t, kv);
  };
  t.test(name, (t) => world.resolve(run(t)));
}

/** Resolves with 'done' or the code of the error. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'done',
    (error: unknown) => (error instanceof SkerryError ? error.code : String(error)),
  );
}

/** Returns the milliseconds per call of callers that await their calls. */
async function measure(call: (at: number) => Promise<unknown>): Promise<number> {
  const beganMs = world.clock.nowMs;
  await times(20, call);
  return (world.clock.nowMs - beganMs) / 20;
}

/** Starts a call every `gapMs`, and returns their outcomes without awaiting them. */
async function offer(count: number, gapMs: number, call: (at: number) => Promise<unknown>): Promise<Promise<string>[]> {
  const outcomes = [];
  for (let at = 0; at < count; at++) {
    outcomes.push(outcomeOf(call(at)));
    if (at % 3 === 2) await world.pass(3 * gapMs);
  }
  return outcomes;
}

function count(outcomes: readonly string[], outcome: string): number {
  return outcomes.filter((one) => one === outcome).length;
}

/** Overloads the client with puts, and returns in the turn in which it has begun to refuse them. */
async function overload(kv: Kv<number>): Promise<void> {
  const gapMs = (await measure((at) => kv.set(`put ${at}`, at))) / 3;
  await offer(240, gapMs, (at) => kv.set(`put ${at}`, at));
  void times(100, (at) => outcomeOf(kv.set(`put ${at}`, at)));
}

const slowUpdate = (kv: Kv<number>, key: string): Promise<unknown> =>
  kv.update(key, async (old) => (await world.pass(20), (old ?? 0) + 1));

test('many refusals of one turn share a promise, and later calls do not get it', { inFlightOps: 1 }, async (t, kv) => {
  await overload(kv);
  const calls = Array.from({ length: 3 * refusalErrorsMax }, () => kv.get('a'));
  t.ok(new Set(calls).size <= refusalErrorsMax);
  t.strictSame(new Set(await Promise.all(calls.map(outcomeOf))), new Set(['CLIENT_OVERLOADED']));
  const later = kv.get('a');
  t.notOk(calls.includes(later));
  await outcomeOf(later);
});

test('a refused call is not encoded or run, and a lock is still released', { inFlightOps: 1 }, async (t, kv) => {
  const lock = await kv.lock('lock');
  await overload(kv);
  let uses = 0;
  const counting = kv.typed<number>({ tag: 16, encode: () => Buffer.of(++uses), decode: () => 0 });
  const calls = [
    counting.set('a', 1),
    counting.create('a', 1),
    kv.update('a', () => ++uses),
    kv.transaction(() => ++uses),
    kv.get('a'),
    kv.increment('n'),
    kv.atomic().set('a', 1).commit(),
    kv.raw.set('a', 'b'),
    collect(kv.list({})),
  ];
  const released = lock.release();
  const errors = await Promise.all(calls.map((call) => call.catch((error: unknown) => error)));
  for (const error of errors) assertMatch(t, error, refusal);
  t.equal(uses, 0);
  await released;
  t.equal((await kv.locks.get('lock', { timeoutMs: 60_000 })).value, null, 'a patient call is accepted too');
});

test('a refused call is traced', { inFlightOps: 1 }, async (t, kv) => {
  await overload(kv);
  const failed: unknown[] = [];
  const listen = (message: unknown): void => void failed.push(message);
  subscribe('tracing:skerry:operation:error', listen);
  t.teardown(() => void unsubscribe('tracing:skerry:operation:error', listen));
  await assertRejects(t, kv.set('a', 1), refusal);
  assertMatch(t, failed[0], { operation: 'set', error: refusal });
});

test('an overloaded key keeps committing, and harms no other', {}, async (t, kv) => {
  const gapMs = (await measure(() => slowUpdate(kv, 'hot'))) / 3;
  const outcomes = await offer(270, gapMs, () => slowUpdate(kv, 'hot'));
  await times(20, () => slowUpdate(kv, 'other'));
  const late = await Promise.all(outcomes.slice(180));
  t.ok(count(late, 'done') >= 27, `${count(late, 'done')} of 30 possible`);
  t.equal(count(late, 'done') + count(late, 'CLIENT_OVERLOADED'), late.length);
});

test('without load shedding, the transactions of an overloaded key wait', { shedLoad: false }, async (t, kv) => {
  const outcomes = await Promise.all(await offer(150, 7, () => slowUpdate(kv, 'patient')));
  t.equal(count(outcomes, 'CLIENT_OVERLOADED'), 0);
});

test('callers that retry at once are accepted again after an overload', {}, async (t, kv) => {
  await offer(120, 7, () => slowUpdate(kv, 'spun'));
  const endMs = world.clock.nowMs + 3_000;
  const refusedAtMs: number[] = [];
  await times(20, async () => {
    while (world.clock.nowMs < endMs) {
      if ((await outcomeOf(slowUpdate(kv, 'spun'))) !== 'done') refusedAtMs.push(world.clock.nowMs);
    }
  });
  t.ok(refusedAtMs.length > 0);
  t.equal(refusedAtMs.filter((atMs) => atMs > endMs - 1_000).length, 0);
});

test('of a burst of transactions that is too large, those that begin commit', { inFlightOps: 1 }, async (t, kv) => {
  const update = (at: number): Promise<unknown> => kv.update(`burst ${at}`, () => 1);
  const possible = Math.floor(timeoutMs / (await measure(update)));
  const outcomes = await times(8 * possible, (at) => outcomeOf(update(at)));
  t.ok(count(outcomes, 'done') >= 0.8 * possible, `${count(outcomes, 'done')} of ${possible} possible`);
  t.equal(count(outcomes, 'CLIENT_OVERLOADED'), 0);
});

test('a transaction does not overtake the earlier writes of its client', { inFlightOps: 1 }, async (t, kv) => {
  const writes = times(20, (at) => kv.set(at === 19 ? 'ordered' : `before ${at}`, 1));
  await kv.transaction(async (tx) => void tx.set('ordered', ((await tx.get('unrelated')).value ?? 0) + 2));
  await writes;
  t.equal((await kv.get('ordered')).value, 2);
});
