import t, { type Test } from 'tap';
import { KeyspaceClient } from '../../../src/client/core/keyspace_client.js';
import { CommitOperation } from '../../../src/client/core/transactions/commit_operation.js';
import { AdminClient, SkerryError } from '../../../src/client/index.js';
import type { Mutation } from '../../../src/net/wire/kv_codec.js';
import { startCluster } from '../../../src/testing/index.js';
import { StoreAdmission } from '../../../store/kv/store_admission.js';
import { assertRejects } from '../../support/assertions.js';
import { createUnreplicatedKeyspace } from '../../support/keyspaces.js';
import { Caller, gatewayFor, putOf, text } from './support.js';

const cluster = await startCluster({ stores: 1, keyspace: { splitKeys: ['h', 'p'] } });
t.teardown(() => cluster.stop());
await createUnreplicatedKeyspace(cluster, 'hashed', { shards: 4 });
const [one, two] = [await gatewayFor(t, cluster), await gatewayFor(t, cluster)];
const [first, second] = [new Caller(t, one.address), new Caller(t, two.address)];
const hashed = new Caller(t, one.address, { keyspace: 'hashed' });

const reused = { status: 'INVALID_ARGUMENT', info: { reason: 'IDEMPOTENCY_KEY_REUSED' } };

function countCalls<T extends object>(t: Test, prototype: T, method: keyof T & string): () => number {
  const original = Reflect.get(prototype, method) as (...args: unknown[]) => unknown;
  let count = 0;
  t.teardown(() => void Reflect.set(prototype, method, original));
  Reflect.set(prototype, method, function (this: T, ...args: unknown[]) {
    count++;
    return original.apply(this, args);
  });
  return () => count;
}

for (const idempotencyPerKey of [false, true]) {
  const once = (name: string): object => ({ idempotencyKey: name, idempotencyPerKey });

  t.test(`a put reads its record only if it is repeated (per key: ${idempotencyPerKey})`, async (t) => {
    const transactions = countCalls(t, KeyspaceClient.prototype, 'transaction');
    const response = await first.put('a', 'first', once('read'));
    t.equal(transactions(), 0);
    t.equal((await first.get('a')).entry?.revision, response.revision);
    await first.put('a', 'later');
    const writes = t.capture(StoreAdmission.prototype, 'expiryRetryDelayMs', () => 0);
    t.strictSame(await second.put('a', 'first', once('read')), response);
    const keys = writes().flatMap(({ args }) => (args[1] as Mutation[]).map(({ key }) => String(key)));
    t.strictSame([keys.length > 0, keys.includes('a')], [true, false], 'only the shard of the record gets a write');
    await assertRejects(t, second.put('a', 'other', once('read')), reused);
    t.equal(text((await first.get('a')).entry?.value), 'later');
  });

  t.test(`concurrent attempts of a put get one response (per key: ${idempotencyPerKey})`, async (t) => {
    for (const keyspace of ['default', 'hashed']) {
      const attempts = [first, second, first, second].map((caller) =>
        caller.put('b', 'v', { ...once('race'), keyspace }),
      );
      const revisions = new Set((await Promise.all(attempts)).map(({ revision }) => revision));
      t.strictSame([...revisions], [(await first.get('b', { keyspace })).entry?.revision]);
    }
  });
}

t.test('a put and an equal write share their record, as with earlier releases', async (t) => {
  const { revision } = await first.put('c', 'v', { idempotencyKey: 'shared' });
  t.strictSame(await second.write({ mutations: [putOf('c', 'v')], idempotencyKey: 'shared' }), {
    applied: true,
    revision,
    failedChecks: [],
    lostLocks: [],
    results: [{ found: false, counter: '0' }],
  });
  await assertRejects(t, first.put('other', 'v', { idempotencyKey: 'shared' }), reused);
});

