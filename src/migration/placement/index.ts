/**
 * What placement needs only for the data of earlier releases: the rules of their commands, the conversions at a
 * raise, and the work that they have left pending.
 *
 * The rules replace some of the present ones (placement/state/apply_rules.ts). The result must equal that of
 * release 0.7.0 byte for byte, which the recorded logs in test/migration/placement check.
 */
import type { PlacementMigration } from '../../../placement/group/placement_member.js';
import { type CommandRules, presentRules, type StateEditor } from '../../../placement/state/apply_rules.js';
import { firstVersions } from './first_versions.js';
import { unlistDrains, withListedForce } from './forced_drains.js';
import { dropAllSuperseded, putByList } from './merge_lists.js';
import { OldMerges } from './old_merges.js';
import { OpenCertificates } from './open_certificates.js';
import { evictRequests } from './request_eviction.js';
import { admitUnflaggedRestore, adoptMarkers, withoutRestorePhase } from './restore_markers.js';
import {
  allocateFromIds,
  convertAccessRules,
  expectWithHashOwners,
  withNameSessions,
  withoutSessionOwners,
} from './session_owners.js';
import { convertTargets, putTarget, startWithTarget } from './shard_targets.js';

const lastChange = Math.max(...Object.values(firstVersions));

/** Where two lines replace one rule, the line of the older version comes last. */
const olderRules = Array.from({ length: lastChange }, (_, version): CommandRules => ({
  ...presentRules,
  ...(version < firstVersions.flaggedRestores && { admitCreation: admitUnflaggedRestore }),
  ...(version < firstVersions.accessWithTls && withNameSessions),
  ...(version < firstVersions.restorePhase && withoutRestorePhase),
  ...(version < firstVersions.keylessHistory && { eraseOperatorKeys: () => undefined }),
  ...(version < firstVersions.requestExpiry && { limitRequests: evictRequests }),
  ...(version < firstVersions.hashedSessions && { expectUser: expectWithHashOwners }),
  ...(version < firstVersions.sessionOwners && withoutSessionOwners),
  ...(version < firstVersions.keyVersions && { storeShard: putByList }),
  ...(version < firstVersions.sessionCounters && { allocateUserSession: allocateFromIds }),
}));

function convert(editor: StateEditor, from: number): void {
  const reaches = (version: number): boolean => from < version && editor.state.clusterVersion.active >= version;
  if (reaches(firstVersions.overrides)) convertTargets(editor);
  if (reaches(firstVersions.keyVersions)) dropAllSuperseded(editor);
  if (reaches(firstVersions.restorePhase)) adoptMarkers(editor);
  if (reaches(firstVersions.keylessHistory)) eraseHistoryKeys(editor);
  if (reaches(firstVersions.accessWithTls)) convertAccessRules(editor);
}

function eraseHistoryKeys({ state: { operators }, changes }: StateEditor): void {
  for (const { operatorId } of operators.ended()) {
    operators.eraseKeys(operatorId);
    changes().operators.add(operatorId);
  }
}

export const placementMigration: PlacementMigration = {
  selectRules: ({ clusterVersion }) => olderRules[clusterVersion.active] ?? presentRules,
  convert,
  dependsOnMarkers: ({ clusterVersion }) => clusterVersion.active < firstVersions.restorePhase,
  startWithTarget,
  putTarget,
  // Below version 12, a recovery restarted a replica with the range that it had.
  orderRecovery: ({ shardId, replicaId, epoch, term }) => ({
    $case: 'forceReplica',
    value: { shardId, replicaId, epoch, term },
  }),
  withListedForce,
  unlistDrains,
  startLeaderTask: (member, work) => new OldMerges(member, work),
  startUpgradeGate: (member, work) => new OpenCertificates(member, work),
};
