import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { eventually } from '../../cluster/support.js';
import { Cast } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Venue } from '../stage.js';

const ttlMs = 4_000;

export async function checkRecipes(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  const cast = new Cast(t, stage, names);
  const shared = { key: '0/text', queue: '0/queue' };
  const letters = new Map(cast.roles.map((role, at) => [role, Array.from('abcd', (letter) => `${letter}${at} `)]));
  const all = [...letters.values()].flat().sort();
  await cast.each('appends to the key of all', (role) =>
    Promise.all((letters.get(role) ?? []).map((value) => role.client.run({ op: 'append', ...shared, value }))),
  );
  await cast.each('sees each transaction once', async ({ client }) => {
    const { value } = await client.run({ op: 'get', key: shared.key });
    assert.deepEqual(
      String(value)
        .split(/(?<= )/)
        .sort(),
      all,
    );
  });
  const received: unknown[] = [];
  await cast.inTurn('handles its share of the messages', async (role) => {
    const { client } = role;
    // The consumer holds one more message when it stops, and the last one needs this message for that.
    if (role === cast.roles.at(-1)) await client.run({ op: 'enqueue', key: shared.queue, value: 'end' });
    const { id: handle, value: first } = await client.run({ op: 'consume', key: shared.queue, ttlMs: 10 * ttlMs });
    let value = first;
    for (let count = 0; count < 4 || (role === cast.roles.at(-1) && received.length < all.length); count++) {
      if (value === 'end') await client.run({ op: 'enqueue', key: shared.queue, value });
      else received.push(value);
      ({ value } = await client.run({ op: 'next', handle }));
    }
    await client.run({ op: 'cancel', handle });
  });
  t.strictSame(received.sort(), all, 'each transaction has enqueued one message');

  await cast.each('reads, counts and deletes a range', async ({ client, observer, key }) => {
    const keys = ['in/a', 'in/b', 'in/missing', 'out'].map(key);
    const puts = keys.filter((one) => !one.endsWith('missing')).map((one) => ({ key: one, value: one }));
    await observer.run({ op: 'atomic', puts });
    assert.deepEqual((await client.run({ op: 'getMany', keys })).values, [keys[0], keys[1], null, keys[3]]);
    assert.equal((await client.run({ op: 'count', key: key('in/') })).value, 2);
    await client.run({ op: 'deleteRange', key: key('in/') });
    assert.deepEqual((await observer.run({ op: 'getMany', keys })).values, [null, null, null, keys[3]]);
  });
  await cast.each('sees who holds a lock', async ({ client, observer, key }) => {
    const { id: watch, value } = await client.run({ op: 'watchLock', key: key('lock') });
    assert.equal(value, 'free');
    const { id: handle, token } = await observer.run({ op: 'lock', key: key('lock'), ttlMs: 10 * ttlMs });
    assert.equal((await client.run({ op: 'next', handle: watch })).value, 'held');
    assert.equal((await client.run({ op: 'holder', key: key('lock') })).token, token);
    await observer.run({ op: 'unlock', handle });
    assert.equal((await client.readUntil(watch, 'free')).error, undefined);
    assert.equal((await client.run({ op: 'holder', key: key('lock') })).token, 0);
  });
}

export async function checkFrozenClient(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  stage.setNetwork({ proxy: 'http2' });
  await new Cast(t, stage, names).each('keeps what it holds until it freezes', async ({ client, observer, key }) => {
    await observer.run({ op: 'enqueue', key: key('queue'), value: 'job' });
    await client.run({ op: 'consume', key: key('queue'), ttlMs });
    const { id: lease } = await client.run({ op: 'lease', key: key('leased'), value: 'v', ttlMs });
    let isRedelivered = false;
    const rival = observer.run({ op: 'consume', key: key('queue'), ttlMs }).finally(() => (isRedelivered = true));
    void Promise.allSettled([rival]);
    await sleep(1.25 * ttlMs);
    assert.equal(isRedelivered, false, 'a healthy consumer lost its message');
    assert.equal((await observer.run({ op: 'get', key: key('leased') })).value, 'v');
    assert.equal((await client.run({ op: 'held', handle: lease })).held, true);

    // The observer's writes cause conflicts until the transaction reserves the key, and then wait for it.
    const append = { op: 'append', key: key('contended'), value: 'x' } as const;
    const transaction = client.attempt({ ...append, pauseMs: 600, timeoutMs: ttlMs });
    void Promise.allSettled([transaction]);
    const freezing = sleep(1_500).then(() => client.worker.signal?.('SIGSTOP'));
    const overwrite = (): Promise<unknown> => observer.run({ op: 'put', key: append.key, value: '' });
    for (const endMs = performance.now() + 1_500; performance.now() < endMs;) {
      await overwrite();
      await sleep(50);
    }
    await freezing;
    await observer.run({ ...append, value: 'y' });
    assert.equal((await rival).value, 'job');
    await eventually(
      'the entry of the lease expires',
      async () => (await observer.run({ op: 'get', key: key('leased') })).value === null || null,
    );

    client.worker.signal?.('SIGCONT');
    assert.equal((await client.run({ op: 'held', handle: lease })).held, false, 'it has not noticed its loss');
    await transaction;
    assert.match(String((await observer.run({ op: 'get', key: append.key })).value), /^x?y$/);
  });
}
