import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { codecs } from '../../../src/client/kv/codecs.js';
import { KeyCodec } from '../../../src/client/kv/key_codec.js';
import type { Change, Changes } from '../../../src/client/kv/watch.js';
import { assertMatch } from '../../support/assertions.js';
import { errorOf } from '../support/set_up.js';
import { SimWorld } from '../support/sim_world.js';

/** A range of tuples that begin with 'flag' has keys in both shards. */
const world = await SimWorld.start({ splitKeys: [KeyCodec.whole.encode(['flag', 'm'])] });

async function take<T>(changes: Changes<T>): Promise<readonly Change<T>[]> {
  const { value } = await changes.next();
  return must(value ?? null, 'the watch continues');
}

await world.test(t, 'a watch can start from the revision that get() returned', async (t, kv) => {
  const key = ['job', 1];
  const revision = await kv.set(key, { state: 'new' });
  const changes = kv.watch<{ state: string }>(key, { since: revision });
  const next = changes.next();
  const later = await kv.set(key, { state: 'done' }, { expireIn: 60_000 });
  const entry = (await kv.get<{ state: string }>(key)) as Extract<Change<{ state: string }>, { type: 'set' }>['entry'];
  t.strictSame(await next, { done: false, value: [{ type: 'set', entry }] });
  t.equal(entry.revision, later);
  await kv.delete(key);
  assertMatch(t, await take(changes), [{ type: 'delete', key }]);
  await changes.return?.();
});

await world.test(t, 'a range watch delivers typed entries with their keys, also in a subspace', async (t, kv) => {
  const flags = kv.at('flag').typed(codecs.text);
  await flags.set('a', 'on');
  await flags.set('z', 'off');
  const received = new Map<string, string>();
  const changes = flags.watch({});
  for (let list = await take(changes); list.length > 0; list = await take(changes)) {
    for (const change of list) if (change.type === 'set') received.set(String(change.entry.key), change.entry.value);
  }
  t.strictSame([...received].sort(), [
    ['a', 'on'],
    ['z', 'off'],
  ]);
  await kv.set(['other'], 1);
  await flags.delete('z');
  assertMatch(t, await take(changes), [{ type: 'delete', key: ['z'] }]);
  await changes.return?.();
});

await world.test(t, 'a write across two shards is delivered with a single revision', async (t, kv) => {
  await kv.set(['flag', 'b'], 'old');
  const changes = kv.watch({ prefix: ['flag'] });
  while ((await take(changes)).length > 0);
  const result = await kv.atomic().set(['flag', 'b'], 1).set(['flag', 'y'], 2).delete(['flag', 'a']).commit();
  const received: Change<unknown>[] = [];
  while (received.length < 3) received.push(...(await take(changes)));
  const revision = result.ok ? result.revision : null;
  assertMatch(
    t,
    received
      .map((change) =>
        change.type === 'set' ? [change.entry.value, change.entry.revision] : [change.type, change.revision],
      )
      .sort(),
    [
      [1, revision],
      [2, revision],
      ['delete', revision],
    ],
  );
  await changes.return?.();
});

await world.test(t, 'a watch of everything does not show locks', async (t, kv) => {
  await kv.set('there', 1);
  await using lock = await kv.lock('held');
  const changes = kv.watch({});
  const keys: unknown[] = [];
  for (let list = await take(changes); list.length > 0; list = await take(changes)) {
    keys.push(...list.map((change) => (change.type === 'set' ? change.entry.key : change.key)));
  }
  t.ok(keys.includes('there'), 'the empty list comes after the present state');
  await lock.release();
  await kv.set('later', 2);
  assertMatch(t, await take(changes), [{ type: 'set', entry: { key: 'later' } }]);
  await changes.return?.();
});

await world.test(t, 'a value that cannot be read ends the watch', async (t, kv) => {
  await kv.raw.set('json', 'none', { tag: codecs.json.tag });
  const changes = kv.watch('json');
  t.equal((await errorOf(changes.next())).code, 'UNREADABLE');
  t.strictSame(await changes.next(), { done: true, value: undefined });
});

await world.test(t, 'several keys are passed as { keys }, because an array is one key', async (t, kv) => {
  await kv.set(['l', 1], 'tuple');
  const changes = kv.watch({ keys: [['l', 1], 'l'] });
  const first: Change<unknown>[] = [];
  while (first.length < 2) first.push(...(await take(changes)));
  assertMatch(
    t,
    first.find((change) => change.type === 'set'),
    { entry: { key: ['l', 1], value: 'tuple' } },
  );
  assertMatch(
    t,
    first.find((change) => change.type === 'delete'),
    { key: 'l' },
  );
  await changes.return?.();
  t.equal(
    (await errorOf((async () => kv.watch({ keys: ['a', 'b'] }, { since: '0'.repeat(20) }))())).code,
    'INVALID_ARGUMENT',
  );
});
