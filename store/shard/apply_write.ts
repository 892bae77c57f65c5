import { must } from '../../src/base/assert.js';
import type { PreparedVersions } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { noKey } from '../../src/model/encoded_key.js';
import { lockKey, type RowRange } from '../../src/storage/keys.js';
import type { ApplyContext } from '../../src/consensus/host/host.js';
import type { MutationResult } from '../../src/net/wire/kv_codec.js';
import type { GuardTable } from '../collections/guard_table.js';
import { clockLeadUsMax, revisionLeadUsMax } from '../limits.js';
import { recordProgress } from '../mirror/shard_mirror.js';
import { applyIdempotentStep, lockRanges, prepare, recordCommit, type StepTarget } from '../transactions/apply_step.js';
import { findGroupStep, insertPrepared, recordMembers } from '../transactions/group_commit.js';
import { highestStepRevision, isIdempotent, takesLocks } from '../transactions/keyed_step.js';
import { findWriteBlocker } from '../transactions/lock_conflicts.js';
import { planVersions, VersionWriter } from '../transactions/member_revisions.js';
import type { AppliedChanges } from './applied_changes.js';
import type { ApplyRules } from './apply_rules.js';
import { isFence, repeatRejection, toKeptRejection } from './kept_rejections.js';
import { isRoutedBeforeMerge } from './merge_rules.js';
import { findLowestSequence, type SessionTable } from './session_table.js';
import type { ShardInstant } from './shard_clock.js';
import type { ShardKeys } from './shard_keys.js';
import type { ShardState } from './shard_state.js';
import type { ShardWrite } from './shard_write.js';
import { applyToRow, checkConditions, type RowWriter } from './write_effects.js';
import type { WriteOutcome } from './write_outcome.js';

/** The state of a shard that a write reads and changes. */
export interface WriteTarget {
  readonly shard: Shard;
  readonly shardKeys: ShardKeys;
  readonly isMerging: boolean;
  readonly state: ShardState;
  readonly changes: AppliedChanges;
  /** Called after the lock table has changed. */
  locksChanged(): void;
}

const refusedGroup: WriteOutcome = { kind: 'conflict', failedChecks: [], current: null };

/** Adds the engine keys of the archived sessions that applyWrite() may read. */
export function addSessionKeys(sessions: SessionTable, { command, step }: ShardWrite, keys: Buffer[]): void {
  if (sessions.archives.length === 0) return;
  sessions.addKeysToRead(command.sessionId, Math.min(findLowestSequence(command), command.follows ?? Infinity), keys);
  if (step?.content.$case !== 'commit') return;
  for (const { sessionId, sequence } of step.content.value.group?.members ?? [])
    sessions.addKeysToRead(sessionId, sequence, keys);
}

/** Applies a client's write only if its keys are in the range (INV-45), and only once (INV-44). */
export function applyWrite(
  shard: WriteTarget,
  index: number,
  logged: ShardWrite,
  rules: ApplyRules,
  ctx: ApplyContext,
): WriteOutcome {
  const write = rules.readWrite(logged, shard.shardKeys);
  const { command, step } = write;
  const { clock, sessions, locks } = shard.state;
  // The clock must not advance either, because stores absorb the shard at different log positions (INV-46).
  if (shard.isMerging) return { kind: 'keyNotInShard', key: noKey };
  if (isRoutedBeforeMerge(shard.shard, command.shardVersion)) return { kind: 'keyNotInShard', key: noKey };
  rules.tick(clock, ctx.stamp);
  const ranges = write.rangesIn(shard.shardKeys);
  if ('kind' in ranges) return ranges;
  if (step !== null) {
    clock.advancePast(highestStepRevision(step));
    if (isIdempotent(step)) return applyIdempotentStep(step, clock, ctx, stepTarget(shard, ctx));
  } else if (command.after !== undefined && mayPass(clock, command.after)) clock.advancePast(command.after);
  const verdict = sessions.deduplicate(command, write, ctx, rules);
  if (verdict === 'duplicate') return { kind: 'written', ...sessions.toAppliedWrite(command, ctx) };
  if (verdict === 'expired') return { kind: 'sessionExpired', sessionId: command.sessionId };
  const kept = verdict === 'refused' ? sessions.findRejection(command, ctx) : undefined;
  const repeated = kept === undefined ? null : repeatRejection(write, kept);
  if (repeated !== null) return repeated;
  if (command.follows !== undefined) {
    // The client sends this write again, after the one that it would overtake.
    const { sessionId, follows } = command;
    if (!sessions.hasOutcome(sessionId, follows, ctx)) return { kind: 'sessionExpired', sessionId };
  }
  const { mirror } = shard.state;
  const reason = rules.findMirrorRejection(mirror, write);
  if (reason !== null) {
    // A delayed copy of this write must not be applied after a promotion.
    sessions.record(command, index, null, rules, ctx);
    return { kind: 'mirrored', reason };
  }
  const { guards } = shard.state;
  const bypass = guards === null || command.mirror !== undefined ? null : findBypass(guards, write);
  if (bypass !== null) {
    sessions.record(command, index, null, rules, ctx);
    return bypass;
  }
  const group = findGroupStep(write);
  // Each member gets a revision. The commit deadline applies to the last one.
  if (group !== null) clock.advancePast(clock.revision + group.members.length - 1);
  if (step !== null || !locks.isEmpty) {
    const blocker = findWriteBlocker(write, ranges, shard.state, rules.getLockLimits(), ctx);
    if (blocker !== null) return blocker;
  }
  const rejection = checkConditions(write, clock.timeUs, ctx);
  if (rejection !== null) {
    sessions.record(command, index, null, rules, ctx);
    const isKept = verdict === 'apply' && rules.keepsRejections;
    const toKeep = isKept ? toKeptRejection(write, rejection) : null;
    if (toKeep !== null) sessions.keepRejection(command.sessionId, toKeep);
    return rejection.kind === 'conflict' && isFence(write)
      ? { ...rejection, wasUnseen: verdict === 'apply' }
      : rejection;
  }
  // The client may already have been told that this write failed.
  if (verdict === 'refused') {
    return group === null ? { kind: 'sessionExpired', sessionId: command.sessionId } : refusedGroup;
  }
  const versions = planVersions(write, clock.timeUs, ctx);
  if (versions === 'overflow' || (group !== null && !recordMembers(write, group, shard.state, index, rules, ctx))) {
    sessions.record(command, index, null, rules, ctx);
    return refusedGroup;
  }
  const findings = applyMutations(shard, write, ranges, versions, ctx);
  if (!takesLocks(step)) guards?.liftDeleted(write);
  if (mirror !== null && command.mirror !== undefined && !takesLocks(step)) {
    shard.state.setMirror(recordProgress(mirror, command.mirror, clock.timeMs));
  }
  const written = { kind: 'written', revision: clock.revision, findings } as const;
  sessions.record(command, index, written, rules, ctx);
  return written;
}

