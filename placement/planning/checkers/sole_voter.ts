import { addSteps, previewSteps } from '../../operators/plans.js';
import type { StoreRecord } from '../../state/state_records.js';
import type { Layout } from '../rules/fit.js';
import { type NewReplica, ShardLayout } from '../shard_layout.js';
import { blocked, type CheckResult, type DesiredChange } from './check_result.js';
import { planLayout } from './layout_repair.js';

const addition: NewReplica = { role: 'voter', from: 0, purpose: 'rule' };

/**
 * Grows a shard from one voter to three in one change. With two voters it would stop when either store does, and
 * could then not even remove that voter. While only one store can take a replica, it gets a learner, which is a
 * second copy that the shard does not depend on.
 */
export function planFirstVoters(layout: ShardLayout, desired: DesiredChange): CheckResult {
  const next =
    addTwoVoters(layout, findNextVoter) ??
    layout.search('voters') ??
    addTwoVoters(layout, (one) => findNextVoter(one) ?? one.findLearnerToPromote(addition));
  if (next !== null) return planLayout(layout, desired, next);
  const second = findNextVoter(layout);
  if (second !== undefined && layout.listSpareLearners().length === 0 && layout.keepsSpare(second))
    return planLayout(layout, desired, layout.with({ ...addition, role: 'learner' }, second));
  const withSecond = second === undefined ? layout : withVoter(layout, second);
  const isWaiting = second !== undefined && layout.current.learners.includes(second);
  const wait = isWaiting ? `, and the learner on store ${second.storeId} waits for a third store` : '';
  const rejected = withSecond.listRejections(addition);
  return blocked(desired.kind, desired.reason + wait, { kind: 'noCandidate', rejected });
}

function addTwoVoters(layout: ShardLayout, choose: (one: ShardLayout) => StoreRecord | undefined): Layout | null {
  const second = choose(layout);
  if (second === undefined) return null;
  const withSecond = withVoter(layout, second);
  const third = choose(withSecond);
  return third === undefined ? null : dropSpares(withVoter(withSecond, third));
}

function findNextVoter(layout: ShardLayout): StoreRecord | undefined {
  const learner = layout.listSpareLearners().find((store) => layout.mayPromote(addition, store));
  return learner ?? layout.findTarget(addition)?.store;
}

/** A learner that has waited in vain leaves in the same operator. */
function dropSpares(grown: ShardLayout): Layout {
  const spare = grown.listSpareLearners().filter((store) => !grown.keepsSpare(store));
  return grown.without(...spare.map(({ storeId }) => storeId));
}

function withVoter({ context, shard, slots }: ShardLayout, { storeId }: StoreRecord): ShardLayout {
  return new ShardLayout(context, previewSteps(shard, addSteps(storeId)), slots);
}
