import { computePlanEffect, type Operator } from '../../../placement/operators/operator.js';
import type { Step } from '../../../placement/operators/step.js';
import { must } from '../../../src/base/assert.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { type FickleCluster, keyspace, listHolders } from './fickle_cluster.js';
import { drainAndCompare } from './forecast_rule.js';
import { askToStop, stopDeclaredStores } from './stop_rule.js';

/** `operator` is the running operator with which the action should interfere, if there is one. */
type Action = (cluster: FickleCluster, operator: Operator | undefined) => Promise<unknown>;

/** Picks one of the preferred stores if there is one that matches, and otherwise any that matches. */
function pickStore(
  cluster: FickleCluster,
  matches: (storeId: number) => boolean,
  preferred: readonly number[] = [],
): number | undefined {
  const all = cluster.listStores(matches);
  const best = all.filter((storeId) => preferred.includes(storeId));
  return all.length === 0 ? undefined : cluster.pick(best.length > 0 ? best : all);
}

function listInvolved(operator: Operator | undefined): number[] {
  const { adds = [], removes = [] } = operator === undefined ? {} : computePlanEffect(operator.plan);
  return [...adds, ...removes];
}

async function add(cluster: FickleCluster): Promise<void> {
  const machine = cluster.machines.stores.find(({ storeId, state }) => storeId === 0 && state === 'down');
  if (machine === undefined) return;
  await cluster.boot(machine);
  cluster.log(`add store ${machine.storeId}`);
}

async function drain(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  const targets = operator === undefined ? [] : computePlanEffect(operator.plan).adds;
  const storeId = pickStore(cluster, (id) => cluster.stateOf(id) !== 'draining', targets);
  if (storeId !== undefined) await cluster.request(`drain store ${storeId}`, cluster.admin.drainStore(storeId));
}

async function cancelDrain(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  const storeId = pickStore(cluster, (id) => cluster.stateOf(id) !== 'up', listInvolved(operator));
  if (storeId === undefined) return;
  cluster.declaredSafe.delete(storeId);
  await cluster.request(`cancel the drain of store ${storeId}`, cluster.admin.drainStore(storeId, { cancel: true }));
}

/** Drains a store, and thinks better of it while its replicas move. */
async function drainBriefly(cluster: FickleCluster): Promise<void> {
  await drain(cluster, undefined);
  await cancelDrain(cluster, await waitForStep(cluster, ({ plan }) => plan.kind === 'drain-replica'));
}

/** Adds a store, and drains it again while it receives replicas. */
async function addBriefly(cluster: FickleCluster): Promise<void> {
  await add(cluster);
  await drain(cluster, await waitForStep(cluster));
}

async function cancelOperator(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  if (operator === undefined) return;
  const { operatorId, plan } = operator;
  const result = await cluster.request(`cancel ${plan.kind} ${operatorId}`, cluster.admin.cancelOperator(operatorId));
  if (result !== null) cluster.log(`operator ${operatorId}: ${result.reason}`);
}

async function changeShard(cluster: FickleCluster): Promise<void> {
  const { admin } = cluster;
  const shard = cluster.pick(cluster.shards);
  const { shardId } = shard;
  const holders = listHolders(shard);
  const from = cluster.pick(holders);
  const to = pickStore(cluster, (id) => !holders.includes(id)) ?? from;
  const [learner = from] = listHolders(shard, ReplicaRole.LEARNER);
  const move = { shardId, fromStoreId: from, toStoreId: to };
  const changes: Record<string, () => Promise<unknown>> = {
    [`move from ${from} to ${to}`]: async () => {
      const { operatorId, warnings } = await admin.moveReplica(move);
      if (warnings?.values.some((warning) => warning.includes('would not meet its policy')) === true)
        cluster.warnedOperatorIds.add(operatorId);
    },
    [`move learner ${learner} to ${to}`]: () => admin.moveReplica({ ...move, fromStoreId: learner }),
    [`add a learner on ${to}`]: () => admin.addReplica({ shardId, storeId: to, learner: true }),
    [`promote ${learner}`]: () => admin.promoteLearner({ shardId, storeId: learner }),
    [`transfer to ${from}`]: () => admin.transferLeader({ shardId, storeId: from }),
  };
  const [what, change] = cluster.pick(Object.entries(changes));
  await cluster.request(`shard ${shardId}: ${what}`, change());
}

