import { type CopyProgress, CopyState } from '../../src/gen/skerry/v1/admin.js';
import type { ClusterView } from '../view/cluster_view.js';
import { isFinished, type Operator } from './operator.js';
import { namesOldReplica, type Step } from './step.js';

/**
 * The progress of the snapshots that an operator needs. The leader of the shard measures each snapshot and
 * includes it in its reports, so a new placement leader knows it as soon as the shard has reported.
 */

export const nothingToCopy: Readonly<CopyProgress> = {
  state: CopyState.DONE,
  copiedBytes: 0,
  totalBytes: 0,
  restarts: 0,
  estimated: false,
};

/** Several copies are in the first of these states that one of them is in. */
const statesByPriority = [CopyState.COPYING, CopyState.STALLED, CopyState.INSTALLING, CopyState.WAITING];

/** Returns undefined if the operator copies nothing, has failed, or finished under an earlier leader. */
export function measureOperator(operator: Operator, view: ClusterView): CopyProgress | undefined {
  const { plan, currentStep, copies, state } = operator;
  if (isFinished(operator)) return state === 'success' && copies.size > 0 ? sumCopies([...copies.values()]) : undefined;
  const parts = plan.steps.flatMap(
    (step, at) => copies.get(at) ?? measureStep(operator, step, view, at < currentStep) ?? [],
  );
  if (parts.length === 0) return undefined;
  const sum = sumCopies(parts);
  return withRate(sum, sum.bytesPerS, estimateInstallMs(operator, view));
}

/** The time that the operator's copies will still take once their data has arrived. */
export function estimateInstallMs({ plan, currentStep }: Operator, view: ClusterView): number {
  const { shardId, steps } = plan;
  let totalMs = 0;
  for (const step of steps.slice(currentStep)) {
    if (step.kind !== 'addLearner') continue;
    const { snapshot } = view.findProgress(shardId, step.replicaId) ?? {};
    const bytes = snapshot?.delivered === true ? snapshot.bytes : (view.status(shardId)?.approximateBytes ?? 0);
    const elapsedMs = view.installs.elapsedMs(shardId, step.replicaId, view.nowMs);
    totalMs += Math.max(0, view.installs.estimateMs(bytes) - elapsedMs);
  }
  return totalMs;
}

/** Keeps the sizes of the completed copies, because the leader of the shard soon stops reporting them. */
export function recordCopies(operator: Operator, view: ClusterView): void {
  for (const [at, step] of operator.plan.steps.slice(0, operator.currentStep).entries()) {
    const copy = operator.copies.get(at) ?? measureStep(operator, step, view, true);
    if (copy !== undefined) operator.copies.set(at, copy);
  }
}

function measureStep(operator: Operator, step: Step, view: ClusterView, isDone: boolean): CopyProgress | undefined {
  if (step.kind !== 'addLearner') return undefined;
  const { shardId } = operator.plan;
  const { snapshot, pending = false } = view.findProgress(shardId, step.replicaId) ?? {};
  // A learner that existed before the operator usually has its data.
  if (namesOldReplica(step, operator.operatorId) && (isDone || !pending)) return undefined;
  const shardBytes = view.status(shardId)?.approximateBytes ?? 0;
  if (snapshot?.delivered === true) {
    const { bytes, restarts } = snapshot;
    const state = isDone ? CopyState.DONE : CopyState.INSTALLING;
    return { state, copiedBytes: bytes, totalBytes: bytes, restarts, estimated: false };
  }
  if (isDone) return { ...nothingToCopy, copiedBytes: shardBytes, totalBytes: shardBytes, estimated: true };
  const senderId = view.findLeader(shardId)?.leaderStoreId ?? 0;
  if (snapshot === undefined) {
    const report = view.report(senderId);
    const estimated = report !== undefined && report.reportsSnapshots !== true;
    const state = estimated && pending ? CopyState.COPYING : CopyState.WAITING;
    return { ...nothingToCopy, state, totalBytes: shardBytes, estimated };
  }
  const { bytes, bytesPerS, restarts } = snapshot;
  const counts = { copiedBytes: bytes, totalBytes: Math.max(bytes, shardBytes), restarts, estimated: false };
  // A sender that has crashed cannot report the stall.
  if (snapshot.stalled || !view.isPresent(senderId)) return { ...counts, state: CopyState.STALLED, bytesPerS: 0 };
  return { ...counts, state: CopyState.COPYING, bytesPerS: bytesPerS > 0 ? bytesPerS : undefined };
}

export function sumCopies(parts: readonly CopyProgress[]): CopyProgress {
  const sum = { ...nothingToCopy };
  for (const { copiedBytes, totalBytes, bytesPerS, restarts, estimated } of parts) {
    sum.copiedBytes += copiedBytes;
    sum.totalBytes += totalBytes;
    sum.restarts += restarts;
    sum.estimated ||= estimated;
    if (bytesPerS !== undefined) sum.bytesPerS = (sum.bytesPerS ?? 0) + bytesPerS;
  }
  sum.state = statesByPriority.find((state) => parts.some((part) => part.state === state)) ?? CopyState.DONE;
  return withRate(sum, sum.bytesPerS);
}

/** Sets the rate, and the time that is left at that rate and for the installation. */
export function withRate(progress: CopyProgress, bytesPerS: number | undefined, installMs = 0): CopyProgress {
  if (progress.state === CopyState.DONE) return { ...progress, bytesPerS: undefined, remainingMs: 0 };
  const leftBytes = progress.totalBytes - progress.copiedBytes;
  if (leftBytes <= 0) {
    // An installation that has overrun its estimate may take any time.
    const isKnown = progress.state === CopyState.INSTALLING && installMs > 0;
    return { ...progress, bytesPerS, remainingMs: isKnown ? Math.ceil(installMs) : undefined };
  }
  const isKnown = bytesPerS !== undefined && bytesPerS >= 1;
  return {
    ...progress,
    bytesPerS,
    remainingMs: isKnown ? Math.ceil((leftBytes * 1_000) / bytesPerS + installMs) : undefined,
  };
}
