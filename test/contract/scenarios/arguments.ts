import assert from 'node:assert/strict';
import type { Test } from 'tap';
import type { WorkerResponse } from '../../clients/workers.js';
import { Cast, hangMs, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Venue } from '../stage.js';

function assertRejected({ error, message, mayBeApplied }: WorkerResponse): void {
  assert.ok(
    error === 'INVALID_ARGUMENT' && mayBeApplied === false,
    `the response was ${error ?? 'a success'}: ${message}`,
  );
}

/**
 * The largest write or watch takes many seconds of CPU time. Only the variant with TLS sends
 * one to each port of the store. The clients share these paths, and send one that is merely large.
 */
function chooseSize({ tls }: Venue, { name, model }: Role, limit: number, large: number): number {
  return tls !== undefined && (model !== 'native' || name === 'Gateway') ? limit : Math.min(limit, large);
}

export async function checkLimits(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  const cast = new Cast(t, stage, names, { keyspace: 'large' });
  await cast.each('the longest key, and a longer one', async ({ client, observer, limits, key }) => {
    const longest = key('').padEnd(limits.keyLength, 'k');
    await client.run({ op: 'put', key: longest, value: 'v' });
    assert.equal((await observer.run({ op: 'get', key: longest })).value, 'v');
    assertRejected(await client.attempt({ op: 'put', key: `${longest}k`, value: 'v' }));
  });
  await cast.inTurn('the largest value, and a larger one', async ({ client, limits, key }) => {
    const value = 'v'.repeat(limits.valueLength);
    await client.run({ op: 'put', key: key('value'), value });
    assertRejected(await client.attempt({ op: 'put', key: key('value'), value: `${value}v` }));
    assert.ok((await client.insist({ op: 'get', key: key('value'), timeoutMs: hangMs })).value === value);
  });
  await cast.each('the longest timeout', ({ client, limits: { timeoutMs }, key }) =>
    client.run({ op: 'atomic', puts: [{ key: key('timeout'), value: 'v' }], timeoutMs }),
  );
  await cast.inTurn('the largest write, and a larger one', async (role) => {
    const { client, observer, limits, key } = role;
    const puts = Array.from({ length: limits.writtenKeys + 1 }, (_, at) => ({ key: key(`{w}${at}`), value: 'v' }));
    const readFirst = async (): Promise<unknown> => (await observer.run({ op: 'get', key: key('{w}1') })).value;
    assertRejected(await client.attempt({ op: 'atomic', puts, timeoutMs: hangMs / 4 }));
    assert.equal(await readFirst(), null);
    assert.equal(
      (await client.run({ op: 'atomic', puts: puts.slice(1, 1 + chooseSize(stage, role, limits.writtenKeys, 17_000)) }))
        .applied,
      true,
    );
    assert.equal(await readFirst(), 'v');
  });
  await cast.inTurn('the largest watch, and a larger one', async (role) => {
    const { client, limits, key } = role;
    const keys = Array.from({ length: limits.watchedKeys + 1 }, (_, at) => key(String(at)));
    assertRejected(await client.attempt({ op: 'watch', keys }));
    await client.run({
      op: 'cancel',
      handle: (
        await client.run({ op: 'watch', keys: keys.slice(0, chooseSize(stage, role, limits.watchedKeys, 1_000)) })
      ).id,
    });
  });
}

export async function checkValues(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  const cast = new Cast(t, stage, names);
  await cast.each('texts and a bound', async ({ client, observer, key }) => {
    const texts = ['', 'a\0b', '"\\\r\n', 'ü😀'];
    for (const [at, value] of texts.entries()) {
      await client.run({ op: 'put', key: key(`text${at}`), value });
      for (const reader of [client, observer])
        assert.equal((await reader.run({ op: 'get', key: key(`text${at}`) })).value, value);
    }
    const { keys = [] } = await client.run({ op: 'list', key: key('text2') });
    assert.deepEqual(
      keys.filter((one) => one.startsWith(key(''))),
      [key('text2'), key('text3')],
    );
  });
  await cast.each('the awkward values of its language', async ({ client, samples, key }) => {
    for (const name of samples) {
      const response = await client.attempt({ op: 'sample', key: key('sample'), name });
      if (response.error === undefined) assert.ok(response.applied, `${name} has changed silently`);
      else assertRejected(response);
    }
  });
}
