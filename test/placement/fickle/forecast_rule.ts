import type { FickleCluster } from './fickle_cluster.js';

/** Longer than the simulated `store_down_ms`, and than a returning store needs to catch up. */
const newsMs = 12_000;
/** A drain that is still running after this time waits for something. */
const drainMaxMs = 150_000;

/** The forecast of a drain agrees with its outcome, if nothing else changes. Operators may be running. */
export async function drainAndCompare(cluster: FickleCluster, storeIds: readonly number[]): Promise<void> {
  const { admin, clock } = cluster;
  // A stopped store that placement has yet to give up is a change that is still to come.
  const isNews = (storeId: number): boolean =>
    cluster.isRunning(storeId)
      ? clock.nowMs - (cluster.startedAtMs.get(storeId) ?? 0) < newsMs
      : !cluster.work.view.isDown(storeId);
  await cluster.waitFor(() => cluster.listStores(isNews).length === 0, 2 * newsMs, 500);
  const remaining = storeIds.filter((storeId) => cluster.stateOf(storeId) !== 'tombstone');
  if (remaining.length === 0) return;
  const what = `drain of store ${remaining.join()}`;
  const plan = await cluster.request(`dry run of the ${what}`, admin.planDrain(remaining));
  // A dry run shows a conflict with a running drain as a warning.
  const isAccepted = plan !== null && !plan.warnings.some((warning) => warning.startsWith('without --force'));
  if (!isAccepted) {
    cluster.reached.add('rejected drain');
    const left = cluster.listStores((storeId) => cluster.isUp(storeId) && !remaining.includes(storeId));
    const { learners } = cluster.policy;
    const voters = Math.max(...cluster.shards.map((shard) => cluster.work.view.effectiveRules(shard).voters));
    const spare = left.filter((storeId) => cluster.labelOf(storeId, 'disk') === 'hdd').length;
    if (left.filter((storeId) => cluster.mayVote(storeId)).length >= voters + learners && spare >= learners)
      cluster.report(`the ${what} is rejected, although store ${left.join()} would do`);
    return;
  }
  cluster.log(`forecast: ${JSON.stringify(plan)}`);
  if ((await cluster.request(what, admin.drainStores(remaining))) === null) {
    cluster.report(`the ${what} is rejected after its dry run has passed`);
    return;
  }
  const draining = cluster.listStores((storeId) => cluster.stateOf(storeId) === 'draining');
  const countLeft = (): number =>
    draining.reduce((sum, storeId) => sum + cluster.work.view.state.shards.idsOn(storeId).size, 0);
  if (plan.blockedReplicas === 0) await cluster.waitFor(() => countLeft() === 0, drainMaxMs, 500);
  else await cluster.waitUntilStill(newsMs, drainMaxMs);
  cluster.reached.add(countLeft() === 0 ? 'finished drain' : 'blocked drain');
  if ((countLeft() === 0) !== (plan.blockedReplicas === 0))
    cluster.report(`the ${what} was to leave ${plan.blockedReplicas ?? 0} replicas, and has left ${countLeft()}`);
}
