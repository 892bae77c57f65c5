import t, { type Test } from 'tap';
import { TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import { encodeScanOp, encodeWriteCommand, OpKind } from '../../../src/net/wire/kv_codec.js';
import { lockWaitMs } from '../../../store/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { type OpResult, StoreWorld } from '../support/store_world.js';

const key = Buffer.from('a');

const id = { sessionId: 7, number: 1 };

function runStep(world: StoreWorld, step: TransactionStep, writes: boolean): Promise<OpResult> {
  const head = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };
  const transaction = Buffer.from(TransactionStep.encode(step).finish());
  const mutations = writes ? ([{ kind: 'set', key, value: key }] as const) : [];
  return world.op(1, OpKind.write, encodeWriteCommand({ ...head, mutations, transaction }));
}

async function startWithLock(t: Test): Promise<StoreWorld> {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  const step = TransactionStep.fromPartial({ step: { $case: 'prepare', value: { id, primaryKey: Buffer.from('z') } } });
  assertMatch(t, await runStep(world, step, true), { applied: true });
  return world;
}

t.test('reads that time out on a lock are removed from its waiters', async (t) => {
  const world = await startWithLock(t);
  const reads = Array.from({ length: 20 }, () => world.submit(1, OpKind.get, key));
  const locks = world.store(1).store.replicas.machine(1)?.locks;
  await world.clock.until(() => locks?.waiting === reads.length, 'all reads wait');
  await world.clock.advance(2 * lockWaitMs);
  for (const read of reads) t.strictSame(await read, { error: 'keyLocked' });
  t.equal(locks?.waiting, 0);
  await world.close();
});

t.test('a scan does not wait for a lock that was released while it read the engine', async (t) => {
  const world = await startWithLock(t);
  const { engine } = world.store(1).store.replicas;
  const scan = engine.scan.bind(engine);
  const held: (() => void)[] = [];
  engine.scan = async (options) => {
    engine.scan = scan;
    await new Promise<void>((resolve) => held.push(resolve));
    return scan(options);
  };
  const none = Buffer.alloc(0);
  const all = { startKey: none, endKey: none, prefix: none, limit: 0, reverse: false, keysOnly: false };
  const result = world.submit(1, OpKind.scan, encodeScanOp(all));
  await world.clock.until(() => held.length > 0, 'the scan reads the engine');
  const settlements = [{ id, key, revision: 0 }];
  await runStep(world, TransactionStep.fromPartial({ step: { $case: 'settle', value: { settlements } } }), false);
  held[0]?.();
  assertMatch(t, await world.clock.resolve(result), { rows: [] });
  await world.close();
});
