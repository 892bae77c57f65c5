import t from 'tap';
import type { Kv } from '../../../../src/client/index.js';
import { assertRejects } from '../../../support/assertions.js';
import { SimWorld } from '../../support/sim_world.js';

const ordered = await SimWorld.startSingle();
const hashed = await SimWorld.startSingle({ hash: true, shards: 3 });
const listNames = async (kv: Kv): Promise<string[]> =>
  (await Array.fromAsync(kv.queues(), ({ name }) => JSON.stringify(name))).sort();

for (const [kind, world] of Object.entries({ ordered, hashed })) {
  await world.test(t, `queues() lists each queue that has messages once, in the ${kind} keyspace`, async (t, kv) => {
    const names = [
      ['a'],
      ['a', 'dead'],
      ['a', '}'],
      ['a', '}', 'm'],
      ['m'],
      ['n\0'],
      ['t', 7, 'x'],
      ['t', 7, true],
      ['t', 70],
    ];
    for (const name of [...names, ['empty']]) await Promise.all([1, 2, 3].map((value) => kv.enqueue(name, value)));
    const empty = kv.queue('empty');
    t.equal(await empty.delete(await Array.fromAsync(empty.list(), ({ id }) => id)), 3);
    t.strictSame(await listNames(kv), names.map((name) => JSON.stringify(name)).sort());
    t.strictSame(await listNames(kv.at('t', 7)), ['["x"]', '[true]']);
    t.strictSame(await listNames(kv.at('m')), []);
  });

  await world.test(t, `dead letters return with their ids and attempts, in the ${kind} keyspace`, async (t, kv) => {
    const queue = kv.queue<number>('mail');
    const ids = await Promise.all(Array.from({ length: 70 }, (_, value) => queue.enqueue(value)));
    const failing = queue.consume(() => Promise.reject(new Error('down')), {
      maxAttempts: 1,
      concurrency: 70,
      onError: () => undefined,
    });
    while ((await queue.deadLetters.count()) < ids.length) await world.pass(100);
    await failing.stop();
    t.equal(await queue.deadLetters.moveTo(queue, { ids: [...ids.slice(-2), '0'.repeat(32)] }), 2);
    t.equal(await queue.deadLetters.moveTo(queue), 68);
    const listed = await Array.fromAsync(queue.list(), ({ id, value, attempt }) => [value, id, attempt] as const);
    t.strictSame(
      listed.toSorted(([one], [other]) => one - other),
      ids.map((id, value) => [value, id, 1]),
    );
    t.strictSame([await queue.moveTo(queue), await queue.deadLetters.count(), await queue.count()], [70, 0, 70]);
  });
}

await ordered.test(t, 'a message that is being handled is neither deleted nor moved', async (t, kv) => {
  const queue = kv.queue('busy');
  const [claimed, delayed] = [await queue.enqueue(1), await queue.enqueue(2, { delay: 3_600_000 })];
  const [started, finished] = [Promise.withResolvers<unknown>(), Promise.withResolvers<unknown>()];
  const consumer = queue.consume(() => (started.resolve(null), finished.promise));
  await started.promise;
  t.equal(await queue.moveTo(queue.deadLetters, { ids: [claimed] }), 0);
  t.equal(await queue.delete([claimed, delayed]), 1);
  finished.resolve(null);
  await consumer.stop();
  t.strictSame([await queue.count(), await queue.deadLetters.count()], [0, 0]);
  const malformed = { code: 'INVALID_ARGUMENT', details: { field: 'ids' } };
  // @ts-expect-error The ids are an array.
  await assertRejects(t, queue.delete(claimed), malformed);
  // @ts-expect-error A missing list must not select all messages.
  await assertRejects(t, queue.moveTo(queue, { ids: undefined }), malformed);
});
