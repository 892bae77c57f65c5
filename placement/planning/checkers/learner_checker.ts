import { isJointShard } from '../../../src/model/shard_rules.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { removeSteps, renewSteps } from '../../operators/plans.js';
import { describeViolation } from '../rules/describe_rules.js';
import type { NewReplica, ShardLayout } from '../shard_layout.js';
import { type CheckResult, chooseResult, repair, healthy } from './check_result.js';
import { planAddition, planLayout } from './layout_repair.js';
import type { StoreRecord } from '../../state/state_records.js';
import { findImprovement } from '../rules/fit.js';

/**
 * Handles two kinds of learners:
 *
 * - An override's learner that lost its data is replaced on the same store.
 * - A spare learner, such as one that an operator left behind, is promoted if a voter is missing, lost,
 *   draining or placed worse. Otherwise it is removed, unless it stands in for a learner that no store fits,
 *   or waits for the third voter of a growing shard (sole_voter.ts).
 */
export function checkLearners(layout: ShardLayout): CheckResult {
  const { shard, slots } = layout;
  const { view, loads, stores } = layout.context;
  const spare = layout.listSpareLearners();
  for (const replica of shard.replicas) {
    const { storeId, replicaId, role } = replica;
    if (role !== ReplicaRole.LEARNER) continue;
    if (
      slots.pinned.includes(storeId) &&
      view.isQuarantined(replicaId) &&
      loads.get(storeId)?.acceptsReplicas === true
    ) {
      const reason = `the learner on store ${storeId} lost data`;
      return repair(shard, 'replace-damaged-learner', reason, renewSteps(view, shard, replica, loads));
    }
    const store = stores.get(storeId);
    if (store !== undefined && !spare.includes(store)) continue;
    const promotion = store && findPromotion(layout, store);
    if (store !== undefined && promotion === undefined && layout.keepsSpare(store)) continue;
    if (store === undefined || promotion === undefined)
      return repair(
        shard,
        'remove-learner',
        explainRemoval(layout, storeId),
        removeSteps(view, shard, storeId, replicaId, loads),
      );
    const use =
      promotion.from === 0 ? 'where a voter is missing' : `that can replace the voter on store ${promotion.from}`;
    return planLayout(
      layout,
      { kind: 'promote-learner', reason: `a learner was left behind ${use}` },
      layout.with(promotion, store),
    );
  }
  return healthy;
}

function explainRemoval(layout: ShardLayout, storeId: number): string {
  const learner = `the learner on store ${storeId}`;
  if (layout.context.stores.get(storeId)?.state === 'draining') return `store ${storeId} is being drained`;
  return layout.isLost(storeId) ? `${learner} is lost` : `no rule needs ${learner}, and it cannot become a voter`;
}

function findPromotion(layout: ShardLayout, learner: StoreRecord): NewReplica | undefined {
  const { current, slots, fit } = layout;
  const leaving: NewReplica[] =
    current.voters.length < slots.rules.voters && !layout.isGrowing
      ? [{ role: 'voter', from: 0, purpose: 'rule' }]
      : [];
  const misplaced: NewReplica[] = [];
  // The learner's own faults, such as a shared host, also end with its removal.
  const without = { ...fit, sharedHosts: layout.rate(layout.without(learner.storeId)).sharedHosts };
  for (const { storeId: from, state } of current.voters) {
    const promotion: NewReplica = { role: 'voter', from, purpose: layout.isLost(from) ? 'repair' : 'rule' };
    if (state === 'draining' || layout.isLost(from)) leaving.push(promotion);
    else if (findImprovement(without, layout.rate(layout.with(promotion, learner))) !== null) misplaced.push(promotion);
  }
  return (leaving.length > 0 ? leaving : misplaced).find((one) => layout.mayPromote(one, learner));
}

/** Moves a required learner off a draining store. It stays until its replacement has caught up. */
export function checkDrainingLearners(layout: ShardLayout): CheckResult {
  const drain = ({ storeId: from }: StoreRecord): CheckResult =>
    planAddition(
      layout,
      { kind: 'drain-replica', reason: `store ${from} is being drained` },
      { role: 'learner', from, purpose: 'rule' },
    );
  return chooseResult(layout.current.learners.filter(({ state }) => state === 'draining').map(drain));
}

/** Adds the learners that an override or the policy requires. */
export function checkLearnerRules(layout: ShardLayout): CheckResult {
  const { learners, pinned } = layout.slots;
  if (learners.length + pinned.length === 0 || isJointShard(layout.shard)) return healthy;
  return chooseResult(listLearnerChanges(layout));
}

function* listLearnerChanges(layout: ShardLayout): Iterable<CheckResult> {
  const { slots, current, context } = layout;
  const addition: NewReplica = { role: 'learner', from: 0, purpose: 'rule' };
  for (const storeId of slots.pinned) {
    const load = context.loads.get(storeId);
    if (load?.acceptsReplicas !== true || layout.roleOn(storeId) === 'learner') continue;
    const next =
      layout.findRejection(addition, load) === null ? layout.with(addition, load.store) : layout.search('pinned');
    // Health only warns of an override's missing learner.
    if (next !== null)
      yield planLayout(
        layout,
        { kind: 'add-learner', reason: `an override requests a learner on store ${storeId}` },
        next,
      );
  }
  if (layout.fit.missingLearners === 0) return;
  yield planAddition(
    layout,
    { kind: 'add-learner', reason: describeViolation('missingLearners', slots, current) },
    addition,
  );
}
