import { followingWritesMax, writeRunBytesMax } from '../../src/base/limits.js';
import { invalidArgument, type TypedError } from '../../src/base/wire_errors.js';
import type { Command } from '../../src/wire/entry_codec.js';
import { contentBytesOf, decodeWriteCommand, type WireOp } from '../../src/wire/kv_codec.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import { ShardWrite } from '../shard/shard_write.js';
import type { WriteOutcome } from '../shard/write_outcome.js';

/**
 * A write run is several unconditional writes of one session to one key, sent as one operation
 * (docs/protocol.md). Each becomes an ordinary command with its own sequence and revision, so the log needs
 * no new format. The commands are adjacent in one Raft entry. A lock or a split that stops one of them
 * therefore stops all later ones too, and none can overtake another.
 */

/**
 * The commands that follow `first`, up to the first one that is not acceptable. The client sends that one
 * again and gets its error then.
 * @throws WireError
 */
export function followingCommands(
  op: WireOp,
  first: ShardWrite,
  keys: ShardKeys,
  isAcceptable: (write: ShardWrite) => boolean,
): Command[] | TypedError {
  const { followingWrites = [] } = op;
  if (followingWrites.length > followingWritesMax || contentBytesOf(op) > writeRunBytesMax) {
    const message = `a write run has at most ${followingWritesMax + 1} writes and ${writeRunBytesMax} bytes`;
    return invalidArgument('following_writes', 'BATCH_TOO_LARGE', message);
  }
  const commands: Command[] = [];
  let previous = first;
  for (const bytes of followingWrites) {
    const write = new ShardWrite(decodeWriteCommand(bytes), keys);
    if (!mayFollow(previous, write)) {
      const message =
        'a write run allows only unconditional sets and deletes of one key and session, in sequence order';
      return invalidArgument('following_writes', 'MALFORMED', message);
    }
    if (!isAcceptable(write)) break;
    commands.push({ kind: 'write', bytes, content: write });
    previous = write;
  }
  return commands;
}

/** With one key and one session, the authorization of the first write holds for all. */
function mayFollow(previous: ShardWrite, write: ShardWrite): boolean {
  if (!isUnconditional(previous) || !isUnconditional(write) || !write.keyAt(0).equals(previous.keyAt(0))) return false;
  const { sessionId, sequence } = previous.command;
  return write.command.sessionId === sessionId && write.command.sequence > sequence;
}

function isUnconditional({ command, mutations, checkKeys, step }: ShardWrite): boolean {
  const kind = mutations.length === 1 ? mutations[0]?.kind : null;
  const hasConditions = checkKeys.length > 0 || step !== null || command.report === true || (command.after ?? 0) > 0;
  return (kind === 'set' || kind === 'delete') && !hasConditions;
}

/** Returns the revisions of the leading writes of a run that were applied. */
export function revisionsOf(outcomes: readonly WriteOutcome[]): number[] {
  const revisions: number[] = [];
  for (const outcome of outcomes) {
    if (outcome.kind !== 'written') break;
    revisions.push(outcome.revision);
  }
  return revisions;
}
