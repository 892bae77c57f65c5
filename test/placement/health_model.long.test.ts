import t, { type Test } from 'tap';
import { buildPage } from '../../placement/dashboard/pages.js';
import type { PageContext } from '../../placement/dashboard/page_query.js';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { hasErrorCode } from '../../src/client/errors.js';
import type { Overview, StoreList } from '../../src/model/dashboard_responses.js';
import { ReplicaRole, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { listSeeds } from '../support/seeds.js';
import { startWholeCluster } from './support/whole_cluster.js';

/* Compares the reports with the processes that run, while stores fail, return and are drained. Times are virtual. */

const [longMs, settleMs] = [1_800_000, 40_000];

async function check(t: Test, prng: Prng): Promise<void> {
  const shape = { stores: prng.int(3, 5), placements: 1 };
  const { cluster, clock, admin } = await startWholeCluster(t, shape, { splitKeys: ['h', 'p'] });
  await admin((client) => client.setSettings({ store_down_ms: longMs }));
  const running = new Set(cluster.stores.map(({ storeId }) => storeId));
  let wanted = 3;
  const listVoters = ({ replicas }: Shard): number[] =>
    replicas.filter(({ role }) => role !== ReplicaRole.LEARNER).map(({ storeId }) => storeId);
  const countLive = (shard: Shard, without = 0): number =>
    listVoters(shard).filter((id) => running.has(id) && id !== without).length;
  const hasQuorum = (shard: Shard, without = 0): boolean => 2 * countLive(shard, without) > listVoters(shard).length;
  const countDeadVoters = (): number =>
    cluster
      .shards()
      .flatMap(listVoters)
      .filter((id) => !running.has(id)).length;

  for (let step = 0; step < 10; step++) {
    const machine = must(cluster.stores[prng.int(0, shape.stores - 1)], 'a store');
    const { storeId } = machine;
    const action = ['toggle', 'toggle', 'drain', 'cancel', 'policy'][prng.int(0, 4)];
    if (action === 'toggle' && running.delete(storeId)) machine.kill();
    else if (action === 'toggle') {
      running.add(storeId);
      machine.boot();
    } else if (action === 'policy') {
      const voters = (wanted = prng.chance(0.5) ? 3 : 5);
      await admin((client) => client.setKeyspacePolicy('sim', { voters }));
    } else if (running.has(storeId)) {
      await admin((client) => client.drainStore(storeId, { cancel: action === 'cancel' })).catch((error: unknown) => {
        if (!hasErrorCode(error, 'FAILED_PRECONDITION')) throw error;
      });
    }
    await clock.advance(settleMs);

    const title = `step ${step}: ${action} ${storeId}, running ${[...running].join()}`;
    const shards = cluster.shards();
    const withoutLeader = shards.filter((shard) => !hasQuorum(shard)).length;
    const underReplicated = shards.filter((shard) => countLive(shard) < wanted).length;
    const status = await admin((client) => client.clusterStatus());
    t.strictSame([status.shardsWithoutLeader, status.shardsUnderReplicated], [withoutLeader, underReplicated], title);
    const leaders = status.stores.map(({ storeId, leaderCount }) => [storeId, leaderCount] as const);
    t.equal(
      leaders.reduce((sum, [, count]) => sum + count, 0),
      shards.length - withoutLeader,
      title,
    );
    t.strictSame(
      leaders.filter(([id, count]) => count > 0 && !running.has(id)),
      [],
      title,
    );

    const member = must(cluster.placementLeader(), 'a leader');
    const context = {
      member,
      work: must(member.leading, 'its work'),
      caller: { admission: { error: null, permissions: null }, author: { user: '' } } as PageContext['caller'],
    };
    const build = (page: string): Promise<unknown> => clock.resolve(member.paced.run(buildPage(context, page, {})));
    const { problems } = (await build('overview')) as Overview;
    t.strictSame(
      problems.map(({ text }) => text),
      status.findings.slice(0, problems.length),
      title,
    );
    const { stores } = (await build('stores')) as StoreList;
    t.strictSame(
      new Map(stores.map(({ storeId, leaders }) => [storeId, leaders] as const).sort()),
      new Map(leaders),
      title,
    );
    for (const shard of shards) {
      const why = await admin((client) => client.whyShard(shard.shardId));
      t.equal(
        why.some(({ detail }) => detail.includes('lost its majority')),
        !hasQuorum(shard),
        title,
      );
    }
    for (const id of running) {
      const { safe } = await admin((client) => client.checkStop([id]));
      const affected = shards.filter((shard) => listVoters(shard).includes(id));
      if (safe)
        t.ok(
          affected.every((shard) => hasQuorum(shard, id)),
          `${title}: store ${id} can be stopped`,
        );
    }

    const isPromised = status.findings.some((finding) => /the repair.* starts in/.test(finding));
    const before = countDeadVoters();
    if (before === 0 || prng.chance(0.5)) continue;
    await admin((client) => client.setSettings({ store_down_ms: 30_000 }));
    await clock.advance(settleMs);
    t.equal(countDeadVoters() < before, isPromised, `${title}: ${status.findings.join('; ')}`);
    await admin((client) => client.setSettings({ store_down_ms: longMs }));
    // A drained store that is down has left the cluster.
    if ([...member.state.stores.all()].some(({ state }) => state === 'tombstone')) return;
  }
}

for (const seed of listSeeds(4)) {
  await t.test(`the reports agree with the cluster, seed ${seed}`, (t) => check(t, new Prng(seed)));
}
