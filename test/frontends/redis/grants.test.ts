import { once } from 'node:events';
import type { Redis } from 'ioredis';
import t, { type Test } from 'tap';
import { unrestricted } from '../../../src/access/authenticator.js';
import { Permissions } from '../../../src/access/permissions.js';
import { SkerryClient } from '../../../src/client/index.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { testShards } from './split_keys.js';
import { until } from '../../placement/support/running_members.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { redisFor } from './support.js';

/** `signIn` returns a client that may use the keys with the prefix `app:` until `revoke` is called. */
async function guarded(
  t: Test,
): Promise<{ admin: Redis; signIn: () => Promise<Redis>; revoke: (...permissions: Permission[]) => void }> {
  const permissionsFor = (...permissions: Permission[]): Permissions => {
    const grants = permissions.map((permission) => ({ permission, keyspaceId: 0, prefix: Buffer.from('app:') }));
    return new Permissions({ name: 'app', number: 1 }, grants);
  };
  let granted = permissionsFor(Permission.READ, Permission.WRITE);
  const { connect } = await redisFor(t, {
    admit: ({ tokenHash }) => (tokenHash === null ? unrestricted : { permissions: granted }),
  });
  const signIn = async (): Promise<Redis> => {
    const client = connect();
    await client.auth('token');
    return client;
  };
  return { admin: connect(), signIn, revoke: (...permissions) => (granted = permissionsFor(...permissions)) };
}

t.test('disconnects a subscriber whose grant was revoked before the next message', async (t) => {
  const { admin, signIn, revoke } = await guarded(t);
  const client = await signIn();
  const heard: string[] = [];
  client.on('message', (_channel, message: string) => heard.push(message));
  await client.subscribe('app:news');
  const first = once(client, 'message');
  await admin.publish('app:news', 'first');
  await first;
  revoke(Permission.WRITE);
  const closed = once(client, 'close');
  await admin.publish('app:news', 'second');
  await closed;
  // Otherwise the client reconnects, and its subscriptions are rejected.
  client.disconnect();
  t.strictSame(heard, ['first']);
});

t.test('a blocked client gets no element after its grant was revoked', async (t) => {
  const { admin, signIn, revoke } = await guarded(t);
  const popped = (await signIn()).blpop('app:jobs', 0);
  await until('it waits', async () => (await admin.info('clients')).includes('blocked_clients:1\r'));
  revoke(Permission.READ);
  const refused = assertRejects(t, popped, { message: /^NOPERM .* 'blpop' requires the write grant/ });
  await admin.rpush('app:jobs', 'job');
  await refused;
  t.equal(await admin.llen('app:jobs'), 1);
});

t.test('EXEC authorizes the queued commands against the current permissions', async (t) => {
  const { admin, signIn, revoke } = await guarded(t);
  const client = await signIn();
  await client.multi({ pipeline: false });
  await client.set('app:a', '1');
  await client.exists('app:a');
  revoke(Permission.READ);
  const results = await client.exec();
  assertMatch(t, results?.[0]?.[0], { message: /^NOPERM .* 'set' requires the write grant/ });
  t.equal(await admin.exists('app:a'), 0);
});

t.test('WATCH and PUBSUB reveal nothing that the caller may not read', async (t) => {
  const { admin, signIn } = await guarded(t);
  const client = await signIn();
  await assertRejects(t, client.watch('app:a', 'other'), { message: /^NOPERM .* 'watch' requires the read grant/ });
  t.equal(await client.watch('app:a'), 'OK');
  await admin.subscribe('app:news', 'private:news');
  t.strictSame(await client.pubsub('CHANNELS'), ['app:news']);
  await assertRejects(t, client.pubsub('NUMSUB', 'private:news'), { message: /^NOPERM/ });
});

t.test('grants apply in every database, and also to a scan in a script', async (t) => {
  const client = await (await guarded(t)).signIn();
  await client.select(3);
  t.equal(await client.set('app:a', 1), 'OK');
  t.equal(await client.move('app:a', 4), 1);
  await assertRejects(t, client.get('other'), { message: /^NOPERM/ });
  await assertRejects(t, client.move('other', 4), { message: /^NOPERM/ });
  await assertRejects(t, client.flushdb(), { message: /^NOPERM/ });
  await assertRejects(t, client.eval("return redis.call('keys', '*')", 0), { message: /^NOPERM .* whole keyspace/ });
  await assertRejects(t, client.multi().dbsize().exec(), { message: /^EXECABORT/ });
});

t.test('a grant for a prefix of Redis keys gives no access to rows over the KV protocol', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  await redis.hset('hash', 'field', 1);
  await redis.script('LOAD', 'return 1');
  await redis.function('LOAD', '#!lua name=one\nredis.register_function("one", function() end)');
  const client = await SkerryClient.connect({ ...cluster.connection, keyspace: 'redis' });
  t.teardown(() => client.close());
  const rows: Buffer[] = [];
  for await (const { key } of client.scan()) rows.push(key);
  // The hash, its field, the script, the library, its function and the store.
  t.equal(rows.length, 6);
  const [, ...splitKeys] = client.shards().map(({ startKey }) => startKey);
  t.equal(splitKeys.length, testShards - 1);
  // This byte never occurs in UTF-8.
  t.strictSame(new Set([...rows, ...splitKeys].map(([first]) => first)), new Set([0xff]));
});

t.test('SORT reads only permitted keys through its patterns, and SWAPDB needs the whole keyspace', async (t) => {
  const { admin, signIn } = await guarded(t);
  const client = await signIn();
  await admin.mset({ 'app:name:1': 'own', 'secret:1': 'hidden' });
  await client.rpush('app:ids', 1);
  t.strictSame(await client.sort('app:ids', 'GET', 'app:name:*'), ['own']);
  await assertRejects(t, client.sort('app:ids', 'GET', 'secret:*'), { message: /^NOPERM/ });
  await assertRejects(t, client.sort('app:ids', 'BY', 'secret:*', 'ALPHA'), { message: /^NOPERM/ });
  await assertRejects(t, client.swapdb(0, 1), { message: /^NOPERM/ });
});
