import { AsyncLocalStorage } from 'node:async_hooks';
import { isDeepStrictEqual } from 'node:util';
import t from 'tap';
import type { Kv, Transaction } from '../../../src/client/index.js';
import { transactionKeysMax } from '../../../src/client/limits.js';
import { assertRejects } from '../../support/assertions.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.startSingle();

interface Item {
  id: string;
  left: number;
}

async function open(kv: Kv, name: string) {
  const stock = await (kv as Kv<Item>).collection(name, { key: 'id', indexes: { byLeft: { on: ['left'] } } });
  for (const id of ['lamp', 'vase']) await stock.set({ id, left: 10 });
  return stock;
}

const take = (count: number) => (old: Item | null) => old && { ...old, left: old.left - count };

await world.test(t, 'concurrent calls have the results of the same calls one after the other', async (t, kv) => {
  const stock = await open(kv, 'stock');
  const plain = kv.at('stock') as Kv<Item>;
  const writes: Record<string, (tx: Transaction) => Promise<unknown>> = {
    update: (tx) => stock.in(tx).update('lamp', take(2)),
    slowUpdate: (tx) => stock.in(tx).update('lamp', async (old) => take(Number((await tx.get('n')).value ?? 3))(old)),
    set: (tx) => stock.in(tx).set({ id: 'lamp', left: 1 }),
    delete: (tx) => stock.in(tx).delete('lamp'),
    plainSet: (tx) => Promise.resolve(plain.in(tx).set(['lamp'], { id: 'lamp', left: 10 })).then(() => null),
  };
  const calls: typeof writes = {
    ...writes,
    get: async (tx) => (await stock.in(tx).get('lamp')).value,
    count: (tx) => stock.in(tx).count(),
    list: async (tx) => (await stock.in(tx).list()[Symbol.asyncIterator]().next()).value?.value,
    indexCount: (tx) =>
      stock
        .in(tx)
        .index('byLeft')
        .count({ end: [10] }),
    indexList: async (tx) => (await stock.in(tx).index('byLeft').list()[Symbol.asyncIterator]().next()).value?.value,
    plainGet: async (tx) => (await plain.in(tx).getMany([['lamp']]))[0]?.value,
  };
  const run = async (names: readonly string[], isConcurrent: boolean): Promise<unknown[]> => {
    const results: unknown[] = [];
    const rollback = new Error('every sequence starts from the same documents');
    const running = kv.transaction(async (tx) => {
      const started: unknown[] = [];
      for (const name of names) started.push(isConcurrent ? calls[name]?.(tx) : await calls[name]?.(tx));
      results.push(await Promise.all(started), await calls['get']?.(tx));
      throw rollback;
    });
    if ((await running.catch((error: unknown) => error)) !== rollback) await running;
    return results;
  };
  const [writeNames, names] = [Object.keys(writes), Object.keys(calls)];
  const wrong: string[] = [];
  for (const sequence of names.flatMap((a) => names.flatMap((b) => writeNames.map((c) => [a, b, c])))) {
    if (!isDeepStrictEqual(await run(sequence, true), await run(sequence, false))) wrong.push(sequence.join());
  }
  t.strictSame(wrong, []);
});

await world.test(t, 'the calls of a callback are a part of its update', async (t, kv) => {
  const [stock, shop] = [await open(kv, 'nested'), await open(kv, 'shop')];
  await kv.transaction((tx) => {
    const move = (from: typeof stock, to: typeof stock) =>
      from.in(tx).update('lamp', async (old) => {
        t.strictSame((await from.in(tx).get('lamp')).value, old);
        await Promise.all([to.in(tx).update('lamp', take(-1)), from.in(tx).update('vase', take(1))]);
        // A real timer keeps the context of its caller, but a simulated one does not.
        const takeVase = AsyncLocalStorage.bind(() => from.in(tx).update('vase', take(1)));
        await new Promise((resolve) => kv.runtime.nextTurn(() => resolve(takeVase())));
        return take(1)(old);
      });
    return Promise.all([move(stock, shop), move(shop, stock), move(stock, shop)]);
  });
  const read = async (from: typeof stock) => [
    (await from.get('lamp')).value?.left,
    (await from.get('vase')).value?.left,
  ];
  t.strictSame([...(await read(stock)), ...(await read(shop))], [9, 6, 11, 8]);
});

await world.test(t, 'a call from outside waits for a callback that is running', async (t, kv) => {
  const stock = await open(kv, 'outside');
  const seen = await kv.transaction(async (tx) => {
    let first: Promise<unknown> | undefined;
    await new Promise<void>((resolve) => {
      first = stock.in(tx).update('lamp', async (old) => {
        resolve();
        await tx.get('slow');
        return take(2)(old);
      });
    });
    const [{ value }] = await Promise.all([stock.in(tx).get('lamp'), stock.in(tx).update('lamp', take(3)), first]);
    return value?.left;
  });
  t.strictSame([seen, (await stock.get('lamp')).value?.left], [8, 5]);
});

await world.test(t, 'a callback can wait for later calls on other keys', async (t, kv) => {
  const [stock, shop] = [await open(kv, 'waiting'), await open(kv, 'other')];
  await kv.transaction(async (tx) => {
    const update = stock.in(tx).update('lamp', async (old) => take((await later)[0].value?.left ?? 0)(old));
    const later = Promise.all([stock.in(tx).get('vase'), shop.in(tx).delete('vase')]);
    await update;
  });
  t.equal((await stock.get('lamp')).value?.left, 0);
});

await world.test(t, 'a transaction fails if it returns before the callback of an update', async (t, kv) => {
  const stock = await open(kv, 'early');
  const early = kv.transaction(async (tx) => {
    await new Promise<void>((resolve) => {
      void stock.in(tx).update('lamp', () => new Promise<null>(() => resolve()));
    });
    tx.set(['early', 'vase'], { id: 'vase', left: 0 });
  });
  await assertRejects(t, early, { details: { reason: 'MISSING_AWAIT' } });
});

await world.test(t, 'a write that exceeds the size of its transaction leaves nothing, or fails it', async (t, kv) => {
  const stock = await open(kv, 'full');
  const fill = (tx: Transaction, count: number): void => {
    for (let id = 0; id < count; id++) tx.delete(['filler', id]);
  };
  const refused = kv.transaction(async (tx) => {
    fill(tx, transactionKeysMax - 1);
    await assertRejects(t, stock.in(tx).set({ id: 'new', left: 1 }), { details: { reason: 'BATCH_TOO_LARGE' } });
    t.equal((await stock.in(tx).get('new')).value, null);
    const earlier = stock.in(tx).delete('absent');
    for (const id of ['a', 'b']) tx.set(['full', id], { id });
    await earlier;
    t.equal((await tx.get(['full', 'b'])).value, null);
  });
  await assertRejects(t, refused, { details: { reason: 'BATCH_TOO_LARGE' } });
});
