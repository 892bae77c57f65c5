import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { anonymous } from '../../../src/model/identity.js';
import { HistoryOp, HistoryResult } from '../../../src/gen/skerry/v1/history.js';
import { decodeErrorResult, OpKind, ResultKind } from '../../../src/net/wire/kv_codec.js';
import { encodeGenerated } from '../../../src/net/wire/generated_messages.js';
import { set } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';

const dayMs = 24 * 60 * 60 * 1000;
const noKey = Buffer.alloc(0);

/** Sends a history operation to store 1. Returns its result, or the reason of its error. */
function call(world: StoreWorld, request: HistoryOp['request'] | Buffer): Promise<HistoryResult | string> {
  const body = Buffer.isBuffer(request)
    ? request
    : encodeGenerated(HistoryOp, { startKey: noKey, endKey: noKey, prefix: noKey, request });
  const op = { id: 1, shardId: 1, confVer: 0, version: 0, timeoutMs: 5_000, consistency: 0, allowForward: false };
  const { kv } = world.store(1).store;
  const result = new Promise<HistoryResult | string>((resolve) => {
    const respond = (_op: unknown, kind: ResultKind, reply: Buffer): void => {
      if (kind === ResultKind.history) {
        resolve(HistoryResult.decode(reply));
        return;
      }
      const { detail } = decodeErrorResult(reply);
      resolve(detail !== undefined && 'reason' in detail.value ? detail.value.reason : `${detail?.$case}`);
    };
    kv.execute({ ...op, kind: OpKind.history, body }, { identity: anonymous, load: null, respond });
    kv.flush();
  });
  return world.clock.resolve(result);
}

function succeeded(result: HistoryResult | string): HistoryResult {
  if (typeof result === 'string') throw new Error(result);
  return result;
}

function read(after: number, position: Uint8Array = noKey, pageBytes = 0): HistoryOp['request'] {
  return { $case: 'read', value: { after, position, waitMs: 0, pageBytes } };
}

async function withHistory(): Promise<{ world: StoreWorld; after: number }> {
  const world = await StoreWorld.withShard();
  return { world, after: succeeded(await call(world, { $case: 'setRetention', value: dayMs })).revision };
}

t.test('the changes of one write keep their order around a range deletion, in pages of any size', async (t) => {
  const { world, after: start } = await withHistory();
  const range = { kind: 'deleteRange', key: Buffer.from('a'), end: Buffer.from('y') } as const;
  await world.write(1, [set('x', 'deleted'), range, set('b', 'first'), set('b', 'kept')]);
  await world.write(1, [set('a', 'later')]);
  for (const pageBytes of [1, 0]) {
    const seen: string[] = [];
    for (let page = { resolved: start, position: noKey as Uint8Array, more: true }; page.more;) {
      const result = succeeded(await call(world, read(page.resolved, page.position, pageBytes)));
      seen.push(...result.changes.map(({ key, endKey }) => Buffer.concat([key, endKey ?? noKey]).toString()));
      page = result;
    }
    t.strictSame(seen, ['x', 'ay', 'b', 'a']);
  }
});

t.test('invalid requests are rejected', async (t) => {
  const { world, after } = await withHistory();
  t.equal(await call(world, Buffer.of(0xff)), 'MALFORMED');
  t.equal(await call(world, undefined), 'MALFORMED');
  t.equal(await call(world, read(after, Buffer.of(1))), 'MALFORMED');
  t.equal(await call(world, read(after, Buffer.alloc(20_000))), 'KEY_TOO_LARGE');
  t.equal(await call(world, read(Number.MAX_SAFE_INTEGER)), 'MALFORMED');
  t.equal(await call(world, { $case: 'close', value: Number.MAX_SAFE_INTEGER }), 'REVISION_TOO_LATE');
  t.equal(await call(world, { $case: 'setRetention', value: 1 }), 'OUT_OF_RANGE');
  t.equal(await call(world, { $case: 'hold', value: { id: '', ttlMs: 1 } }), 'OUT_OF_RANGE');
  t.equal(await call(world, { $case: 'hold', value: { id: 'a', ttlMs: 2 * dayMs } }), 'OUT_OF_RANGE');
});

t.test('unsafe recovery expires all cursors, also after a restart, and logging continues', async (t) => {
  const { world } = await withHistory();
  await world.write(1, [set('a', '1')]);
  await world.crashStore(2);
  await world.crashStore(3);
  const group = () => world.store(1).store.replicas.group(1);
  await world.clock.until(() => group()?.leaderId() === 0, 'the leader is lost');
  // The lost majority could have resolved any revision up to now.
  const cursor = Math.floor(world.store(1).store.clock.nowMs()) * 1000;
  const value = { shardId: 1, replicaId: 11, epoch: { confVer: 1_000_000, version: 1 }, term: 1_000_000 };
  world.placement.command(1, { $case: 'forceReplica', value });
  await world.clock.until(() => group()?.isLeader() === true, 'it leads alone');
  await world.crashStore(1);
  await world.startStore(1);
  await world.leaderOf(1);
  t.equal(await call(world, read(cursor)), 'CURSOR_EXPIRED');
  const logFrom = must(succeeded(await call(world, { $case: 'status', value: false })).logFrom, 'a log');
  await world.write(1, [set('a', '2')]);
  t.equal(succeeded(await call(world, read(logFrom))).changes.length, 1);
});
