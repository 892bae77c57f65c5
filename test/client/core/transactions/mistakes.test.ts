import t from 'tap';
import { type Kv, type Transaction } from '../../../../src/client/index.js';
import { startCluster } from '../../../../src/testing/index.js';
import { assertRejects, assertThrows } from '../../../support/assertions.js';
import { collect, times } from './support.js';

const cluster = await startCluster({ stores: 1, seed: 1 });
t.teardown(() => cluster.stop());
const kv = await cluster.connect<number>({ timeoutMs: 120_000 });
t.beforeEach(() => kv.atomic().set('payer', 100).set('ann', 0).set('bob', 0).commit());

const balances = async (): Promise<unknown[]> => (await kv.getMany(['payer', 'ann', 'bob'])).map(({ value }) => value);
const balanceOf = async (tx: Transaction<number>, name: string): Promise<number> => (await tx.get(name)).value ?? 0;
const never = (): Promise<never> => new Promise(() => undefined);

const reads: Record<string, (tx: Transaction<number>) => Promise<unknown>> = {
  get: (tx) => tx.get('ann'),
  getMany: (tx) => tx.getMany(['ann', 'bob']),
  list: (tx) => collect(tx.list({ prefix: 'a' })),
  count: (tx) => tx.count({ prefix: 'a' }),
};
for (const [name, read] of Object.entries(reads)) {
  t.test(`a callback that does not await ${name}() commits nothing`, async (t) => {
    let forgotten: Promise<unknown> = never();
    const body = (tx: Transaction<number>): void => {
      tx.set('payer', 70);
      forgotten = read(tx).then(() => tx.set('ann', 30));
    };
    const error = { code: 'INVALID_ARGUMENT', details: { reason: 'MISSING_AWAIT' }, message: /forEach\(async/ };
    await assertRejects(t, kv.transaction(body), error);
    await t.resolves(forgotten, 'the forgotten function does not end the process');
    t.strictSame(await balances(), [100, 0, 0]);
  });
}

t.test('a forgotten function that is between two calls when the callback returns is not cut off', async (t) => {
  await kv.transaction(async (tx) => {
    const payer = await balanceOf(tx, 'payer');
    tx.set('payer', payer - 30);
    void (async () => {
      for (let step = 0; step < 100; step++) await balanceOf(tx, 'payer');
      tx.set('ann', 30);
    })();
  });
  t.strictSame(await balances(), [70, 30, 0]);
});

t.test('a list that is left early and a failed read are not in flight', async (t) => {
  await kv.transaction(async (tx) => {
    await tx.list({})[Symbol.asyncIterator]().next();
    await assertRejects(t, tx.get(''), { details: { reason: 'KEY_EMPTY' } });
    tx.set('ann', 1);
  });
  t.strictSame(await balances(), [100, 1, 0]);
});

t.test('200 callbacks that pause on one key all commit', async (t) => {
  const pause = (): Promise<unknown> => kv.get('bob');
  await times(200, () =>
    kv.transaction(async (tx) => {
      const ann = await balanceOf(tx, 'ann');
      await pause();
      tx.set('ann', ann + 1);
    }),
  );
  t.strictSame(await balances(), [100, 200, 0]);
});

/** Starts a transaction whose callback hangs after a write, and waits until it does. */
async function hang(client: Kv<number>, options: object): Promise<{ ended: Promise<never>; tx: Transaction<number> }> {
  return new Promise((resolve) => {
    const ended: Promise<never> = client.transaction(async (tx) => {
      tx.set('payer', (await balanceOf(tx, 'payer')) - 1);
      resolve({ ended, tx });
      return never();
    }, options);
  });
}

t.test('a callback that never returns ends at its timeout, and frees its keys', async (t) => {
  const { ended, tx } = await hang(kv, { timeoutMs: 60_000 });
  const updated = kv.update('ann', never, { timeoutMs: 60_000 });
  const error = { code: 'DEADLINE_EXCEEDED', details: { reason: 'CALLBACK_TIMEOUT' } };
  await Promise.all([assertRejects(t, ended, error), assertRejects(t, updated, error), cluster.advance(61_000)]);
  assertThrows(t, () => tx.set('bob', 1), { details: { reason: 'TRANSACTION_ENDED' } });
  await kv.update('ann', () => 1);
  t.strictSame(await balances(), [100, 1, 0]);
});

t.test('a callback that never returns ends at its signal, and when the client is closed', async (t) => {
  const controller = new AbortController();
  const aborted = await hang(kv, { signal: controller.signal });
  controller.abort('enough');
  await assertRejects(t, aborted.ended, { code: 'ABORTED', cause: 'enough' });
  const other = await cluster.connect<number>({ timeoutMs: 120_000 });
  const closed = await hang(other, {});
  await Promise.all([assertRejects(t, closed.ended, { code: 'CLIENT_CLOSED' }), other.close()]);
  t.strictSame(await balances(), [100, 0, 0]);
});

t.test('a value with a promise or an iterator is rejected instead of being stored as {}', async (t) => {
  const untyped = kv as Kv;
  const promise = Promise.resolve(1);
  for (const value of [promise, [promise], { lines: [{ price: promise }] }]) {
    await assertRejects(t, untyped.set('ann', value), { code: 'INVALID_ARGUMENT', message: /await the promise/ });
  }
  for (const value of [new Map().keys(), { all: kv.list({}) }]) {
    await assertRejects(t, untyped.set('ann', value), { code: 'INVALID_ARGUMENT', message: /an iterator/ });
  }
  await untyped.set('bob', { then: 'later', next: 2 });
  t.strictSame(await balances(), [100, 0, { then: 'later', next: 2 }]);
});

t.test('a generator function is rejected as a callback or a handler, because it would never run', async (t) => {
  function* body(): Generator<number> {
    yield 1;
  }
  const error = { code: 'INVALID_ARGUMENT', message: /must not be a generator function/ };
  await assertRejects(t, kv.transaction(body), error);
  assertThrows(t, () => kv.queue('jobs').consume(body), error);

  const queue = kv.queue('wrapped');
  await queue.enqueue(1);
  let onError: (error: unknown) => void = () => undefined;
  const failure = new Promise((_, reject) => (onError = reject));
  const consumer = queue.consume(() => body(), { onError });
  await assertRejects(t, failure, error);
  await consumer.stop();
  t.equal(await queue.count(), 1, 'the message of a wrapped generator is not acknowledged');
  await queue.clear();
});

t.test('when one branch of Promise.all() fails, the writes of the other are not applied', async (t) => {
  let slow: Promise<unknown> = never();
  const body = (tx: Transaction<number>): Promise<unknown> => {
    slow = tx.get('ann').then(() => tx.set('ann', 30));
    tx.set('payer', 70);
    return Promise.all([slow, Promise.reject(new Error('declined'))]);
  };
  await t.rejects(kv.transaction(body), /declined/);
  await t.rejects(slow, /the transaction has ended/);
  t.strictSame(await balances(), [100, 0, 0]);
});
