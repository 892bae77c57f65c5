import { readFileSync } from 'node:fs';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { packageRoot } from '../../src/base/package_root.js';
import { MetaClient, SkerryClient, type ShardInfo } from '../../src/client/index.js';
import { PlacementRecoveryService } from '../../src/gen/skerry/v1/placement_recovery.js';
import { certificatePaths } from '../../src/tools/certificates/certificates.js';
import { ServerProcess } from '../../src/tools/local_cluster/server_process.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import { TlsDialler } from '../../src/net/tls/tls_dialler.js';
import { TlsFiles } from '../../src/net/tls/tls_files.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { assertRejects } from '../support/assertions.js';
import { changeShard, clusterFor, eventually, shardId, storesOf } from './support.js';

const manual = readFileSync(join(packageRoot, 'docs/recovery.md'), 'utf8');
const cluster = await clusterFor(t, { tls: true, placements: 3, stores: 4 });
const { dataDir, certificates, placementAddresses: addresses } = cluster;
const ca = certificatePaths(certificates, 'ca').cert;
const asUser = { ...cluster.connection, keyspace: 'orders' };
const seed = must(cluster.stores[0], 'a store').address;
const directory = (n: number): string => join(dataDir, `placement-${n}`);
const configFile = (n: number): string => join(dataDir, `placement-${n}.yaml`);

/** Writes the configuration of the member on machine `n`, as an initial member or as one that joins. */
async function configure(n: number, joinAt?: string): Promise<void> {
  const members = Object.fromEntries(addresses.map((address, at) => [at + 1, address]));
  const role = joinAt === undefined ? { member_id: n, members } : { join: [joinAt], address: addresses[n - 1] };
  const config = { ...role, data_dir: directory(n), tls: { ca, ...certificatePaths(certificates, 'placement') } };
  await writeFile(configFile(n), JSON.stringify(config));
}

const members = [1, 2, 3].map(
  (n) =>
    new ServerProcess({
      name: `member-${n}`,
      binary: 'skerry-placement',
      logFile: join(dataDir, `member-${n}.log`),
      flags: () => ['--config', configFile(n)],
    }),
);
const member = (n: number): ServerProcess => must(members[n - 1], 'a member');
t.before(() => Promise.all([1, 2, 3].map((n) => configure(n))));
t.teardown(() => Promise.all(members.map((server) => server.kill())));

function run(...args: string[]) {
  // The commands that open a data directory get their own process, whose exit releases the directory.
  const runCommand = args[0] === 'recover' || args[0] === 'store' ? runSkerry : runHosted;
  return runCommand([...args, '--timeout', '60000'], { env: cluster.environment });
}

async function skerry(...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(...args);
  if (code !== 0) throw new Error(`skerry ${args.join(' ')} exited with ${code}: ${stderr}`);
  return stdout.toString() + stderr;
}

/** Runs a command line of the manual, with this cluster's values in place of its placeholders. */
function documented(line: string, values: Readonly<Record<string, string>>): Promise<string> {
  if (!manual.includes(`skerry ${line}\n`)) throw new Error(`the manual does not have: skerry ${line}`);
  return skerry(...line.split(' ').map((word) => values[word] ?? word));
}

/** Runs the command that a plan prints. */
function applyPlan(plan: string): Promise<string> {
  const [, words, sentence] = must(/skerry (recover placement apply .*) "(.*)"/.exec(plan), 'a command in the plan');
  return skerry(...must(words, 'its words').split(' '), must(sentence, 'its confirmation'));
}

async function addMembers(machines: readonly number[], joinAt: string): Promise<void> {
  for (const n of machines) {
    await rm(directory(n), { recursive: true, force: true });
    await configure(n, joinAt);
    await documented('placement member add HOST:PORT', { 'HOST:PORT': must(addresses[n - 1], 'an address') });
    await member(n).start();
  }
  await cluster.withAdmin(async (admin) => {
    const isHealthy = async (): Promise<boolean> =>
      (await admin.listMembers()).every(({ role }) => role === 'voter') &&
      (await admin.clusterStatus()).findings.length === 0;
    await eventually('all members vote and the cluster is healthy', async () => (await isHealthy()) || null, 180_000);
  });
}

