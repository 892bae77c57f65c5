import type { ApplyContext, GroupSpec } from '../../src/consensus/host/host.js';
import type { ArchiveSessionsCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import type { WriteTarget } from './apply_write.js';
import { decodeAdmin } from './own_proposals.js';
import type { ArchiveWriter } from './session_archive.js';

/**
 * Moves sessions from a shard's table to the engine (session_archives.ts). An entry declares the rows that it
 * reads before its pass begins, so the sessions that it needs must not leave memory during that pass. Archiving
 * is therefore the last step of an entry that has a pass of its own.
 */

interface ArchivingReplica extends WriteTarget, Pick<GroupSpec, 'applied'> {
  readonly replicaId: number;
}

export function findArchiving(commands: readonly Command[]): ArchiveSessionsCommand | undefined {
  for (const { kind, bytes } of commands) {
    const command = kind === 'admin' ? decodeAdmin(bytes) : undefined;
    if (command?.$case === 'archiveSessions') return command.value;
  }
  return undefined;
}

/** `surplus` lists the sessions as of the beginning of the entry, for which its rows were declared. */
export function applyArchiving(
  replica: ArchivingReplica,
  { strides }: ArchiveSessionsCommand,
  surplus: readonly number[],
  ctx: ApplyContext,
): void {
  // The sessions of a merging shard must not change, because stores absorb it at different positions.
  if (replica.isMerging) return;
  replica.state.sessions.archive(surplus, replica.shard, createArchiveWriter(replica, strides, ctx));
}

export function createArchiveWriter(
  { replicaId, shard, applied, changes }: ArchivingReplica,
  strides: ArchiveWriter['strides'],
  ctx: ApplyContext,
): ArchiveWriter {
  return {
    replicaId,
    shardId: shard.shardId,
    index: applied.index,
    strides,
    read: (key) => ctx.read(key),
    put: (key, value) => changes.apply({ kind: 'internal', key, value }, ctx.batch),
  };
}
