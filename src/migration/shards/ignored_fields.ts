import type { ApplyRules } from '../../../store/shard/apply_rules.js';
import { findMirrorRejection } from '../../../store/mirror/shard_mirror.js';
import { tryDecode } from '../../../store/shard/own_proposals.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import type { StepContent } from '../../../store/transactions/keyed_step.js';
import { TransactionStep } from '../../gen/skerry/v1/kv.js';
import { MirrorRecord } from '../../gen/skerry/v1/mirror.js';
import { firstVersions } from './first_versions.js';

/**
 * A release skips the fields that it does not know, so all replicas must ignore them in the entries of its version.
 * Such an entry can have them, because a leader may stamp it with an older version than its sender knew.
 */
export function ignoreLaterFields(
  version: number,
): Pick<ApplyRules, 'readWrite' | 'readMirrorCommand' | 'findMirrorRejection'> {
  return {
    readWrite({ command, step }, keys) {
      const known = { ...command };
      if (version < firstVersions.staleRoutes) delete known.shardVersion;
      if (version < firstVersions.writeOrder) delete known.follows;
      const record = command.mirror && tryDecode(MirrorRecord, command.mirror);
      if (record !== undefined) known.mirror = Buffer.from(MirrorRecord.encode(limitRecord(record, version)).finish());
      const content = step && limitStep(step.content, version);
      if (content !== null) known.transaction = Buffer.from(TransactionStep.encode({ step: content }).finish());
      return new ShardWrite(known, keys);
    },
    readMirrorCommand: (command) => ({ ...command, record: command.record && limitRecord(command.record, version) }),
    // readWrite() cannot drop this field, because a write that passes still stores the record in it.
    findMirrorRejection: (mirror, { command, mutations, step }) =>
      findMirrorRejection(mirror, {
        command: version < firstVersions.mirrorClaims ? { ...command, mirror: undefined } : command,
        mutations,
        step,
      }),
  };
}

/** Returns null for a kind of step that has never gained such a field. */
function limitStep(content: StepContent, version: number): StepContent | null {
  const knownSince = <T>(first: number, value: T): T | undefined => (version < first ? undefined : value);
  if (content.$case === 'ask') {
    const rollBack = knownSince(firstVersions.earlyRollbacks, content.value.rollBack);
    return { ...content, value: { ...content.value, rollBack } };
  }
  if (content.$case !== 'prepare' && content.$case !== 'commit') return null;
  const writers = knownSince(firstVersions.memberRevisions, content.value.writers);
  if (content.$case === 'prepare') return { ...content, value: { ...content.value, writers } };
  const prepared = knownSince(firstVersions.preparedResults, content.value.prepared);
  const group = knownSince(firstVersions.groupMembers, content.value.group);
  return { ...content, value: { ...content.value, writers, prepared, group } };
}

function limitRecord(record: MirrorRecord, version: number): MirrorRecord {
  if (version >= firstVersions.mirrorTimelines) return record;
  if (version >= firstVersions.mirrorLineages)
    return { ...record, lineage: record.lineage && { ...record.lineage, timeline: undefined } };
  return { ...record, lineage: undefined, peer: record.peer && { ...record.peer, placement: '' } };
}
