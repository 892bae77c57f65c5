import type { CommitMember } from '../../src/gen/skerry/v1/kv.js';
import type { MirrorCommand } from '../../src/gen/skerry/v1/mirror.js';
import { describeVersionRange, readableVersions } from '../../src/model/cluster_version.js';
import type { MemberResult } from '../../src/net/wire/commit_members.js';
import type { EntryStamp } from '../../src/net/wire/entry_codec.js';
import { limitTimelines } from '../history/shard_timelines.js';
import { largeLockTableLimits } from '../limits.js';
import { findMirrorRejection } from '../mirror/shard_mirror.js';
import type { LockUsage } from '../transactions/lock_table.js';
import type { MergeBoundary } from './key_watermarks.js';
import { commitMerge, isMergeAborted, prepareMerge } from './merge_rules.js';
import type { ArchiveWriter } from './session_archive.js';
import { mergeSessions } from './session_merge.js';
import { presentSessionRules, type SessionRules } from './session_rules.js';
import type { SessionTable } from './session_table.js';
import type { ShardClock } from './shard_clock.js';
import type { ShardKeys } from './shard_keys.js';
import type { ShardWrite } from './shard_write.js';
import { failWithoutMigration, UnknownCommandError } from './unknown_command.js';

/**
 * The parts of applying an entry that have changed between cluster versions. All replicas must reach the same state,
 * so an entry is applied by the rules of the version in its stamp, however late that happens. The store implements
 * only the present rules. The entry file of a program passes in the others (src/migration/shards).
 */
export interface ApplyRules extends SessionRules {
  /** Returns the write without the fields that these rules ignore. */
  readonly readWrite: (write: ShardWrite, keys: ShardKeys) => ShardWrite;
  /** Advances the clock for one command. */
  readonly tick: (clock: ShardClock, stamp: EntryStamp) => void;
  readonly getLockLimits: () => LockUsage;
  readonly readMirrorCommand: (command: MirrorCommand) => MirrorCommand;
  readonly findMirrorRejection: typeof findMirrorRejection;
  /** Like divideResult(), for a group commit that names no writers. */
  readonly divideWithoutWriters: (
    write: ShardWrite,
    members: readonly CommitMember[],
    whole: MemberResult,
  ) => MemberResult[] | null;
  readonly keepsRejections: boolean;
  readonly mergeSessions: (
    target: SessionTable,
    source: SessionTable,
    index: number,
    boundary: MergeBoundary,
    writer?: ArchiveWriter,
  ) => SessionTable;
  /** For a replica with evictions, returns the `lastIndex` of the AgeEvictionsCommand that is due, or null. */
  readonly planAging: (replica: AgingReplica, nowMs: number) => number | null;
  readonly prepareMerge: typeof prepareMerge;
  readonly commitMerge: typeof commitMerge;
  readonly isMergeAborted: typeof isMergeAborted;
  readonly limitTimelines: typeof limitTimelines;
}

export interface AgingReplica {
  readonly applied: { readonly index: number };
  readonly state: { readonly sessions: SessionTable };
}

export interface ShardMigration {
  /** Returns the rules of any supported version. They also handle the state that older rules have left. */
  selectRules(version: number): ApplyRules;
}

/** They throw if they meet anything that only older rules produce. */
export const presentRules: ApplyRules = {
  ...presentSessionRules,
  readWrite: (write) => write,
  tick: (clock, stamp) => clock.tick(stamp),
  getLockLimits: () => largeLockTableLimits,
  readMirrorCommand: (command) => command,
  findMirrorRejection,
  divideWithoutWriters: () => failWithoutMigration('a group commit without writers'),
  keepsRejections: true,
  mergeSessions: (target, source, ...place) =>
    target.hasEvictions || source.hasEvictions
      ? failWithoutMigration('evicted sessions')
      : mergeSessions(target, source, ...place),
  planAging: () => failWithoutMigration('evicted sessions'),
  prepareMerge,
  commitMerge,
  isMergeAborted,
  limitTimelines,
};

/** @throws Error if the store lacks the rules */
export function selectRules(migration: ShardMigration | undefined, version = readableVersions.max): ApplyRules {
  if (version > readableVersions.max) {
    const supported = describeVersionRange(readableVersions);
    throw new UnknownCommandError(`an entry of cluster version ${version}, and it supports ${supported}`);
  }
  if (migration !== undefined) return migration.selectRules(version);
  if (version < readableVersions.max) failWithoutMigration(`an entry of cluster version ${version}`);
  return presentRules;
}
