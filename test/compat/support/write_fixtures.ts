import { deepStrictEqual as same, ok } from 'node:assert/strict';
import { sessionIdFor } from '../../../src/access/session_owner.js';
import { must } from '../../../src/base/assert.js';
import { bytes, Caller, incrementOf } from '../../frontends/gateway/support.js';
import type { ClusterUser, Fixture } from './cluster_user.js';
import { collect } from './command.js';
import { trustCa } from './grpc_tls.js';
import { readManifest } from './releases.js';

const keyspace = 'writes';

function withGateway<T>({ cluster, caFile, options }: ClusterUser, run: (caller: Caller) => Promise<T>): Promise<T> {
  let close = (): void => undefined;
  const caller = new Caller({ teardown: (given) => (close = given) }, must(cluster.stores[0], 'a store').address, {
    keyspace,
    token: must(options.token, 'a token'),
    ...trustCa(caFile),
  });
  return run(caller).finally(close);
}

async function readValues(user: ClusterUser, keys: readonly string[]): Promise<unknown[]> {
  return (await (await user.kv(keyspace)).getMany(keys)).map(({ value }) => value);
}

/** The kinds of writes that 92f21a8c introduced. The first creates the keyspace of the others. */
export const writeFixtures: readonly Fixture[] = [
  {
    name: 'a run of writes that share only some of their keys',
    async create(user) {
      await user.createKeyspace(keyspace, '--split-key', 'm');
      const kv = await user.kv(keyspace);
      const items = Array.from({ length: 50 }, (_, i) => `item/${i}`);
      await Promise.all(items.map((key) => kv.atomic().sum('count', 1n).set(key, key).commit()));
      return async (user) => same(await readValues(user, ['count', ...items]), [50n, ...items]);
    },
  },
  {
    name: 'the retry of a commit with a ticket gets the results of both shards',
    notInBackup: true,
    consumed: true,
    async create(user) {
      const { users } = await (await user.admin()).accessRules();
      const sessionId = sessionIdFor(
        2 ** 41,
        must(
          users.find(({ name }) => name === 'root'),
          'the user',
        ).number,
      );
      const ticket = { sessionId, sequence: 1, ackedBelow: 1, key: bytes('a'), issuedAtMs: Date.now() };
      const request = { mutations: [incrementOf('a', 2), incrementOf('z', 3)], ticket };
      const first = await withGateway(user, (caller) => caller.write(request));
      return async (user) => {
        same(await withGateway(user, (caller) => caller.write(request)), first);
        same(await readValues(user, ['a', 'z']), [2n, 3n]);
      };
    },
  },
  {
    name: 'a claimed message is acknowledged with its receipt',
    notInBackup: true,
    consumed: true,
    async create(user) {
      await (await user.kv(keyspace)).enqueue('jobs', 1);
      const start = { keyspace, queue: bytes('jobs'), visibilityTimeoutMs: 3_600_000, willAccept: true };
      const { receipt } = await withGateway(user, async (caller) => {
        const consumer = caller.consume('jobs', start);
        const delivery = await consumer.nextDelivery();
        await consumer.accept(delivery);
        consumer.cancel();
        return delivery;
      });
      return async (user) => {
        const queue = (await user.kv(keyspace)).queue('jobs');
        same(
          (await collect(queue.list())).map(({ isLeased }) => isLeased),
          [true],
        );
        const outcome = { $case: 'ack', value: true } as const;
        await withGateway(user, (caller) => caller.settleClaims(start, [{ receipt, outcome }]));
        same(await collect(queue.list()), []);
      };
    },
  },
];

/** Releases from 50163e2a on commit such writes in groups. This fixture needs the keyspace of `writeFixtures`. */
export const groupCommitFixture: Fixture = {
  name: 'writes across shards that shared a commit',
  async create(user) {
    const kv = await user.kv(keyspace);
    const orders = Array.from({ length: 50 }, (_, i) => `order/${i}`);
    await Promise.all(orders.map((key) => kv.atomic().sum('grouped', 1n).set(key, key).commit()));
    const revisions = new Set((await kv.getMany(orders)).map(({ revision }) => revision));
    // Later releases give each write of a group its own revision.
    if (readManifest(user.root).version === '0.6.0') ok(revisions.size < orders.length, 'some writes share a revision');
    return async (user) => same(await readValues(user, ['grouped', ...orders]), [50n, ...orders]);
  },
};
