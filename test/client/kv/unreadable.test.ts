import t from 'tap';
import { z } from 'zod';
import { must } from '../../../src/base/assert.js';
import type { Kv, SkerryError } from '../../../src/client/index.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';
import { cursorNow, dayMs, describe, take } from '../core/history/support.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';
import { collect } from '../core/transactions/support.js';

const world = await SimWorld.start({});
const range = { prefix: 'n/' };
const namesKey = { code: 'UNREADABLE', message: /entry n\/2: .*pass onUnreadable/, details: { key: 'n/2' } };

/** Writes three entries, and returns a view whose schema rejects the second. */
async function writeNumbers(kv: Kv): Promise<Kv<number>> {
  await kv.atomic().set('n/1', 1).set('n/2', 'two').set('n/3', 3).commit();
  return kv.typed(z.number());
}

function skipper(): { skipped: unknown[]; onUnreadable: (error: SkerryError) => void } {
  const skipped: unknown[] = [];
  return { skipped, onUnreadable: ({ details }) => void skipped.push(details['key']) };
}

await world.test(t, 'every kind of list names an unreadable entry, and can get past it', async (t, kv) => {
  const numbers = await writeNumbers(kv);
  await assertRejects(t, numbers.get('n/2'), { message: /entry n\/2/, details: { key: 'n/2', reason: 'SCHEMA' } });
  await using snapshot = await numbers.snapshot();
  const lists = [
    (options: object) => collect(numbers.list(range, options)),
    (options: object) => collect(snapshot.list(range, options)),
    (options: object) => numbers.transaction((tx) => collect(tx.list(range, options))),
  ];
  for (const list of lists) {
    const error = await errorOf(list({}));
    assertMatch(t, error, namesKey);
    assertMatch(t, await list({ after: error.details['cursor'] }), [{ value: 3 }]);
    const { skipped, onUnreadable } = skipper();
    assertMatch(t, [await list({ onUnreadable }), skipped], [[{ value: 1 }, { value: 3 }], ['n/2']]);
    await assertRejects(t, list({ onUnreadable: 'skip' }), { details: { field: 'onUnreadable' } });
  }
});

await world.test(t, 'a key that another program wrote can be skipped too', async (t, kv) => {
  const foreign = Buffer.from('f/\xc3', 'latin1');
  await Promise.all([kv.raw.set(foreign, ''), kv.set('f/\u{100}', 1)]);
  const { skipped, onUnreadable } = skipper();
  t.strictSame(
    [await collect(kv.list({ prefix: 'f/' }, { onUnreadable }).keys()), skipped],
    [['f/\u{100}'], [foreign]],
  );
});

await world.test(t, 'a watch names an unreadable entry, and can get past it', async (t, kv) => {
  const numbers = await writeNumbers(kv);
  await assertRejects(t, numbers.watch(range).next(), namesKey);
  const { skipped, onUnreadable } = skipper();
  const watch = numbers.watch(range, { onUnreadable });
  assertMatch(t, (await watch.next()).value, [{ entry: { value: 1 } }, { entry: { value: 3 } }]);
  t.strictSame((await watch.next()).value, []);
  const next = watch.next();
  await kv.set('n/2', 'again');
  await world.pass(200);
  await kv.set('n/2', 2);
  assertMatch(t, [(await next).value, skipped], [[{ entry: { value: 2 } }], ['n/2', 'n/2']]);
  await watch.return?.();
});

await world.test(t, 'a feed delivers the other changes, and names a cursor after the unreadable one', async (t, kv) => {
  await kv.raw.history.setRetention(dayMs);
  const after = await cursorNow(kv, range);
  const numbers = await writeNumbers(kv);
  const feed = numbers.changes(range, { after });
  const batch = must((await feed.next()).value, 'a batch');
  t.strictSame([batch.changes.map(describe), batch.cursor], [['n/1=1', 'n/3=3'], after], 'nothing is skipped silently');
  const error = await errorOf(feed.next());
  assertMatch(t, error, { ...namesKey, details: { keys: ['n/2'], cursor: String } });
  await kv.set('n/4', 4);
  const resumed = numbers.changes(range, { after: error.details['cursor'] as string });
  t.strictSame((await take(resumed, 1)).changes.map(describe), ['n/4=4']);
  await resumed.return?.();

  await assertRejects(t, numbers.changes(range, { after, transactions: true }).next(), namesKey);
  const { skipped, onUnreadable } = skipper();
  const skipping = numbers.changes(range, { after, transactions: true, onUnreadable });
  t.strictSame([(await take(skipping, 3)).changes.map(describe), skipped], [['n/1=1', 'n/3=3', 'n/4=4'], ['n/2']]);
  await skipping.return?.();
});

await world.test(t, 'a queue lists an unreadable message with its error, and those behind it', async (t, kv) => {
  const ids = [await kv.enqueue('numbers', 'one'), await kv.enqueue('numbers', 2)];
  const listed = await collect(kv.typed(z.number()).queue('numbers').list());
  const error = { code: 'UNREADABLE', details: { id: ids[0] } };
  assertMatch(t, listed, [
    { id: ids[0], error },
    { id: ids[1], value: 2, error: undefined },
  ]);
  assertThrows(t, () => listed[0]?.value, error);
  t.match(JSON.stringify(listed), /"value":2/);
});
