import t from 'tap';
import { responseSizes } from '../../../store/memory/limits.js';
import { anonymous } from '../../../src/model/identity.js';
import { commandOpsMax, keyBytesMax, valueBytesMax } from '../../../src/base/limits.js';
import { TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import type { WireOp } from '../../../src/net/wire/kv_codec.js';
import {
  anyRevision,
  decodeErrorResult,
  encodeKeyList,
  encodeWriteCommand,
  OpKind,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import { hostLimits } from '../../../src/consensus/host/limits.js';
import { Load } from '../../../store/kv/store_admission.js';
import type { KvService } from '../../../store/kv/kv_service.js';
import { rowHeaderBytesMax } from '../../../src/net/wire/row_codec.js';
import { fetchBytesMax } from '../../../store/limits.js';
import { set, swap, write } from '../support/machine_driver.js';
import type { Caller } from '../../../store/kv/kv_call.js';
import { StoreWorld } from '../support/store_world.js';

const applied = { applied: true, current: null };

/** Three stores with one range shard over everything, led by store 1. */
async function oneShard(): Promise<StoreWorld> {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  return world;
}

/** A client that reads its responses only when take() is called. */
class SlowClient {
  readonly load = new Load();
  readonly answers: string[] = [];
  readonly #kv: KvService;
  #heldBytes = 0;

  constructor(kv: KvService) {
    this.#kv = kv;
  }

  ask(kind: OpKind, key: string | Buffer, timeoutMs = 60_000): void {
    const op: WireOp = {
      id: 1,
      shardId: 1,
      confVer: 0,
      version: 0,
      timeoutMs,
      consistency: 0,
      allowForward: false,
      kind,
      body: typeof key === 'string' ? Buffer.from(key) : key,
    };
    const respond: Caller['respond'] = (_op, result, body) => {
      this.answers.push(result === ResultKind.error ? (decodeErrorResult(body).detail?.$case ?? '') : 'value');
      this.#heldBytes += body.length;
      this.#kv.trackResponseBytes(this.load, body.length);
    };
    this.#kv.execute(op, { identity: anonymous, load: this.load, respond });
    this.#kv.flush();
  }

  take(): void {
    const heldBytes = this.#heldBytes;
    this.#heldBytes = 0;
    this.#kv.trackResponseBytes(this.load, -heldBytes);
  }
}

t.test('the unread responses of a slow client are bounded, and other clients are still served', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('large', 'v'.repeat(valueBytesMax)), set('small', 'v')]);
  const { kv } = world.store(1).store;
  const slow = new SlowClient(kv);
  const count = 40;
  for (let i = 0; i < count; i++) slow.ask(OpKind.get, 'large');
  await world.clock.advance(1_000);
  const served = slow.answers.length;
  t.ok(served > 0 && served * valueBytesMax < responseSizes.bytesMax, `${served} of ${count} got a response`);

  const other = new SlowClient(kv);
  other.ask(OpKind.get, 'small');
  other.ask(OpKind.exists, 'large');
  await world.clock.advance(100);
  t.strictSame(other.answers, ['value', 'value'], 'another client is served');

  slow.ask(OpKind.get, 'small', 500);
  await world.clock.advance(1_000);
  t.strictSame(slow.answers.slice(served), ['deadlineExceeded'], 'waiting reads are bounded by their deadlines');

  for (let i = 0; i < count; i++) {
    slow.take();
    await world.clock.advance(10);
  }
  t.equal(
    slow.answers.filter((answer) => answer === 'value').length,
    count,
    'all responses arrive once there is capacity',
  );
  await world.close();
});

t.test('the values returned by failed compareAndSwaps count against the response budget', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('large', 'v'.repeat(valueBytesMax))]);
  const client = new SlowClient(world.store(1).store.kv);
  const session = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };
  const count = 20;
  for (let i = 0; i < count; i++) {
    client.ask(OpKind.write, encodeWriteCommand({ ...session, mutations: [swap('large', 'other', 'x')] }));
  }
  await world.clock.advance(1_000);
  const answered = client.answers.length;
  t.ok(answered > 0 && answered * valueBytesMax < responseSizes.bytesMax, `${answered} of ${count} got a response`);
  for (let i = 0; i < count; i++) {
    client.take();
    await world.clock.advance(10);
  }
  t.equal(client.answers.length, count);
  await world.close();
});