/** Splits a shard and moves a replica of the new one. Returns the new shard's id. */
function splitAndMove(key: string): Promise<number> {
  return cluster.withAdmin(async (admin) => {
    const splitKey = Buffer.from(key);
    await changeShard(
      admin,
      'orders',
      (shards) => shards.at(-1),
      (shard) => admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }),
    );
    const isNew = ({ route }: ShardInfo): boolean => splitKey.equals(route?.shard?.startKey ?? Buffer.alloc(0));
    return changeShard(
      admin,
      'orders',
      (shards) => shards.find(isNew),
      async (shard) => {
        const held = storesOf(shard);
        const toStoreId = must(
          [1, 2, 3, 4].find((id) => !held.includes(id)),
          'a store without a replica',
        );
        await admin.moveReplica({ shardId: shardId(shard), fromStoreId: held[0] ?? 0, toStoreId, wait: true });
        return storesOf(await admin.getShard(shardId(shard))).includes(toStoreId) ? shardId(shard) : null;
      },
    );
  });
}

async function withMeta<T>(use: (meta: MetaClient) => Promise<T>): Promise<T> {
  const meta = await MetaClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  return use(meta).finally(() => meta.close());
}

const readFlag = (): Promise<string | undefined> =>
  withMeta(async (meta) => (await meta.get('flag'))?.value.toString());

async function checkAccess(client: SkerryClient): Promise<void> {
  const unknown = SkerryClient.connect({ ...asUser, token: 'skerry_unknown' });
  await assertRejects(t, unknown, { code: 'UNAUTHENTICATED' }, 'an unknown token is rejected');
  await assertRejects(t, client.set('private', 'x'), { code: 'PERMISSION_DENIED' }, 'a grant keeps its prefix');
}