function findBypass(guards: GuardTable, { mutations }: ShardWrite): WriteOutcome | null {
  for (const mutation of mutations) {
    const guard = guards.find(mutation);
    if (guard !== undefined) return { kind: 'guarded', prefix: guard.prefix, key: mutation.key };
  }
  return null;
}

function applyMutations(
  shard: WriteTarget,
  write: ShardWrite,
  ranges: readonly RowRange[],
  versions: readonly PreparedVersions[] | null,
  ctx: ApplyContext,
): readonly MutationResult[] {
  const { clock } = shard.state;
  const { revision } = clock;
  const { mutations, step } = write;
  if (step?.content.$case === 'prepare') {
    return prepare(write, step.content.value, versions, clock, ctx, stepTarget(shard, ctx));
  }
  if (step?.content.$case === 'lockRanges') lockRanges(step.content.value, clock, stepTarget(shard, ctx));
  const { report = false } = write.command;
  const findings: MutationResult[] = [];
  let rows = new RevisionWriter(shard.changes, revision, ctx);
  let range = 0;
  for (let at = 0; at < mutations.length; at++) {
    const mutation = must(mutations[at], 'a mutation');
    if (mutation.kind === 'deleteRange') {
      const { start, end } = must(ranges[range], 'a range');
      shard.changes.apply({ kind: 'deleteRange', start, end, revision, rangesBefore: range }, ctx.batch);
      rows = new RevisionWriter(shard.changes, revision, ctx, ++range);
    } else {
      const own = versions === null ? null : toVersionWriter(shard, must(versions[at], 'versions'), ctx);
      const now = own === null ? clock : { revision: own.revision, timeUs: clock.timeUs, hasOwnTime: clock.hasOwnTime };
      const mutationResult = applyToRow(mutation, write.keyAt(at), now, report, ctx, own ?? rows);
      if (report) findings.push(mutationResult);
    }
  }
  if (step?.content.$case !== 'commit') return findings;
  recordCommit(step.content.value, must(step.keys[0], 'the primary key'), revision, stepTarget(shard, ctx));
  const { prepared } = step.content.value;
  if (prepared !== undefined) insertPrepared(findings, prepared);
  return findings;
}

/** The primary shard has reserved a revision for each member, so it needs no floor. */
function toVersionWriter(
  { state, changes }: WriteTarget,
  versions: PreparedVersions,
  ctx: ApplyContext,
): VersionWriter {
  const bounds = { commitRevision: state.clock.revision, floor: 0 };
  return new VersionWriter(versions, bounds, (revision) => new RevisionWriter(changes, revision, ctx));
}

/** Applies row changes with one revision. It is a class because closures would be allocated for every put. */
export class RevisionWriter implements RowWriter {
  readonly #changes: AppliedChanges;
  readonly #revision: number;
  readonly #batch: ApplyContext['batch'];
  readonly #rangesBefore: number;

  constructor(changes: AppliedChanges, revision: number, { batch }: ApplyContext, rangesBefore = 0) {
    this.#changes = changes;
    this.#revision = revision;
    this.#batch = batch;
    this.#rangesBefore = rangesBefore;
  }

  put(key: Buffer, value: Buffer, head: Buffer, previousExpiryMs = 0): void {
    const revision = this.#revision;
    const rangesBefore = this.#rangesBefore;
    this.#changes.apply({ kind: 'set', key, head, value, revision, rangesBefore, previousExpiryMs }, this.#batch);
  }

  delete(key: Buffer): void {
    const revision = this.#revision;
    this.#changes.apply({ kind: 'delete', key, revision, rangesBefore: this.#rangesBefore }, this.#batch);
  }
}

function stepTarget(shard: WriteTarget, ctx: ApplyContext): StepTarget {
  return {
    shardKeys: shard.shardKeys,
    locks: shard.state.locks,
    rowsAt: (revision) => new RevisionWriter(shard.changes, revision, ctx),
    rollbacks: shard.state.rollbacks,
    writeLocks: (key, value) => {
      shard.changes.apply({ kind: 'internal', key: lockKey(key), value }, ctx.batch);
      shard.locksChanged();
    },
  };
}

/** Whether a write may raise the shard's revision above `after`. */
function mayPass({ revision, timeUs, hasOwnTime }: ShardInstant, after: number): boolean {
  return after - revision <= clockLeadUsMax || (hasOwnTime && after - timeUs <= revisionLeadUsMax);
}
