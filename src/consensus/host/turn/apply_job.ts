import { must } from '../../../base/assert.js';
import type { Command } from '../../../net/wire/entry_codec.js';
import { EntryType } from '../../../raft/message.js';
import type { Replica } from '../replica/replica.js';

/** A group's part of a pass: the first entries of its backlog. */
export interface ApplyJob {
  readonly peer: Replica;
  /** The commands of each of those entries. */
  readonly commands: readonly (readonly Command[])[];
  /** False if an entry changes the membership or has an admin command. */
  readonly isClientOnly: boolean;
  /** True if the job has one entry, which needs its own pass. */
  readonly needsOwnPass: boolean;
}

/** The keys that a group's state machine has declared that it will read for one entry. */
export interface KeysToRead {
  readonly peer: Replica;
  /** The entry's position in the group's backlog. */
  readonly entryOffset: number;
  readonly keys: readonly Buffer[];
}

/** See StateMachineHooks.keysToRead(). */
export function collectKeysToRead(jobs: readonly ApplyJob[], isWhole = false): readonly KeysToRead[] {
  const keysToRead: KeysToRead[] = [];
  for (const { peer, commands } of jobs) {
    if (peer.stopped) continue;
    for (let entryOffset = 0; entryOffset < commands.length; entryOffset++) {
      const list = must(commands[entryOffset], 'the commands of an entry');
      const keys = list.length === 0 ? null : (peer.stateMachine.keysToRead?.(list, isWhole) ?? null);
      if (keys !== null) keysToRead.push({ peer, entryOffset, keys });
    }
  }
  return keysToRead;
}

/**
 * See StateMachineHooks.rejectUnreadable(). An entry that is replayed after a restart has no proposer. It may
 * have been acknowledged, so it must not be rejected. Nor may an entry after a membership change, which a new
 * member would apply.
 */
export function rejectUnreadable({ peer, entryOffset }: KeysToRead): boolean {
  const entry = peer.backlog[entryOffset];
  if (peer.stopped || entry === undefined || peer.proposedCommands(entry.index, entry.term) === null) return false;
  if (peer.backlog.slice(0, entryOffset).some(({ type }) => type !== EntryType.EntryNormal)) return false;
  return peer.stateMachine.rejectUnreadable?.(entry.index) === true;
}

/** Returns true if all commands are client writes, as in nearly all entries. */
export function areClientCommands(commands: readonly Command[]): boolean {
  for (const { kind } of commands) if (kind !== 'write') return false;
  return true;
}
