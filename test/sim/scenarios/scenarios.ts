import type { SimCluster } from '../cluster.js';
import { liveVoterIsRemoved, randomAdminRequests } from './admin_scenarios.js';
import {
  cloneMisleadsWitness,
  loopingCloneMisleadsWitness,
  oldCopyMeetsLaggard,
  oldCopyMeetsPlacement,
  oldCopyStartsOften,
  oldFollowerStartsOften,
} from './copy_scenarios.js';
import {
  leaderDiskStalls,
  leaderRunsAhead,
  majorityRunsBehind,
  memberIsDestroyed,
  valuesAreCold,
  writesAreTorn,
} from './disk_scenarios.js';
import {
  groupKeepsLease,
  groupMembersCheck,
  groupMembersCount,
  groupsKeepRevisions,
  runMeetsLockedCheck,
} from './group_scenarios.js';
import {
  joinerIsCutOff,
  joinerIsRemoved,
  memberMissesRemoval,
  soleMemberRestarts,
  storeHasOldConfiguration,
} from './member_scenarios.js';
import { storeLosesPackets } from './network_scenarios.js';
import { contradictedReplicaRestarts, rebuildDuringMove, restartDuringMove } from './proof_scenarios.js';
import { appendsAreDuplicated, laggardCampaigns, leaderIsCutOff, transferIsLost } from './raft_scenarios.js';
import { haltedLeaderIsRead, lateReplyMeetsRead, successorIsRead } from './read_scenarios.js';
import {
  boundedReadsSpanSplit,
  mergeWithLostSource,
  mergingLeaderIsCutOff,
  moveToHungStore,
  parentLosesMajority,
  storeMissesSplit,
  watcherMissesDelete,
  writesBehindSplit,
} from './shard_scenarios.js';
import { soleVoterGrows, soleVoterMoves } from './sole_voter_scenarios.js';
import { crowdLimits, crowdMeetsRetries, rejectionsAreLost } from './session_scenarios.js';
import { createStage } from './stage.js';
import { leaderClockLags, repairAfterWrongTime, restartDuringRepair, revisionRunsAhead } from './time_scenarios.js';
import {
  additionsShareCommit,
  commitAcrossPartition,
  coordinatorStalls,
  frontendCloses,
  locksFromTheFuture,
  mergeMeetsLocks,
  scanIsOvertaken,
  splitMeetsLocks,
  transactionsCross,
} from './transaction_scenarios.js';

/*
 * In these scripted scenarios, faults must coincide within milliseconds or outlast a normal run, so random
 * faults produce them too rarely. A scenario runs in a separate keyspace, on the cluster that the seed's
 * random faults have left behind. Unlike a seed, it keeps reaching its branch when the product or the
 * simulator changes.
 */

const scenarios = {
  crowdMeetsRetries,
  rejectionsAreLost,
  groupKeepsLease,
  groupMembersCheck,
  groupMembersCount,
  groupsKeepRevisions,
  runMeetsLockedCheck,
  additionsShareCommit,
  appendsAreDuplicated,
  laggardCampaigns,
  leaderIsCutOff,
  transferIsLost,
  haltedLeaderIsRead,
  lateReplyMeetsRead,
  successorIsRead,
  valuesAreCold,
  writesAreTorn,
  memberIsDestroyed,
  leaderDiskStalls,
  storeLosesPackets,
  leaderRunsAhead,
  majorityRunsBehind,
  writesBehindSplit,
  storeMissesSplit,
  parentLosesMajority,
  boundedReadsSpanSplit,
  repairAfterWrongTime,
  moveToHungStore,
  mergeWithLostSource,
  mergingLeaderIsCutOff,
  commitAcrossPartition,
  frontendCloses,
  locksFromTheFuture,
  coordinatorStalls,
  transactionsCross,
  splitMeetsLocks,
  mergeMeetsLocks,
  scanIsOvertaken,
  watcherMissesDelete,
  restartDuringRepair,
  leaderClockLags,
  revisionRunsAhead,
  soleMemberRestarts,
  joinerIsCutOff,
  joinerIsRemoved,
  memberMissesRemoval,
  storeHasOldConfiguration,
  liveVoterIsRemoved,
  randomAdminRequests,
  oldCopyMeetsLaggard,
  oldCopyStartsOften,
  oldCopyMeetsPlacement,
  oldFollowerStartsOften,
  cloneMisleadsWitness,
  rebuildDuringMove,
  restartDuringMove,
  contradictedReplicaRestarts,
  loopingCloneMisleadsWitness,
  soleVoterGrows,
  soleVoterMoves,
};

export type ScenarioName = keyof typeof scenarios;
export const scenarioNames = Object.keys(scenarios) as ScenarioName[];

/** Returns the small limits that a scenario needs. They hold for the whole run, so that all replicas agree. */
export function findScenarioLimits(name: ScenarioName | undefined): Readonly<Record<string, number>> {
  return name === 'crowdMeetsRetries' ? crowdLimits : {};
}

/** Half of the seeds end with one of these. The other scenarios run only on request. */
const rotation: readonly ScenarioName[] = ['writesBehindSplit', 'repairAfterWrongTime', 'moveToHungStore'];

export function chooseScenario(seed: number): ScenarioName | undefined {
  return rotation[seed % (2 * rotation.length)];
}

/** @throws SafetyError, LivenessError */
export async function runScenario(
  cluster: SimCluster,
  name: ScenarioName,
  seed: number,
  marks: ReadonlySet<string>,
): Promise<void> {
  cluster.environment.log(`scripted scenario: ${name}`);
  await scenarios[name](await createStage(cluster, seed, marks));
}
