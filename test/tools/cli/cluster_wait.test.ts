import t from 'tap';
import {
  toBalanceStatus,
  toClusterStatus,
  toMemberInfo,
  toShardInfo,
  toStoreInfo,
} from '../../../src/client/admin/results.js';
import { findReplicationProblem, watchBalance } from '../../../src/tools/cli/commands/cluster_wait.js';
import { GetBalanceResponse, GetClusterStatusResponse, ShardStatus } from '../../../src/gen/skerry/v1/admin.js';
import { MemberStatus } from '../../../src/gen/skerry/v1/members.js';
import { Store, StoreState } from '../../../src/gen/skerry/v1/meta.js';

function find(
  status: Partial<GetClusterStatusResponse>,
  member: Partial<MemberStatus> = {},
  pending = false,
): Promise<string | null> {
  const shard = toShardInfo(
    ShardStatus.create({ route: { shard: {} }, progress: [{ replicaId: 1, down: false, pending }] }),
  );
  return findReplicationProblem({
    listMembers: async () => [toMemberInfo(MemberStatus.create({ memberId: 2, reachable: true, ...member }))],
    clusterStatus: async () => toClusterStatus(GetClusterStatusResponse.create(status)),
    listShards: () =>
      Object.assign(Promise.resolve([shard]), {
        async *[Symbol.asyncIterator]() {
          yield shard;
        },
      }),
  });
}

t.test('cluster wait waits for replication, but not for other problems', async (t) => {
  t.equal(await find({ findings: ['the last backup failed'] }, { lag: 1 }), null);
  t.equal(await find({}, { reachable: false }), 'placement member 2 does not respond');
  t.equal(await find({}, { lag: 10_000 }), 'placement member 2 is catching up');
  t.match(await find({ storesUnheard: true }), /not all stores have reported/);
  t.equal(await find({ shardsWithoutLeader: 1 }), '1 shard has no leader');
  t.match(await find({ shardsUnderReplicated: 2 }), /^2 shards have fewer healthy voters/);
  t.equal(await find({}, {}, true), '1 shard has a replica that is catching up');
});

t.test('cluster wait --balanced waits for the stores, notices progress and names obstacles', async (t) => {
  const states: StoreState[] = [StoreState.UP, StoreState.DISCONNECTED];
  let status = GetBalanceResponse.create({ balanced: true });
  const poll = watchBalance(
    {
      listStores: async () => states.map((state) => toStoreInfo(Store.create({ state }))),
      getBalance: async () => toBalanceStatus(status),
    },
    2,
  );
  t.strictSame(await poll(), { problem: 'only 1 of 2 stores are up', see: 'skerry store list' });
  states[1] = StoreState.UP;
  t.equal(await poll(), null);
  status = GetBalanceResponse.create({ replicas: 2, leaders: 1 });
  t.strictSame([(await poll())?.hasAdvanced, (await poll())?.hasAdvanced], [true, false]);
  status = GetBalanceResponse.create({ replicas: 1, obstacles: [{ wants: 'move it', detail: 'it is paused' }] });
  const blocked = await poll();
  t.equal(blocked?.problem, 'about 1 replica is left to move; cannot move it: it is paused');
  t.equal(blocked?.hasAdvanced, false);
  const waitFor = async (operatorId: number): Promise<boolean | undefined> => {
    const detail = `operator ${operatorId} is running on it`;
    status = GetBalanceResponse.create({ obstacles: [{ wants: 'balance it', heldBy: 'operatorRunning', detail }] });
    return (await poll())?.hasAdvanced;
  };
  t.strictSame([await waitFor(1), await waitFor(1), await waitFor(2)], [true, false, true], 'a long drain advances');
});
