import t from 'tap';
import { TransactionAttempt } from '../../../src/client/core/transactions/raw_transaction.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();
const never = (): Promise<never> => new Promise(() => undefined);

await world.test(t, 'a timeout blames a callback only if the caller has passed one', async (t, kv) => {
  const users = await kv.collection('late', { key: 'id' });
  const options = { timeoutMs: 100 };
  await assertRejects(t, users.update(1, never, options), {
    code: 'DEADLINE_EXCEEDED',
    details: { reason: 'CALLBACK_TIMEOUT' },
  });

  // In an overloaded process, the deadline can pass between the steps of the collection's own transaction.
  t.capture(TransactionAttempt.prototype, 'getEntry', never);
  t.capture(TransactionAttempt.prototype, 'getEntries', never);
  const error = { code: 'DEADLINE_EXCEEDED', retryable: true, message: /^the operation on the collection did not/ };
  await assertRejects(t, users.set({ id: 1 }, options), error);
  await assertRejects(t, users.delete(1, options), error);
  await assertRejects(t, users.dropIndex('byTeam', options), error);
  await assertRejects(t, kv.collection('late', { key: 'id', ...options }), error);
});

await world.test(t, 'the error for an unknown index lists the existing ones', async (t, kv) => {
  const users = await kv.collection('users', { key: 'id' });
  const count = (): Promise<number> => users.index('byTaem' as never).count();
  await assertRejects(t, count(), { message: /The collection has no indexes$/ });
  await kv.collection('users', { key: 'id', indexes: { byTeam: { on: ['team'] }, byAge: { on: ['age'] } } });
  await assertRejects(t, count(), {
    message: /The collection has "byTeam", "byAge"$/,
    details: { reason: 'INDEX_NOT_FOUND' },
  });
});