t.test('the keys returned by a transaction status query count against the response budget', async (t) => {
  const world = await oneShard();
  const { store, runtime } = world.store(1);
  const stepOf = (step: NonNullable<TransactionStep['step']>): Buffer =>
    write([set('a', 'v')].slice(step.$case === 'ask' ? 1 : 0), {
      transaction: Buffer.from(TransactionStep.encode({ step }).finish()),
    }).bytes;
  const now = runtime.wallMs() * 1000;
  const about = { id: { sessionId: 7, number: 1 }, primaryKey: Buffer.from('a') };
  const keys = Array.from({ length: 2_000 }, (_, i) => Buffer.from(`${i}`.padEnd(keyBytesMax)));
  const commit = stepOf({ $case: 'commit', value: { ...about, earliest: now, latest: now, keys } });
  t.strictSame(await world.op(1, OpKind.write, commit), applied);
  const client = new SlowClient(store.kv);
  const count = 20;
  const ask = stepOf({ $case: 'ask', value: { ...about, revision: now, clock: now } });
  for (let i = 0; i < count; i++) client.ask(OpKind.write, ask);
  await world.clock.advance(1_000);
  const answered = client.answers.length;
  t.ok(
    answered > 0 && answered * keys.length * keyBytesMax < responseSizes.bytesMax,
    `${answered} of ${count} got a response`,
  );
  for (let i = 0; i < count; i++) {
    client.take();
    await world.clock.advance(10);
  }
  t.equal(client.answers.length, count);
  await world.close();
});

t.test('a write within the key and value limits is accepted regardless of framing overhead', async (t) => {
  const world = await oneShard();
  const [old, next] = ['o', 'n'].map((byte) => byte.repeat(valueBytesMax));
  const key = 'k'.repeat(keyBytesMax);
  t.strictSame(await world.write(1, [set(key, old ?? '')]), applied);
  t.strictSame(
    await world.write(1, [swap(key, old ?? '', next ?? '')]),
    applied,
    'a swap of two of the largest values',
  );
  const many = Array.from({ length: commandOpsMax }, (_, i) => set(`${i}`.padEnd(16), 'v'.repeat(4_080)));
  t.strictSame(await world.write(1, many), applied, 'many values that have the same size together');
  t.strictSame(await world.write(1, [...many.slice(1), set('x', 'v'.repeat(valueBytesMax))]), {
    error: 'invalidArgument BATCH_TOO_LARGE',
  });
  await world.close();
});

t.test('values that are too large for one response are paginated', async (t) => {
  const world = await oneShard();
  const keys = ['a', 'b', 'c', 'd', 'e'];
  const value = 'v'.repeat(fetchBytesMax / 2 - rowHeaderBytesMax);
  for (const key of keys) await world.write(1, [set(key, value)]);
  const batchGet = async (wanted: readonly string[]): Promise<[string, boolean, string]> => {
    const result = await world.op(1, OpKind.batchGet, encodeKeyList(wanted.map((key) => Buffer.from(key))));
    if (!('rows' in result)) throw new Error(JSON.stringify(result));
    return [result.rows.map(([key, { length }]) => `${key}${length}`).join(), result.more, result.nextKey.toString()];
  };
  t.strictSame(await batchGet(keys), [`a${value.length},b${value.length}`, true, 'c']);
  t.strictSame(await batchGet(['x', 'd', 'e']), [`d${value.length},e${value.length}`, false, '']);
  t.strictSame(await batchGet(['e', 'x']), [`e${value.length}`, false, '']);
  t.strictSame(await world.op(1, OpKind.exists, Buffer.from('a')), { exists: true });
  await world.close();
});

t.test('a write that checks more data than one fetch allows keeps only the row headers', async (t) => {
  const world = await StoreWorld.start(1);
  await world.create(world.shard(1, [1]));
  const value = 'x'.repeat(valueBytesMax);
  const keys = Array.from({ length: hostLimits.applyReadBytes / valueBytesMax + 2 }, (_, at) => `k${at}`);
  for (const key of keys) await world.write(1, [set(key, value)]);
  const checks = keys.map((key) => ({ key: Buffer.from(key), revision: anyRevision }));
  const deletes = keys.map((key) => ({ kind: 'delete', key: Buffer.from(key) }) as const);
  const touch = { kind: 'touch', key: Buffer.from('k0'), expireInMs: 60_000 } as const;
  t.strictSame(await world.write(1, [touch, set('new', '1')], { checks }), applied);
  t.strictSame(await world.get(1, 'k0'), { value }, 'a new expiry leaves the value as it is');
  t.strictSame(await world.write(1, deletes, { checks, report: true }), applied);
  t.strictSame(await world.get(1, 'k0'), { value: null });
  t.strictSame(world.store(1).fatals, []);
  await world.close();
});