async function split(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  const shardId = operator?.plan.shardId ?? cluster.pick(cluster.shards).shardId;
  await cluster.request(`split shard ${shardId}`, cluster.admin.splitShard({ shardId }));
}

async function editPolicy(cluster: FickleCluster): Promise<void> {
  if (cluster.prng.random() < 0.2)
    await cluster.request('remove the overrides', cluster.admin.removeReplicaOverrides(keyspace, { all: true }));
  const [voters, onSsd, learners] = [cluster.pick([3, 3, 5]), cluster.pick([false, true]), cluster.pick([0, 0, 1])];
  await cluster.setPolicy({ voters, onSsd, learners });
}

/** Asks for several stores, as several administrators would. */
async function maintain(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  for (let asked = 0; asked < 2; asked++) {
    const storeId = pickStore(cluster, (id) => cluster.isUp(id), listInvolved(operator));
    if (storeId !== undefined) await askToStop(cluster, storeId);
  }
  if (cluster.prng.random() < 0.5) await stopDeclaredStores(cluster);
}

/** A failure is not covered by an earlier permission to stop a store. */
async function crash(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  const storeId = pickStore(cluster, (id) => cluster.isRunning(id), listInvolved(operator));
  if (storeId === undefined) return;
  cluster.declaredSafe.clear();
  cluster.log(`store ${storeId} crashes`);
  cluster.findMachine(storeId)?.kill();
  await cluster.clock.advance(cluster.pick([100, 4_000, 9_000]));
}

async function restart(cluster: FickleCluster): Promise<void> {
  for (const storeId of cluster.listStores((id) => !cluster.isRunning(id) && cluster.stateOf(id) !== 'draining')) {
    cluster.log(`start store ${storeId}`);
    await cluster.boot(must(cluster.findMachine(storeId), 'a machine'));
    if (cluster.stateOf(storeId) === 'maintenance')
      await cluster.request(`end the maintenance of ${storeId}`, cluster.admin.drainStore(storeId, { cancel: true }));
  }
}

async function restartPlacement(cluster: FickleCluster): Promise<void> {
  cluster.log('placement restarts');
  for (const machine of cluster.machines.placements) {
    machine.kill();
    machine.boot();
  }
  await cluster.clock.until(() => cluster.findWork() !== null, 'placement has a leader');
  // The new leader has not heard of any store yet.
  for (const storeId of cluster.listStores()) cluster.startedAtMs.set(storeId, cluster.clock.nowMs);
}

async function tryForecast(cluster: FickleCluster, operator: Operator | undefined): Promise<void> {
  const isCandidate = (storeId: number): boolean => cluster.stateOf(storeId) !== 'draining';
  const storeIds = [listInvolved(operator), []].slice(0, cluster.pick([1, 1, 2]));
  const picked = storeIds.flatMap((preferred) => pickStore(cluster, isCandidate, preferred) ?? []);
  await drainAndCompare(cluster, [...new Set(picked)]);
}

/** An action that is listed twice is twice as likely. */
export const actions: readonly Action[] = [
  ...[add, addBriefly, drain, drainBriefly, cancelDrain, cancelDrain, cancelOperator, cancelOperator],
  ...[changeShard, changeShard, changeShard, split, editPolicy, editPolicy, tryForecast, tryForecast],
  ...[maintain, stopDeclaredStores, crash, restart, restart, restartPlacement],
];

const stepKinds: readonly Step['kind'][] = ['addLearner', 'addLearner', 'transferLeader', 'enterJoint', 'leaveJoint'];

/** Waits until an operator is at a random kind of step. Otherwise it returns any running operator. */
export async function waitForStep(
  cluster: FickleCluster,
  matches: (operator: Operator) => boolean = ({ plan }) => computePlanEffect(plan).adds.length > 0,
): Promise<Operator | undefined> {
  const kind = cluster.pick(stepKinds);
  const list = (): Operator[] => [...cluster.work.planner.table.running()].filter(matches);
  const find = (): Operator | undefined =>
    list().find(({ plan, currentStep }) => plan.steps[currentStep]?.kind === kind);
  await cluster.waitFor(() => list().length > 0, 1_500);
  await cluster.waitFor(() => find() !== undefined || list().length === 0, 6_000);
  const operator = find() ?? list()[0];
  if (operator !== undefined) cluster.reached.add(operator.plan.steps[operator.currentStep]?.kind ?? 'end');
  return operator;
}
