import { AdminCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Group, ProposalOutcome } from '../../src/multiraft/host.js';
import { encodeWriteCommand, type Mutation } from '../../src/wire/kv_codec.js';
import { UnknownCommandError } from './unknown_command.js';

/** What a store proposes by itself. `done` is called as Group.propose() says. */
type Done = (outcome: ProposalOutcome) => void;

export function proposeAdmin(group: Group, command: NonNullable<AdminCommand['command']>, done: Done): void {
  group.propose({ kind: 'admin', bytes: Buffer.from(AdminCommand.encode({ command }).finish()) }, done);
}

/** Without a session: it may take effect twice. Like every write it moves the shard's clock, even empty. */
export function proposeWrite(group: Group, mutations: readonly Mutation[], done: Done): void {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations };
  group.propose({ kind: 'write', bytes: encodeWriteCommand(command) }, done);
}

/** @throws UnknownCommandError */
export function decodeAdmin(bytes: Buffer): NonNullable<AdminCommand['command']> {
  const command = decoded(AdminCommand, bytes)?.command;
  if (command === undefined) throw new UnknownCommandError('an unknown administrative command');
  return command;
}

/** undefined: malformed bytes. Every replica answers them alike, or refuses their change. */
export function decoded<T>(message: { decode(bytes: Buffer): T }, bytes: Buffer): T | undefined {
  try {
    return message.decode(bytes);
  } catch {
    return undefined;
  }
}
