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
  readonly job: ApplyJob;
  readonly keys: readonly Buffer[];
}

/** See StateMachineHooks.keysToRead(). */
export function collectKeysToRead(jobs: readonly ApplyJob[], isWhole = false): readonly KeysToRead[] {
  const keysToRead: KeysToRead[] = [];
  for (const job of jobs) {
    const { peer, commands } = job;
    if (peer.stopped) continue;
    for (const list of commands) {
      const keys = list.length === 0 ? null : (peer.stateMachine.keysToRead?.(list, isWhole) ?? null);
      if (keys !== null) keysToRead.push({ peer, job, keys });
    }
  }
  return keysToRead;
}

/**
 * See StateMachineHooks.rejectUnreadable(). An entry that is replayed after a restart has no proposer. It may
 * have been acknowledged, so it must not be rejected.
 */
export function rejectUnreadable({ peer, commands, isClientOnly }: ApplyJob): boolean {
  const entries = peer.backlog.slice(0, commands.length);
  const last = entries.at(-1);
  if (peer.stopped || !isClientOnly || last === undefined) return false;
  const areNew = entries.every(
    ({ index, term, data }) => data.length === 0 || peer.proposedCommands(index, term) !== null,
  );
  return areNew && peer.stateMachine.rejectUnreadable?.(last.index) === true;
}

/** Returns true if all commands are client writes, as in nearly all entries. */
export function areClientCommands(commands: readonly Command[]): boolean {
  for (const { kind } of commands) if (kind !== 'write') return false;
  return true;
}
