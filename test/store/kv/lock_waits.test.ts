import t from 'tap';
import { TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import { encodeWriteCommand, OpKind } from '../../../src/wire/kv_codec.js';
import { lockWaitMs } from '../../../store/limits.js';
import { StoreWorld } from '../support/store_world.js';

const key = Buffer.from('a');

t.test('reads that time out on a lock are removed from its waiters', async (t) => {
  const world = await StoreWorld.start();
  await world.create(world.shard(1, [1, 2, 3]));
  const step = TransactionStep.fromPartial({
    step: { $case: 'prepare', value: { id: { sessionId: 7, number: 1 }, primaryKey: Buffer.from('z') } },
  });
  const head = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [] };
  const transaction = Buffer.from(TransactionStep.encode(step).finish());
  const mutations = [{ kind: 'set', key, value: key }] as const;
  t.match(await world.op(1, OpKind.write, encodeWriteCommand({ ...head, mutations, transaction })), { applied: true });
  const reads = Array.from({ length: 20 }, () => world.submit(1, OpKind.get, key));
  const locks = world.store(1).store.replicas.machine(1)?.locks;
  await world.clock.until(() => locks?.waiting === reads.length, 'all reads wait');
  await world.clock.advance(2 * lockWaitMs);
  for (const read of reads) t.same(await read, { error: 'keyLocked' });
  t.equal(locks?.waiting, 0);
  await world.close();
});
