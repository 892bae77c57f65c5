import { setImmediate } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { EventLog } from '../../placement/monitor/event_log.js';
import { eventPagesMax } from '../../placement/limits.js';
import type { PlacementCommand } from '../../placement/state/commands.js';
import { MetadataTable } from '../../placement/state/tables/metadata_table.js';
import { must } from '../../src/base/assert.js';
import { AdminClient, MetaClient } from '../../src/client/index.js';
import { AdminService } from '../../src/gen/skerry/v1/admin.js';
import { startCluster } from '../../src/testing/index.js';
import { shardId as idOf, shardsOf, storesOf } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { ScriptedCluster, withoutBalance } from './support/scripted_cluster.js';

async function setUp(t: Test, stores: number) {
  const cluster = await startCluster({ stores, seed: 1 });
  t.teardown(() => cluster.stop());
  const admin = await AdminClient.connect(cluster.connection);
  t.teardown(() => admin.close());
  await (await cluster.connect()).set('a', 1);
  const shard = must((await shardsOf(admin, ''))[0], 'a shard');
  const valueOf = async (name: string) => (await admin.getSettings()).find((one) => one.name === name)?.value;
  return { cluster, admin, shardId: idOf(shard), held: storesOf(shard), valueOf };
}

t.test('settings are validated together, and concurrent changes are all applied', async (t) => {
  const { cluster, admin, valueOf } = await setUp(t, 1);
  const rejects = (changes: Record<string, string | number>, message: RegExp) =>
    assertRejects(t, admin.setSettings({ 'limits.moves_per_store': 3, ...changes }), {
      code: 'INVALID_ARGUMENT',
      message,
    });
  await rejects({ 'pause.balance': 'true' }, /no setting pause\.balance/);
  await rejects({ 'pause.splits': 30 }, /duration such as 30m/);
  await rejects({ store_down_ms: 5 }, /below store_disconnect_ms/);
  await rejects({ 'shards.split_bytes': '1h' }, /shards\.split_bytes: must be a number of bytes, or a size/);
  await rejects({ 'limits.moves_in_cluster': '1k' }, /must be a number without a unit/);
  await rejects({ 'shards.split_bytes': 1_000 }, /shards\.merge_bytes: must be at most/);
  await rejects({ snapshot_bytes_per_second: 10 }, /at least 65536/);
  t.equal(await valueOf('limits.moves_per_store'), '12');
  await admin.setSettings({ store_down_ms: '10m', 'shards.split_bytes': '512MiB' });
  t.strictSame(await Promise.all(['store_down_ms', 'shards.split_bytes'].map(valueOf)), ['600000', '536870912']);
  const names = ['limits.moves_per_store', 'limits.moves_in_cluster', 'limits.repairs_per_store'];
  await Promise.all(names.map((name) => admin.setSettings({ [name]: 3 })));
  t.strictSame(await Promise.all(names.map(valueOf)), ['3', '3', '3']);
  await admin.setSettings({ 'limits.moves_per_store': null });
  t.equal(await valueOf('limits.moves_per_store'), '12');

  const meta = await MetaClient.connect(cluster.connection);
  t.teardown(() => meta.close());
  const listed = [];
  for await (const { key } of meta.list()) listed.push(key);
  t.strictSame(listed, [], 'the records are not part of the metadata of users');
  await assertRejects(t, meta.set('skerry/placement-records/settings', '{}'), { details: { reason: 'KEY_RESERVED' } });
});

t.test('a pause holds back splits until it ends, and health mentions it', async (t) => {
  const { cluster, admin, shardId, valueOf } = await setUp(t, 1);
  const kv = await cluster.connect();
  await admin.setSettings({ 'pause.splits': '2m', 'shards.split_keys': 20, 'shards.merge_keys': 0 });
  await Promise.all(Array.from({ length: 30 }, (_, i) => kv.set(`key ${i}`, i)));
  await cluster.advance(100_000);
  assertMatch(
    t,
    (await admin.whyShard(shardId)).find(({ by }) => by === 'split'),
    { heldBy: 'paused' },
  );
  const isPause = ({ problem }: { problem: string }) => problem.includes('paused splits until');
  t.equal((await admin.clusterStatus()).warnings.filter(isPause).length, 1);
  t.equal((await shardsOf(admin, '')).length, 1);
  await cluster.advance(30_000);
  t.equal(await valueOf('pause.splits'), 'false');
  t.ok((await shardsOf(admin, '')).length > 1, 'the shard is split at the new threshold');
});

