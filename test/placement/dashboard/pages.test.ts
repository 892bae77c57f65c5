import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { machineLabelKey } from '../../../src/model/store_labels.js';
import type { PageResponses, Page } from '../../../src/model/dashboard_responses.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import { DashboardService } from '../../../src/gen/skerry/v1/dashboard.js';
import { rowsShownMax } from '../../../placement/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { ScriptedCluster } from '../support/scripted_cluster.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { encodeRanges } from '../../../src/client/keyspace_policy.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';

async function look<P extends Page>(
  cluster: ScriptedCluster,
  page: P,
  about: Record<string, string> = {},
  machine = cluster.group.leader,
): Promise<PageResponses[P]> {
  const { json, error } = await cluster.call(DashboardService.look, { page, about }, machine);
  t.equal(error, undefined);
  return JSON.parse(json) as PageResponses[P];
}

t.test('a long store list shows stores with problems first, and counts the omitted ones', async (t) => {
  const cluster = await ScriptedCluster.start(rowsShownMax + 5);
  const silent = cluster.stores.slice(-12);
  for (const store of silent) store.disconnect();
  await cluster.until('placement misses them', async () => (await look(cluster, 'overview')).health === 'unsound');
  const { stores, matching } = await look(cluster, 'stores');
  t.equal(matching, rowsShownMax + 5);
  t.equal(stores.length, rowsShownMax);
  t.strictSame(
    stores.filter(({ remarks }) => remarks.length > 0),
    stores.slice(0, silent.length),
  );
  const last = must(silent.at(-1), 'a store').storeId;
  const found = await look(cluster, 'stores', { find: `store-${last}:1` });
  t.strictSame(
    found.stores.map(({ storeId }) => storeId),
    [last],
  );
  for (const find of ['down', ' Down', 'DISCONNECTED', 'no heartbeat']) {
    t.equal((await look(cluster, 'stores', { find })).matching, silent.length, find);
  }
  const { problems, problemsLeftOut, storesUp } = await look(cluster, 'overview');
  t.equal(problems.length + problemsLeftOut, silent.length);
  t.ok(problemsLeftOut > 0);
  t.equal(storesUp, rowsShownMax - 7);
});

t.test('a store that was down before the placement leader started shows no heartbeat age', async (t) => {
  const cluster = await ScriptedCluster.start(1, {}, 3);
  must(cluster.stores[0], 'a store').disconnect();
  cluster.group.leader.powerCut();
  await cluster.group.untilLed();
  await cluster.until('placement misses it', async () => (await look(cluster, 'overview')).health === 'unsound');
  const { stores } = await look(cluster, 'stores');
  t.strictSame(stores[0]?.remarks, ['no heartbeat since this placement leader started']);
});

t.test('the overview shows the warnings of the cluster status', async (t) => {
  const cluster = await ScriptedCluster.start(0);
  for (const name of ['a', 'b', 'c']) await cluster.addStore(name, [{ key: machineLabelKey, value: 'one' }]);
  await cluster.createKeyspace('orders');
  const { warnings } = await look(cluster, 'overview');
  assertMatch(t, warnings, [{ text: /^stores 1, 2, 3 run on one machine/, cure: 'skerry store list' }]);
});

t.test('lists all shards of a keyspace in key order, with their leaders', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  t.strictSame((await look(cluster, 'shards')).shards, [], 'there is no keyspace yet');
  await cluster.createKeyspace('orders', { shards: rowsShownMax + 5 });
  const first = await look(cluster, 'shards', { keyspace: 'orders' });
  const second = await look(cluster, 'shards', { keyspace: 'orders', from: first.next });
  t.strictSame([first.shards.length, second.shards.length, second.next], [rowsShownMax, 5, '']);
  const all = [...first.shards, ...second.shards];
  t.strictSame([...all.map(({ start }) => start.hex), ''], ['', ...all.map(({ end }) => end.hex)]);
  t.ok(all.every(({ leaderStoreId }) => leaderStoreId > 0));
});

