import { createInterface } from 'node:readline';
import { must } from '../../src/base/assert.js';
import { codecs, connect, type Key } from '../../src/client/index.js';
import { grantsOf } from '../../src/tools/cli/grant_text.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { changeShard } from '../cluster/support.js';

/*
 * Runs a cluster for the tests in clients/python/tests until stdin ends. It prints how to connect, and then
 * a line of JSON for each line `ACTION ARGUMENT`. With the argument `secure`, the cluster needs TLS and a
 * user.
 */

const isSecure = process.argv[2] === 'secure';
const flags = isSecure ? ['--tls-require-certificate', 'false'] : [];
const cluster = await startLocalCluster({
  stores: isSecure ? 1 : 3,
  tls: isSecure,
  storeFlags: flags,
  placementFlags: flags,
});
const store = (index: string): (typeof cluster.stores)[number] => must(cluster.stores[Number(index)], 'a store');
const open = (keyspace: string): ReturnType<typeof connect> =>
  connect({ ...cluster.connection, keyspace, timeoutMs: 60_000 });
const tuple = (writer: string): Key => [writer, 7, -1.5, -300n, true, Buffer.of(0, 1)];

const actions: Readonly<Record<string, (argument: string) => Promise<unknown>>> = {
  kill: (index) => store(index).kill(),
  start: (index) => store(index).start(),
  freeze: (index) => store(index).kill('SIGSTOP'),
  thaw: (index) => store(index).kill('SIGCONT'),
  killPlacement: () => must(cluster.placements[0], 'a member').kill(),
  startPlacement: () => must(cluster.placements[0], 'a member').start(),
  create: (name) => cluster.createKeyspace(name, { shards: 1 }),
  drop: (name) => cluster.withAdmin((admin) => admin.dropKeyspace(name)),
  split: (splitKey) =>
    cluster.withAdmin((admin) =>
      changeShard(
        admin,
        'ordered',
        (shards) => shards.find(({ route }) => route?.shard?.endKey.length === 0),
        ({ route }) => admin.splitShard({ shardId: route?.shard?.shardId ?? 0, splitKey, wait: true }),
      ),
    ),
  deleteRange: async (prefix) => {
    await using kv = await open('ordered');
    await kv.deleteRange({ prefix });
  },
  writeSamples: async () => {
    await using kv = await open('default');
    await kv.set(tuple('js'), { list: [1, 'é'] });
    await kv.typed(codecs.text).set('js text', 'é');
    await kv.typed(codecs.bytes).set(Buffer.from('js'), Buffer.of(0, 255));
    await kv.typed(codecs.v8).set('js v8', new Map());
    await kv.increment('shared counter', 40);
  },
  readSamples: async () => {
    await using kv = await open('default');
    const entries = await kv.getMany([tuple('py'), 'py text', Buffer.from('py'), 'shared counter']);
    return entries.map(({ value }) => (typeof value === 'bigint' ? `${value}n` : value));
  },
  createToken: () =>
    cluster.withAdmin(async (admin) => {
      const keyspaces = await admin.listKeyspaces();
      const grants = ['read:default:open', 'write:default:open'].flatMap((text) => grantsOf(text, keyspaces));
      await admin.changeAccess({ $case: 'putRole', value: { name: 'open', grants } });
      await admin.setUser('admin', ['admin']);
      await admin.setUser('ada', ['open']);
      await admin.changeAccess({ $case: 'require', value: true });
      return admin.createToken('ada');
    }),
  revoke: (tokenId) =>
    cluster.withAdmin((admin) => admin.changeAccess({ $case: 'deleteToken', value: Number(tokenId) })),
};

try {
  await cluster.createKeyspace('default', { shards: isSecure ? 1 : 4 });
  if (!isSecure) {
    await cluster.createKeyspace('ordered', { splitKeys: ['m'] });
    await using kv = await open('ordered');
    await kv.raw.history.setRetention(3_600_000);
  }
  console.log(JSON.stringify({ ...cluster.environment, stores: cluster.stores.map(({ address }) => address) }));
  for await (const line of createInterface({ input: process.stdin })) {
    const [name = '', argument = ''] = line.split(' ');
    console.log(JSON.stringify((await must(actions[name], `the action ${name}`)(argument)) ?? null));
  }
} finally {
  cluster.killNow();
  await cluster.stop();
}