t.test('store_down_ms decides when a dead store is repaired, and the events tell the story', async (t) => {
  const { cluster, admin, shardId, held } = await setUp(t, 4);
  const [dead = 0] = held;
  await admin.setSettings({ store_down_ms: 20_000, 'pause.balancing': true });
  await cluster.stores[dead - 1]?.kill();
  await cluster.advance(2_000);
  t.match((await admin.clusterStatus()).findings[0], new RegExp(`^store ${dead} `), 'the broken connection is noticed');
  // A long step would suspend the servers.
  for (let second = 0; second < 15; second++) await cluster.advance(1_000);
  t.ok(storesOf(await admin.getShard(shardId)).includes(dead), 'the configured 8 s no longer apply');
  for (let second = 0; second < 10; second++) await cluster.advance(1_000);
  t.notOk(storesOf(await admin.getShard(shardId)).includes(dead));
  assertMatch(t, (await admin.listEvents({ storeId: dead })).events, [
    { kind: 'store', text: /has joined/ },
    { kind: 'store', text: /is disconnected/ },
    { kind: 'store', text: /is down/ },
    { kind: 'shard', shardId, text: new RegExp(`from store ${dead} to store \\d \\(.+\\)$`) },
  ]);
  const { events, more } = await admin.listEvents({ kind: 'settings', limit: 1 });
  assertMatch(t, { events, more }, { events: [{ text: 'store_down_ms was changed from 8000 to 20000' }], more: true });
  await assertRejects(t, admin.listEvents({ kind: 'stores' }), { code: 'INVALID_ARGUMENT' });
});

t.test('a released shard may be balanced again', async (t) => {
  const { admin, shardId, held } = await setUp(t, 4);
  const toStoreId = must(
    [1, 2, 3, 4].find((storeId) => !held.includes(storeId)),
    'a spare store',
  );
  await admin.moveReplica({ shardId, fromStoreId: held[0] ?? 0, toStoreId, wait: true });
  const heldBy = async () => (await admin.whyShard(shardId)).find(({ by }) => by === 'balance-replicas')?.heldBy;
  t.equal(await heldBy(), 'resting');
  await admin.releaseShard({ shardId, wait: true });
  t.not(await heldBy(), 'resting');
});

t.test('settings, events and the load history survive a change of the placement leader', async (t) => {
  const cluster = await ScriptedCluster.start(3, withoutBalance, 3);
  const { group } = cluster;
  await cluster.call(AdminService.setSettings, { values: { 'pause.merges': 'true' } });
  const samples = () => group.memberOf(group.leader).leading?.monitor.history.cluster.samples(15) ?? [];
  await group.clock.advance(70_000);
  const [first] = samples();
  group.leader.kill();
  await group.untilLed();
  t.strictSame(samples()[0], first);
  const { settings } = await cluster.call(AdminService.getSettings, {});
  t.equal(settings.find(({ name }) => name === 'pause.merges')?.value, 'true');
  const list = async (kind: string) => (await cluster.call(AdminService.listEvents, { kind })).events;
  assertMatch(t, await list('settings'), [{ text: 'pause.merges was changed from false to true' }]);
  t.equal((await list('placement')).filter(({ text }) => text.endsWith(' leads')).length, 2);
});

t.test('the event log keeps its newest pages, and a new leader continues it', async (t) => {
  const metadata = new MetadataTable();
  const propose = (command: PlacementCommand): Promise<void> => {
    if (command.kind === 'setMetadata') metadata.set({ ...command, version: 1 });
    return Promise.resolve();
  };
  let added = 0;
  for (let leader = 0; leader < 30; leader++) {
    const log = new EventLog(metadata, () => 0, { propose, failed: (error) => t.error(error) });
    for (let n = 0; n < 500; n++) log.add('store', `event ${added++}`);
    log.flush();
    await setImmediate();
  }
  t.equal(metadata.size, eventPagesMax);
  const { events } = new EventLog(metadata, () => 0, { propose, failed: () => undefined }).list({});
  t.ok(events.length > 5_000 && events.length < added);
  t.ok(events.every(({ text }, at) => text === `event ${added - events.length + at}`));
});
