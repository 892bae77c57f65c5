import t from 'tap';
import { findReplicationProblem } from '../../../src/tools/cli/commands/cluster_wait.js';
import { GetClusterStatusResponse, ShardStatus } from '../../../src/gen/skerry/v1/admin.js';
import { MemberStatus } from '../../../src/gen/skerry/v1/members.js';

function find(
  status: Partial<GetClusterStatusResponse>,
  member: Partial<MemberStatus> = {},
  pending = false,
): Promise<string | null> {
  return findReplicationProblem({
    listMembers: async () => [MemberStatus.create({ memberId: 2, reachable: true, ...member })],
    clusterStatus: async () => GetClusterStatusResponse.create(status),
    async *listShards() {
      yield ShardStatus.create({ progress: [{ replicaId: 1, down: false, pending }] });
    },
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