t.test('an unknown outcome is reported unless the record resolves it', async (t) => {
  const write = Reflect.get(KeyspaceClient.prototype, 'writeForFrontend');
  t.capture(
    KeyspaceClient.prototype,
    'writeForFrontend',
    async function (this: KeyspaceClient, ...args: Parameters<typeof write>) {
      await write.apply(this, args);
      throw new SkerryError('UNDETERMINED', 'the response was lost');
    },
  );
  const { revision } = await first.put('d', 'v', { idempotencyKey: 'lost' });
  t.equal((await first.get('d')).entry?.revision, revision);
  t.capture(KeyspaceClient.prototype, 'transaction', () => Promise.reject(new SkerryError('SERVER_BUSY', 'busy')));
  await assertRejects(t, first.put('d', 'w', { idempotencyKey: 'unknown' }), { info: { may_be_applied: 'true' } });
});

const someKeys = ['a', 'b', 'c', 'd', 'e', 'f', '{tag}a', '{}', '}{'];

t.test('in a hash keyspace, each key has its own record, in its own shard', async (t) => {
  const twoPhaseCommits = countCalls(t, CommitOperation.prototype, 'onSuspended');
  for (const key of someKeys) {
    for (const idempotencyPerKey of [true, undefined]) {
      await hashed.put(key, key, { idempotencyKey: `same ${idempotencyPerKey}`, idempotencyPerKey });
      t.equal(text((await hashed.get(key)).entry?.value), key);
    }
    await hashed.delete(key, { idempotencyKey: 'deletion' });
    for (const attempt of [1, 2])
      t.equal((await hashed.increment(key, { idempotencyKey: 'increment' })).value, '1', `attempt ${attempt}`);
    await assertRejects(t, hashed.delete(key, { idempotencyKey: 'increment' }), reused);
  }
  t.equal(twoPhaseCommits(), 0);
  for (const key of someKeys) await hashed.put(key, key, { idempotencyKey: `own ${key}`, idempotencyPerKey: false });
  t.ok(twoPhaseCommits() > 0, 'a shared record can be in another shard');
});

t.test('attempts before, during and after the upgrade from 0.7.0 are applied once', async (t) => {
  const unraised = await gatewayFor(t, cluster, { clusterVersion: () => 13 });
  const during = new Caller(t, unraised.address, { keyspace: 'hashed' });
  const stages = {
    before: (key: string) => hashed.put(key, 'v', { idempotencyKey: key, idempotencyPerKey: false }),
    during: (key: string) => during.put(key, 'v', { idempotencyKey: key }),
    after: (key: string) => hashed.put(key, 'v', { idempotencyKey: key }),
  };
  // A store that has not learned of the raise yet can get a retry after one that has.
  for (const order of ['before during', 'during before', 'before after', 'during after', 'after during']) {
    const attempts = order.split(' ').map((stage) => stages[stage as keyof typeof stages]);
    for (const key of someKeys.map((name) => `${order} ${name}`)) {
      const revisions = new Set<number>();
      for (const attempt of attempts) revisions.add((await attempt(key)).revision);
      t.strictSame([...revisions], [(await hashed.get(key)).entry?.revision], key);
    }
  }
  for (const key of someKeys.map((name) => `raced ${name}`)) {
    const options = { idempotencyKey: key };
    const responses = await Promise.all([during, hashed, during, hashed].map((one) => one.increment(key, options)));
    t.strictSame(new Set(responses.map(({ value }) => value)), new Set(['1']), key);
  }
});

t.test('a full quota does not hide the response of an earlier attempt', async (t) => {
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  const attempt = (): Promise<unknown> =>
    Promise.all(
      [false, true].map((idempotencyPerKey) =>
        hashed.put('big', 'x'.repeat(5_000), { idempotencyKey: 'big', idempotencyPerKey }),
      ),
    );
  const responses = await attempt();
  await hashed.put('big', 'small');
  await hashed.put('filler', 'x'.repeat(5_000));
  await admin.setKeyspaceLimits('hashed', { storageBytes: 1_000 });
  await cluster.advance(3_000);
  await assertRejects(t, hashed.put('more', 'v', { idempotencyKey: 'more' }), { reason: 'QUOTA_EXCEEDED' });
  t.strictSame(await attempt(), responses);
});
