import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { credentials } from '@grpc/grpc-js';
import type { Test } from 'tap';
import { Caller } from '../../frontends/gateway/support.js';
import { assertRejects } from '../../support/assertions.js';
import { Cast, hangMs, inTime } from '../cast.js';
import { readTls } from '../drivers/target.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage, Venue } from '../stage.js';

const ttlMs = 4_000;

/** A bare caller of the first store's gateway. */
export function connectCaller(t: Test, { gatewayAddress: address, tls: files }: Stage, token?: string): Caller {
  const tls = readTls({ address, keyspace: '', tls: files, token });
  return new Caller(t, address, {
    ...(token === undefined ? {} : { token }),
    ...(tls && {
      credentials: credentials.createSsl(tls.ca, tls.key, tls.cert),
      channel: { 'grpc.ssl_target_name_override': tls.servername },
    }),
  });
}

export async function checkFrozenHolder(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  for (const proxy of ['tcp', 'http2'] as const) {
    await t.test(`behind a proxy for ${proxy}`, async (t) => {
      stage.setNetwork({ proxy });
      const cast = new Cast(t, stage, names);
      const caller = connectCaller(t, stage);
      const unconfirmed = caller.lock(`unconfirmed ${proxy}`, { ttlMs });
      await unconfirmed.token();
      await playFrozenHolder(cast);
      await assertRejects(
        t,
        caller.lock(`unconfirmed ${proxy}`, { noWait: true }).next(),
        { info: { reason: 'LOCK_HELD' } },
        'a caller that never confirms keeps its lock',
      );
      t.equal(await unconfirmed.send('release'), null);
    });
  }
}

export async function playFrozenHolder(cast: Cast): Promise<void> {
  await cast.each('keeps its lock until it freezes', async ({ client, observer, key }) => {
    const { id: handle } = await client.run({ op: 'lock', key: key('held'), ttlMs });
    const { id: awaited } = await observer.run({ op: 'lock', key: key('awaited'), ttlMs: hangMs });
    void Promise.allSettled([client.attempt({ op: 'lock', key: key('awaited'), ttlMs })]);
    const rival = await observer.attempt({ op: 'lock', key: key('held'), ttlMs, timeoutMs: 1.25 * ttlMs });
    assert.equal(rival.error, 'DEADLINE_EXCEEDED', 'a healthy holder lost its lock');
    assert.equal((await client.run({ op: 'held', handle })).held, true);

    client.worker.signal?.('SIGSTOP');
    // The frozen waiter is next, and may be given this lock.
    await observer.run({ op: 'unlock', handle: awaited });
    for (const response of await Promise.all(
      ['held', 'awaited'].map((name) =>
        observer.attempt({ op: 'lock', key: key(name), ttlMs: hangMs, timeoutMs: 3 * ttlMs }),
      ),
    )) {
      assert.equal(response.error, undefined, 'a frozen client still has a lock after three TTLs');
    }
    client.worker.signal?.('SIGCONT');
    assert.equal((await client.run({ op: 'held', handle })).held, false, 'it has not noticed its loss');
  });
}

export async function checkClosing(t: Test, stage: Venue, names: readonly EntryPointName[]): Promise<void> {
  // Nothing expires during the scenario, so only a release can free a lock or a place in its queue.
  const longTtl = { ttlMs: 10 * hangMs };
  await new Cast(t, stage, names).each(
    'leaves nothing behind',
    async ({ client, observer, model, hasRecipes, key }) => {
      const { id: watch } = await client.run({ op: 'watch', keys: [key('watched')] });
      const { id: awaited } = await observer.run({ op: 'lock', key: key('awaited'), ...longTtl });
      if (model === 'native') await client.run({ op: 'lock', key: key('held'), ...longTtl });
      const streams = [watch];
      if (hasRecipes) {
        await client.run({ op: 'lease', key: key('leased'), value: 'v', ...longTtl });
        await observer.run({ op: 'enqueue', key: key('queue'), value: 'v' });
        streams.push((await client.run({ op: 'consume', key: key('queue'), ...longTtl })).id);
        streams.push((await client.run({ op: 'watchLock', key: key('observed') })).id);
      }
      const pending = Promise.allSettled([
        ...streams.map((handle) => client.attempt({ op: 'next', handle })),
        client.attempt({ op: 'lock', key: key('awaited'), ...longTtl }),
      ]);
      const impatient = await client.attempt({ op: 'lock', key: key('awaited'), ...longTtl, timeoutMs: 500 });
      assert.equal(impatient.error, 'DEADLINE_EXCEEDED');
      assert.notEqual(
        await inTime(hangMs / 2, Promise.all([client.worker.close(), pending])),
        null,
        'the client hangs',
      );
      if (hasRecipes) assert.equal((await observer.run({ op: 'get', key: key('leased') })).value, null);
      // The store learns of a closed connection a moment later.
      await sleep(200);
      await observer.run({ op: 'unlock', handle: awaited });
      for (const name of ['held', 'awaited'])
        await observer.run({ op: 'lock', key: key(name), ...longTtl, timeoutMs: hangMs / 4 });
    },
  );
}
