import { createHash } from 'node:crypto';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { viewIdleMs } from '../../../src/base/limits.js';
import { EngineError } from '../../../src/storage/engine.js';
import { RowUnpacker } from '../../../src/storage/packed_rows.js';
import { type CopyOp, type CopyPage, encodeCopyOp, OpKind } from '../../../src/net/wire/kv_codec.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import { copiesMax, copyPageBytesMax } from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { set } from '../support/machine_driver.js';
import { StoreWorld } from '../support/store_world.js';

const none = Buffer.alloc(0);

async function oneShard(): Promise<StoreWorld> {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  await world.leaderOf(1);
  return world;
}

async function pageOf(world: StoreWorld, change: Partial<CopyOp> = {}): Promise<CopyPage> {
  const op = encodeCopyOp({ startKey: none, endKey: none, view: 0, sha256: none, ...change });
  const result = await world.op(1, OpKind.copy, op);
  if (!('page' in result)) throw new Error(JSON.stringify(result));
  return result.page;
}

function entriesOf({ content }: CopyPage): string[] {
  const found: string[] = [];
  const unpacker = new RowUnpacker((_tag, bytes, at, keyLength, valueLength) => {
    const rowAt = at + 9 + keyLength;
    const { value } = decodeRow(bytes.subarray(rowAt, rowAt + valueLength));
    found.push(`${bytes.subarray(at + 9, rowAt).toString()}=${value.subarray(0, 3).toString()}`);
  });
  unpacker.push(must(content, 'the content of the page'));
  return found;
}

t.test('all pages of a copy come from one consistent snapshot', async (t) => {
  const world = await oneShard();
  const large = 'old'.repeat(copyPageBytesMax / 4);
  for (const key of ['a', 'b', 'c']) await world.write(1, [set(key, large)]);
  const first = await pageOf(world);
  t.strictSame(entriesOf(first), ['a=old', 'b=old'], 'a page ends once it is large enough');
  t.not(first.view, 0);
  t.ok(first.revision > 0);
  for (const key of ['b', 'c', 'd']) await world.write(1, [set(key, 'new')]);
  const last = await pageOf(world, { startKey: first.nextKey, view: first.view });
  t.strictSame(entriesOf(last), ['c=old']);
  assertMatch(t, last, { view: 0, revision: first.revision, nextKey: none }, 'it was the last one');
  t.strictSame(
    await world.op(1, OpKind.copy, encodeCopyOp({ startKey: none, endKey: none, view: first.view, sha256: none })),
    {
      error: 'failedPrecondition',
    },
  );
  t.strictSame(entriesOf(await pageOf(world, { startKey: Buffer.from('b') })), ['b=new', 'c=new', 'd=new']);
  await world.close();
});

t.test('content that the caller already has is not sent', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('a', '1'), set('b', '2')]);
  const { content, sha256 } = await pageOf(world, { endKey: Buffer.from('b') });
  t.strictSame(createHash('sha256').update(must(content, 'content')).digest(), sha256);
  assertMatch(t, await pageOf(world, { endKey: Buffer.from('b'), sha256 }), { content: null, entries: 1, sha256 });
  await world.write(1, [set('a', '3')]);
  t.strictSame(entriesOf(await pageOf(world, { endKey: Buffer.from('b'), sha256 })), ['a=3']);
  await world.close();
});

t.test('the number of copies is limited, and idle ones are closed', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('a', '1'), set('b', '2')]);
  const endKey = Buffer.from('b');
  const pages: CopyPage[] = [];
  for (let i = 0; i < copiesMax; i++) pages.push(await pageOf(world, { endKey }));
  const one = encodeCopyOp({ startKey: none, endKey, view: 0, sha256: none });
  t.strictSame(await world.op(1, OpKind.copy, one), { error: 'serverIsBusy copies' });
  await world.clock.advance(viewIdleMs + 1_000);
  t.strictSame(entriesOf(await pageOf(world, { endKey })), ['a=1']);
  const { view } = must(pages[0], 'a page');
  t.strictSame(await world.op(1, OpKind.copy, encodeCopyOp({ startKey: endKey, endKey: none, view, sha256: none })), {
    error: 'failedPrecondition',
  });
  await world.close();
});

t.test('a copy is also closed after a failed page read', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('a', '1')]);
  const { engine } = world.store(1);
  const open = engine.openView.bind(engine);
  const busy = (): Promise<never> => Promise.reject(new EngineError('busy', 'too much to read'));
  engine.openView = async () => Object.assign(await open(), { pack: busy });
  const one = encodeCopyOp({ startKey: none, endKey: none, view: 0, sha256: none });
  for (let i = 0; i < copiesMax; i++) assertMatch(t, await world.op(1, OpKind.copy, one), { error: /^serverIsBusy/ });
  engine.openView = open;
  await world.clock.advance(viewIdleMs + 1_000);
  t.strictSame(entriesOf(await pageOf(world)), ['a=1']);
  await world.close();
});

t.test('a page may be requested again while it is being read', async (t) => {
  const world = await oneShard();
  await world.write(1, [set('a', '1'), set('b', '2')]);
  const endKey = Buffer.from('b');
  const { view } = await pageOf(world, { endKey });
  const [first, second] = await Promise.all([pageOf(world, { view, endKey }), pageOf(world, { view, endKey })]);
  t.strictSame([entriesOf(first), entriesOf(second)], [['a=1'], ['a=1']]);
  t.strictSame(entriesOf(await pageOf(world, { view, startKey: endKey })), ['b=2']);
  await world.close();
});
