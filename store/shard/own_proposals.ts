import { AdminCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Group, ProposalOutcome } from '../../src/consensus/host/host.js';
import { createCommand } from '../../src/net/wire/entry_codec.js';
import { encodeWriteCommand, type Mutation } from '../../src/net/wire/kv_codec.js';
import { UnknownCommandError } from './unknown_command.js';

/** The callback of a proposal that the store makes itself. See Group.propose(). */
type Done<Result> = (outcome: ProposalOutcome<Result>) => void;

export function proposeAdmin<Result>(
  group: Group<Result>,
  command: NonNullable<AdminCommand['command']>,
  done: Done<Result>,
): void {
  group.propose({ kind: 'admin', bytes: Buffer.from(AdminCommand.encode({ command }).finish()) }, done);
}

/**
 * Proposes a write without a session, so it is not deduplicated. Even an empty write advances the clock, and
 * raises the revision above `after`.
 */
export function proposeWrite<Result>(
  group: Group<Result>,
  mutations: readonly Mutation[],
  done: Done<Result>,
  after = 0,
): void {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations, after };
  group.propose(createCommand('write', encodeWriteCommand(command)), done);
}

/** @throws UnknownCommandError */
export function decodeAdmin(bytes: Buffer): NonNullable<AdminCommand['command']> {
  const command = tryDecode(AdminCommand, bytes)?.command;
  if (command === undefined) throw new UnknownCommandError('an unknown administrative command');
  return command;
}

/** Returns undefined for malformed bytes, which every replica then handles in the same way. */
export function tryDecode<T>(message: { decode(bytes: Buffer): T }, bytes: Buffer): T | undefined {
  try {
    return message.decode(bytes);
  } catch {
    return undefined;
  }
}
