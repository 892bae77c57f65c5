import assert from 'node:assert/strict';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { idempotencyTag, queueTag } from '../../../src/net/wire/client_rows.js';
import { CallFailure } from '../../frontends/gateway/support.js';
import { Cast, hangMs, inTime, type Role } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import type { Stage } from '../stage.js';
import { connectCaller } from './locks.js';

export async function checkAccess(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  // Deno's encoding begins a string with the byte 2.
  await stage.skerry('role set reader read:default:public/ read:redis:public/ read:deno:\x02public/');
  const tokens = await stage.cluster.withAdmin(async (client) => {
    const createUser = async (name: string, roles: string[]): Promise<string> => {
      await client.setUser(name, roles);
      return (await client.createToken(name)).token;
    };
    return {
      admin: await createUser('admin', ['admin']),
      guest: await createUser('guest', ['reader']),
      nobody: await createUser('nobody', []),
    };
  });
  // TLS implies access control.
  if (stage.tls === undefined) await stage.skerry('access require', tokens.admin);
  const admin = connectCaller(t, stage, tokens.admin);
  const countRecords = async (): Promise<number> =>
    (await admin.pages({ range: { prefix: Buffer.of(idempotencyTag) }, reservedKeys: true, keysOnly: true })).flat()
      .length;

  const cast = new Cast(t, stage, names, { token: tokens.guest }, tokens.admin);
  const watches = new Map<Role, number>();
  await cast.each('reads what it may', async (role) => {
    const { client, observer, key } = role;
    const puts = ['public/', 'private/'].map((prefix) => ({ key: prefix + key('a'), value: 'v' }));
    await observer.insist({ op: 'atomic', puts });
    assert.equal((await client.run({ op: 'get', key: `public/${key('a')}` })).value, 'v');
    watches.set(role, (await client.run({ op: 'watch', keys: [`public/${key('a')}`] })).id);
  });
  const records = await countRecords();
  await cast.each('is denied the rest', async ({ client, model, hasRecipes, key }) => {
    const [open, closed] = [`public/${key('a')}`, `private/${key('a')}`];
    const attempts = Promise.all([
      client.attempt({ op: 'get', key: closed }),
      client.attempt({ op: 'list', key: closed }),
      client.attempt({ op: 'watch', keys: [closed] }),
      client.attempt({ op: 'put', key: open, value: 'changed' }),
      client.attempt({ op: 'atomic', puts: [{ key: open, value: 'changed' }] }),
      ...(model === 'native' ? [client.attempt({ op: 'lock', key: open, ttlMs: hangMs })] : []),
      ...(hasRecipes
        ? [
            client.attempt({ op: 'getMany', keys: [open, closed] }),
            client.attempt({ op: 'count', key: closed }),
            client.attempt({ op: 'deleteRange', key: open }),
            client.attempt({ op: 'append', key: open, value: 'changed' }),
            client.attempt({ op: 'enqueue', key: open, value: 'v' }),
            client.attempt({ op: 'consume', key: closed, ttlMs: hangMs }),
            client.attempt({ op: 'lease', key: open, value: 'changed', ttlMs: hangMs }),
            client.attempt({ op: 'holder', key: closed }),
            client.attempt({ op: 'watchLock', key: closed }),
          ]
        : []),
    ]);
    const responses = must(await inTime(hangMs, attempts), 'a response to each request');
    assert.deepEqual(
      responses.filter(({ error }) => error !== 'PERMISSION_DENIED'),
      [],
    );
    if (model === 'native')
      assert.equal((await client.run({ op: 'atomic', checks: [{ key: open, revision: 1 }] })).applied, false);
  });
  t.equal(await countRecords(), records, 'a reader has stored no idempotency record');

  const nobody = connectCaller(t, stage, tokens.nobody);
  const describeFailure = (keyspace: string): Promise<unknown> =>
    nobody
      .write({ keyspace })
      .catch((error: unknown) =>
        error instanceof CallFailure ? `${error.status} ${error.message.replace(keyspace, '')}` : error,
      );
  t.equal(
    await describeFailure('default'),
    await describeFailure('missing'),
    'a user without grants cannot tell which keyspaces exist',
  );

  await stage.skerry('role set reader read:large', tokens.admin);
  await cast.each('loses an idle watch with its grant', async (role) => {
    const response = await inTime(
      hangMs / 4,
      role.client.readUntil(must(watches.get(role), 'a watch'), 'never written'),
    );
    assert.notEqual(response, null, 'the watch is still open');
  });

  const owners = new Cast(t, stage, names, { token: tokens.admin });
  await owners.each('lists no internal record', async ({ client, model, key }) => {
    if (model === 'native') await client.run({ op: 'lock', key: key('held'), ttlMs: hangMs });
    const { keys = [] } = await client.run({ op: 'list', key: 'private/' });
    assert.ok(keys.length > 0);
    assert.deepEqual(
      keys.filter((one) => !/^(private|public|wide)\//.test(one)),
      [],
    );
  });
  const exported = (await stage.skerry('kv export', tokens.admin)).split('\n');
  t.ok(records > 0, 'the keyspace has idempotency records');
  // The messages of queues are the users' data, so an export has them.
  const queued = await admin.count({ range: { prefix: Buffer.of(queueTag) }, reservedKeys: true });
  const entries = (await admin.pages({ keysOnly: true })).flat().length;
  t.equal(exported.length, entries + queued, 'an export has no internal record');
}
