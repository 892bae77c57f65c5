import type { Command } from '../../../net/wire/entry_codec.js';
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
  readonly keys: readonly Buffer[];
}

/** See StateMachineHooks.keysToRead(). */
export function collectKeysToRead(jobs: readonly ApplyJob[], isWhole = false): readonly KeysToRead[] {
  const keysToRead: KeysToRead[] = [];
  for (const { peer, commands } of jobs) {
    if (peer.stopped) continue;
    for (const list of commands) {
      const keys = list.length === 0 ? null : (peer.stateMachine.keysToRead?.(list, isWhole) ?? null);
      if (keys !== null) keysToRead.push({ peer, keys });
    }
  }
  return keysToRead;
}

/** Returns true if all commands are client writes, as in nearly all entries. */
export function areClientCommands(commands: readonly Command[]): boolean {
  for (const { kind } of commands) if (kind !== 'write') return false;
  return true;
}