t.test('the shard page rejects an id that is not a number', async (t) => {
  const cluster = await ScriptedCluster.start(1);
  const { error } = await cluster.call(DashboardService.look, { page: 'shard', about: { shard: 'abc' } });
  assertMatch(t, error, { message: /shard is not an id/, detail: { $case: 'invalidArgument' } });
});

t.test('a follower forwards dashboard requests to the leader', async (t) => {
  const cluster = await ScriptedCluster.start(3, {}, 3);
  await cluster.createKeyspace('orders');
  const other = must(cluster.group.others[0], 'another member');
  const { rows } = await look(cluster, 'keys', { keyspace: 'orders' }, other);
  t.equal(rows.length, 4);
  const { hottestShardId } = must(rows[0], 'a shard');
  const { replicas, keyspace } = await look(cluster, 'shard', { shard: String(hottestShardId) }, other);
  t.equal(keyspace, 'orders');
  t.strictSame(replicas.map(({ role }) => role).sort(), ['leader', 'voter', 'voter']);
});

t.test('a drain is not a health issue unless it is blocked', async (t) => {
  const cluster = await ScriptedCluster.start(4);
  // More shards than may move concurrently.
  await cluster.createKeyspace('orders', { shards: 400 });
  const [first, second] = cluster.stores;
  const { storeId } = must(first, 'a store');
  await cluster.call(AdminService.drainStore, { storeId });
  const begun = await look(cluster, 'overview');
  assertMatch(t, begun.drains, [{ storeId, state: 'draining' }]);
  await cluster.until('it is empty', async () => {
    const { health, problems, warnings } = await look(cluster, 'overview');
    if (health !== 'sound') t.fail(problems.map(({ text }) => text).join('\n'));
    return warnings.some(({ text }) => text === `store ${storeId} is drained: stop it, then remove it`);
  });
  must(second, 'another store').disconnect();
  await cluster.until('no store can replace it', async () => {
    const { problems } = await look(cluster, 'overview');
    return problems.some(({ cure }) => cure.startsWith('skerry shard why'));
  });
});

t.test('rejects malformed parameters with their name', async (t) => {
  const cluster = await ScriptedCluster.start(3);
  for (const [page, name, value] of [
    ['overview', 'minutes', '7'],
    ['store', 'store', 'one'],
    ['hot', 'by', 'toString'],
    ['slow', 'shard', '-1'],
    ['constructor', 'page', ''],
  ] as const) {
    const { error } = await cluster.call(DashboardService.look, { page, about: { [name]: value } });
    assertMatch(t, error?.detail, { $case: 'invalidArgument', value: { field: name } });
  }
});

t.test("a keyspace's page shows its ranges, those that cannot be met first", async (t) => {
  const cluster = await ScriptedCluster.start(3);
  const policy = plainRules(3);
  const setRanges = (voters: number) =>
    encodeRanges([
      { prefix: 'a/', voters: 1 },
      { prefix: 'b/', voters },
    ]);
  await cluster.createKeyspace('ks', { partitioning: Partitioning.RANGE, shards: 0, policy, ranges: setRanges(3) });
  await cluster.call(AdminService.setKeyspacePolicy, { keyspace: 'ks', policy, ranges: setRanges(5) });
  const readRows = async () => (await look(cluster, 'keyspace', { keyspace: 'ks' })).policy;
  await cluster.until('the range is blocked', async () => (await readRows())[0]?.state === 'blocked');
  assertMatch(t, await readRows(), [
    { keys: 'prefix b/', rules: '5 voters', detail: /needs 5 hosts for its replicas, but the cluster has 3/ },
    { keys: 'prefix a/', rules: '1 voter', state: 'met' },
    { keys: 'all other keys', rules: '3 voters', state: 'met' },
  ]);
});