t.test('placement is recovered under load after the loss of two members, and then of all three', async (t) => {
  await cluster.createKeyspace('orders', { splitKeys: ['order/2'] });
  await cluster.createKeyspace('hashed', { shards: 2, replicas: 1 });
  await skerry('role', 'set', 'clerk', 'admin:orders:order/');
  const { token, policy, clusterId } = await cluster.withAdmin(async (admin) => {
    await admin.setUser('admin', ['admin']);
    await admin.setUser('app', ['clerk']);
    const created = await admin.createToken('app');
    await admin.changeAccess({ $case: 'require', value: true });
    return { ...created, policy: await admin.getKeyspacePolicy('hashed'), clusterId: admin.clusterId };
  });
  await withMeta((meta) => meta.set('flag', 'on'));
  const client = await SkerryClient.connect({ ...asUser, token, timeoutMs: 120_000, connectTimeoutMs: 60_000 });
  t.teardown(() => client.close());
  const acknowledged: string[] = [];
  const stop = new AbortController();
  const writers = [0, 1, 2, 3, 4, 5, 6, 7].map(async (writer) => {
    for (let n = 0; !stop.signal.aborted; n++) {
      await client.set(`order/${writer}/${n}`, `${n}`);
      acknowledged.push(`order/${writer}/${n}`);
      await new Promise((resolve) => setTimeout(resolve, 1_000));
    }
  });
  t.teardown(() => stop.abort());
  const writesContinue = (): Promise<true> => {
    const before = acknowledged.length;
    return eventually('more writes are acknowledged', () => acknowledged.length > before + 8 || null);
  };
  await writesContinue();
  const plan = ['recover', 'placement', 'plan', '--config', configFile(3)];
  t.match((await run(...plan)).stderr, /a placement member is running .* stop it first/);

  // Two members are lost. One of them later returns with its disk.
  for (const server of cluster.placements.slice(0, 2)) await server.kill();
  await writesContinue();
  await cluster.placements[2]?.stop();
  const first = await documented('recover placement plan --config placement.yaml', { 'placement.yaml': configFile(3) });
  t.match(first, /source +this member/);
  await applyPlan(first);
  await t.rejects(member(1).start(), /placement was recovered without the member/, 'an old member is fenced off');
  await member(3).start();
  await addMembers([1, 2], member(3).address);
  t.equal(await readFlag(), 'on', "the survivor's metadata is kept");
  await checkAccess(client);
  const firstId = await splitAndMove('order/4');
  const backups = join(dataDir, 'backups');
  await skerry('backup', 'create', '--to', backups, '--keyspace', 'hashed');

  // All three are lost. One of them restarts on an empty disk and starts another cluster.
  for (const server of members) await server.kill();
  for (const n of [1, 2, 3]) await rm(directory(n), { recursive: true });
  const alone = { member_id: 1, members: { 1: addresses[0] }, join: undefined };
  await writeFile(configFile(1), JSON.stringify({ ...JSON.parse(await readFile(configFile(1), 'utf8')), ...alone }));
  await member(1).start();
  await eventually('the new cluster reports the stores of the old one', async () => {
    const { code, stdout } = await run('cluster', 'health');
    return (code === 1 && stdout.includes(`stores of cluster ${clusterId}`)) || null;
  });
  await writesContinue();
  await assertRejects(
    t,
    client.set('private', 'x'),
    { code: 'PERMISSION_DENIED' },
    'the stores still enforce the rules',
  );
  await member(1).stop();
  const values = { 'placement.yaml': configFile(1), 'HOST:PORT': seed, LOCATION: backups };
  const second = await documented('recover placement plan --config placement.yaml --stores HOST:PORT', values);
  t.match(second, /access +required; 2 users, 1 role, 1 token/);
  t.match(second, /the metadata table cannot be recovered/);
  await applyPlan(second);
  await member(1).start();
  await addMembers([2, 3], member(1).address);
  await documented('backup restore --from LOCATION --metadata --no-entries', values);
  t.equal(await readFlag(), 'on');
  await checkAccess(client);
  t.ok((await splitAndMove('order/6')) > firstId, 'ids keep growing');
  await cluster.withAdmin(async (admin) => {
    t.equal(admin.clusterId, clusterId);
    t.strictSame(await admin.getKeyspacePolicy('hashed'), policy);
  });

  await writesContinue();
  stop.abort();
  await Promise.all(writers);
  const reader = await SkerryClient.connect({ ...asUser, token, timeoutMs: 60_000, connectTimeoutMs: 60_000 });
  t.teardown(() => reader.close());
  const found = await Promise.all(acknowledged.map(async (key) => (await reader.get(key))?.toString()));
  const lost = acknowledged.filter((key, at) => found[at] !== key.split('/')[2]);
  t.strictSame(lost, [], `none of ${acknowledged.length} acknowledged writes is lost`);
  t.ok(
    cluster.stores.every((store) => store.running),
    'no store has exited',
  );
});

t.test('the stores serve a recovery only to a placement certificate', async (t) => {
  const runtime = nodeRuntime();
  for (const name of ['user-admin', 'store']) {
    const files = new TlsFiles({ ca, ...certificatePaths(certificates, name) }, runtime, () => undefined);
    const channel = dialGrpc(runtime, new TlsDialler(files, 'any'))(seed);
    t.teardown(() => channel.close());
    const limits = { timeoutMs: 60_000 };
    const replies = await Promise.all([
      channel.unary(PlacementRecoveryService.describeStore, { withCatalog: true }, limits),
      channel.unary(PlacementRecoveryService.listReplicas, { clusterId: 0, afterShardId: 0 }, limits),
      channel.unary(PlacementRecoveryService.fence, { clusterId: 0, memberList: undefined }, limits),
    ]);
    for (const { error } of replies) t.equal(error?.detail?.$case, 'permissionDenied', name);
  }
});

t.test('salvage reads the recovered state of a member, not the one that the recovery replaced', async (t) => {
  await Promise.all([...members, ...cluster.stores].map((server) => server.kill()));
  const stores = cluster.stores.map(({ name }) => join(dataDir, name));
  const output = await skerry('store', 'salvage', directory(1), ...stores, '--to', join(dataDir, 'salvaged'));
  t.match(output, /orders/);
  t.notMatch(output, /keyspace-\d/);
});
