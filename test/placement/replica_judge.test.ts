import t from 'tap';
import { ReplicaJudge } from '../../placement/leader/replica_judge.js';
import { finish } from '../../placement/paced_work.js';
import { must } from '../../src/base/assert.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { RemnantQuery } from '../../src/gen/skerry/v1/placement.js';
import { type FixedView, fixedView, type ShardSpec, type StoreSpec } from './support/fixed_view.js';

const replicas = { 1: 'v', 2: 'v', 3: 'v' };

/** Shards 1 to 3 are in keyspace 1, and shard 4 is in keyspace 2. Only shard 2 is led by store 2. */
function makeView(second: Partial<ShardSpec> = {}, secondStore: StoreSpec = {}): FixedView {
  const shards = [{ replicas }, { replicas, leader: 2, ...second }, { replicas }, { replicas, keyspace: 2 }];
  return fixedView({ stores: [{}, secondStore, {}], shards });
}

/** The verdicts on a member of shard 2, a former one, and unknown shards of keyspaces 1, 2 and none. */
function judgeAll({ view }: FixedView, outdatedShardId = 0): string[] {
  const queries = [
    { shardId: 2, replicaId: 201, keyspaceId: 1 },
    { shardId: 2, replicaId: 209, keyspaceId: 1 },
    { shardId: 7, replicaId: 701, keyspaceId: 1 },
    { shardId: 8, replicaId: 801, keyspaceId: 2 },
    { shardId: 9, replicaId: 901, keyspaceId: 0 },
  ].map((query) => ({ ...query, epoch: undefined }));
  const verdicts = new Map<number, string>();
  const judge = new ReplicaJudge({
    view,
    isOutdated: (shardId) => shardId === outdatedShardId,
    send: (_storeId, { members, removed }) => {
      for (const { replicaId } of members) verdicts.set(replicaId, 'member');
      for (const { replicaId } of removed) verdicts.set(replicaId, 'removed');
    },
  });
  judge.judge(1, queries);
  finish(judge.judgeUnknown());
  return queries.map(({ replicaId }) => verdicts.get(replicaId) ?? 'none');
}

t.test('a replica counts as removed only if no unreported change can have created it', async (t) => {
  t.strictSame(judgeAll(makeView()), ['member', 'removed', 'removed', 'removed', 'removed']);
  const uncertain = ['member', 'none', 'none', 'removed', 'none'];
  t.strictSame(judgeAll(makeView({ leader: 0 })), uncertain, 'a shard has no leader');
  t.strictSame(judgeAll(makeView({}, { state: 'silent' })), uncertain, 'its leader does not report');
  t.strictSame(judgeAll(makeView(), 2), uncertain, 'its new descriptor is not in the state yet');
  for (const missingId of [1, 3]) {
    const fixed = makeView();
    fixed.state.shards.drop(must(fixed.state.shards.get(missingId), 'a shard'));
    t.strictSame(judgeAll(fixed), ['member', 'removed', 'none', 'removed', 'none'], 'half of a split is unreported');
  }
});

t.test('no tombstone can go while a split has left a gap, whatever its shard and keyspace', async (t) => {
  for (const keyspaceId of [1, 2]) {
    const fixed = makeView();
    fixed.state.gaps.put({ keyspaceId, gaps: [{ start: '', end: '10', version: 2 }] });
    t.strictSame(judgeAll(fixed), ['member', 'none', 'none', 'none', 'none']);
    fixed.state.gaps.delete(keyspaceId);
    t.strictSame(judgeAll(fixed), ['member', 'removed', 'removed', 'removed', 'removed']);
  }
});

t.test(
  'the members of an unknown shard are confirmed only if its keys have the version before its split',
  async (t) => {
    for (const holder of ['parent', 'gap', 'unconfirmed', 'nothing', 'dropped'] as const) {
      const { view, state } = makeView();
      const parent = { ...state.shards.find(2), epoch: { confVer: 1, version: 5 } };
      state.shards.drop(state.shards.find(2));
      if (holder === 'gap') state.gaps.raiseVersions(state.shards, parent);
      else if (holder === 'unconfirmed') state.shards.put({ ...parent, isUnconfirmed: true });
      else if (holder !== 'nothing') state.shards.put(parent);
      if (holder === 'dropped') state.keyspaces.put({ ...state.keyspaces.find(1), isDropped: true });
      const confirmed: string[] = [];
      for (const shardId of [1, 9]) {
        for (let version = 1; version <= 7; version++) {
          const judge = new ReplicaJudge({
            view,
            isOutdated: () => false,
            send: (storeId, { members }) =>
              confirmed.push(...members.map((one) => `${one.shardId} v${version}: ${one.replicaId}@${storeId}`)),
          });
          const replicas = [1, 3].map((storeId) => ({ storeId, replicaId: 900 + storeId, role: ReplicaRole.VOTER }));
          judge.confirmUnreported([{ ...parent, shardId, replicas, epoch: { confVer: 1, version } }]);
        }
      }
      t.strictSame(confirmed, holder === 'parent' || holder === 'gap' ? ['9 v6: 901@1', '9 v6: 903@3'] : [], holder);
    }
  },
);

t.test('a remnant may go only if each of its keys has a leader that has reported since', async (t) => {
  const mayDrop = ({ view }: FixedView, change: Partial<RemnantQuery> = {}): boolean => {
    const judge = new ReplicaJudge({ view, isOutdated: () => false, send: () => undefined });
    return judge.judgeRemnants([RemnantQuery.create({ keyspaceId: 1, ageMs: 60_000, ...change })]).length > 0;
  };
  t.ok(mayDrop(makeView()));
  t.notOk(mayDrop(makeView(), { ageMs: 0 }));
  t.notOk(mayDrop(makeView({}, { state: 'silent' })));
  const leaderless = makeView({ leader: 0 });
  t.notOk(mayDrop(leaderless));
  t.ok(mayDrop(leaderless, { endKey: leaderless.state.shards.find(2).startKey }), 'other keys do not matter');
  t.ok(mayDrop(leaderless, { keyspaceId: 2 }), 'its keyspace was dropped');
});
