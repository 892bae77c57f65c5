import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminService, OperatorState } from '../../src/gen/skerry/v1/admin.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { ShardReport } from '../../src/gen/skerry/v1/placement.js';
import type { LeaderWorkSettings } from '../../placement/leader/leader_work.js';
import { moveLimitsDefault, shardSizesDefault } from '../../placement/planning/planning_settings.js';
import { ScriptedCluster } from './support/scripted_cluster.js';

const sizes = { ...shardSizesDefault, perStore: 0 };
const withoutCooldown: Partial<LeaderWorkSettings> = { sizes: { ...sizes, restMs: 0 } };

function mergesInCluster(count: number): Partial<LeaderWorkSettings> {
  return { limits: { ...moveLimitsDefault, mergesInCluster: count } };
}

/** Three stores and a keyspace of two shards. */
async function twoShards(settings: Partial<LeaderWorkSettings>): Promise<ScriptedCluster> {
  const cluster = await ScriptedCluster.start(3, settings);
  const range = { partitioning: Partitioning.RANGE, shards: 0, splitKeys: [Buffer.from('m')] };
  await cluster.createKeyspace('orders', range);
  return cluster;
}

async function shardsOf(cluster: ScriptedCluster): Promise<Shard[]> {
  return (await cluster.shards('orders')).flatMap(({ route }) => route?.shard ?? []);
}

/** Splits at each key. Retries if the shard is merged away between the lookup and the request. */
async function splitAt(cluster: ScriptedCluster, ...keys: string[]): Promise<void> {
  for (const key of keys) {
    const splitKey = Buffer.from(key);
    await cluster.until(`a split at ${key}`, async () => {
      const shard = (await shardsOf(cluster)).findLast((s) => Buffer.compare(s.startKey, splitKey) < 0);
      const request = { shardId: shard?.shardId ?? 0, splitKey, wait: true };
      return (await cluster.call(AdminService.splitShard, request)).error === undefined;
    });
  }
}

t.test('manually split shards that stay small are merged again, down to the initial number of shards', async (t) => {
  const cluster = await twoShards({ ...withoutCooldown, ...mergesInCluster(1) });
  await splitAt(cluster, 'd', 'f', 'p', 's');
  await cluster.until('two shards are left', async () => (await shardsOf(cluster)).length === 2);
  const shards = await shardsOf(cluster);
  t.strictSame(shards[0]?.endKey, shards[1]?.startKey, 'they have all keys');
  t.equal(shards[0]?.startKey.length, 0);
  t.equal(shards[1]?.endKey.length, 0);
  const { operators } = await cluster.call(AdminService.listOperators, { history: true });
  const merges = operators.filter((o) => o.kind === 'merge-shards');
  t.equal(merges.filter((o) => o.state === OperatorState.SUCCESS).length, 4);
});

t.test('a late report of a merged shard does not count as a leader or as data of its store', async (t) => {
  const cluster = await twoShards({});
  const [target, source] = await shardsOf(cluster);
  const { shardId, replicas } = must(source, 'the second shard');
  await cluster.call(AdminService.mergeShards, { shardId, targetShardId: target?.shardId ?? 0, wait: true });
  const { storeId, replicaId } = must(replicas[0], 'a replica');
  const report = ShardReport.create({ shard: source, leaderReplicaId: replicaId, term: 9, approximateBytes: 1_000 });
  cluster.store(storeId).send({ shards: [{ ...report, sizeKnown: true }] });
  await cluster.group.clock.advance(1_000);
  const { view } = must(cluster.group.memberOf(cluster.group.leader).leading, 'the leader');
  t.strictSame([view.status(shardId), view.leaders.size], [undefined, 1]);
});

/**
 * Waits until the merge decision for the keyspace's first shard matches the pattern. Right after a split, an
 * operator may still be running, or a neighbour may not have reported yet.
 */
async function untilExplained(cluster: ScriptedCluster, pattern: RegExp): Promise<void> {
  await cluster.until(`shard why reports ${pattern.source}`, async () => {
    const [first] = await shardsOf(cluster);
    const request = { shardId: first?.shardId ?? 0 };
    const { decisions } = await cluster.call(AdminService.whyShard, request);
    const merge = decisions.find((d) => d.by === 'merge');
    return pattern.test(`${merge?.wants} (${merge?.heldBy}): ${merge?.detail}`);
  });
}

t.test('shard why reports what blocks a merge, and a deferred merge is not a health issue', async (t) => {
  const cluster = await twoShards({ ...withoutCooldown, ...mergesInCluster(0) });
  await splitAt(cluster, 'd');
  await untilExplained(
    cluster,
    /^merge-shards: merge into shard \d+; less than .* \(limit\): limits.merges_in_cluster \(0\) is reached$/,
  );
  t.equal((await shardsOf(cluster)).length, 3);
  const status = await cluster.call(AdminService.getClusterStatus, {});
  t.notMatch(JSON.stringify(status), /merge/);

  const resting = await twoShards({ sizes });
  await splitAt(resting, 'd');
  await untilExplained(resting, /\(resting\): it was changed recently and is in cooldown for another \d+ s$/);
});
