import { followingWritesMax, writeRunBytesMax } from '../../src/base/limits.js';
import { invalidArgument, type TypedError } from '../../src/model/wire_errors.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import { contentBytes, decodeWriteCommand, type WireOp } from '../../src/net/wire/kv_codec.js';
import { mayBeInRun, needsChain } from '../../src/net/wire/write_run_rules.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import { ShardWrite } from '../shard/shard_write.js';
import type { WriteOutcome } from '../shard/write_outcome.js';

/**
 * A write run is several writes of one session, sent as one operation
 * (docs/internals/protocol.md). Each becomes an ordinary command with its own sequence and revision.
 * src/net/wire/write_run_rules.ts explains why none of them can overtake another.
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
  if (followingWrites.length > followingWritesMax || contentBytes(op) > writeRunBytesMax) {
    const message = `a write run can have at most ${followingWritesMax + 1} writes and ${writeRunBytesMax} bytes`;
    return invalidArgument('following_writes', 'BATCH_TOO_LARGE', message);
  }
  const commands: Command[] = [];
  let previous = first;
  for (const bytes of followingWrites) {
    const write = new ShardWrite(decodeWriteCommand(bytes), keys);
    if (!mayFollow(previous, write)) {
      const message =
        'a write run allows only sets, deletes and counter operations on the same keys or with `follows`, ' +
        'of one session and shard version, and in sequence order';
      return invalidArgument('following_writes', 'MALFORMED', message);
    }
    if (!isAcceptable(write)) break;
    commands.push({ kind: 'write', bytes, content: write });
    previous = write;
  }
  return commands;
}

function mayFollow({ command: previous }: ShardWrite, { command }: ShardWrite): boolean {
  if (!mayBeInRun(previous.mutations, previous) || !mayBeInRun(command.mutations, command)) return false;
  const isOrdered =
    command.follows === undefined
      ? previous.follows === undefined && !needsChain(previous, command)
      : command.follows === previous.sequence;
  if (!isOrdered) return false;
  // A merge must reject all later writes of a run if it rejects one.
  if (command.shardVersion !== previous.shardVersion) return false;
  return command.sessionId === previous.sessionId && command.sequence > previous.sequence;
}

/**
 * Whether a run consists of single unconditional sets and deletes. Their revisions are then the whole result.
 */
export function isPlainRun(first: ShardWrite, following: readonly Command[]): boolean {
  return isPlain(first) && following.every(({ content }) => isPlain(content as ShardWrite));
}

function isPlain({ command, mutations, checkKeys }: ShardWrite): boolean {
  return mutations.length === 1 && mutations[0]?.kind !== 'fold' && checkKeys.length === 0 && command.report !== true;
}

const finalKinds = ['written', 'conflict', 'counterFailed', 'guarded'] as const;

/** An outcome that is final. The client sends a write with any other outcome again. */
export type FinalOutcome = Extract<WriteOutcome, { kind: (typeof finalKinds)[number] }>;

/** Returns the outcomes of a run up to the first one that is not final. */
export function finalOutcomes(outcomes: readonly WriteOutcome[]): FinalOutcome[] {
  const final: FinalOutcome[] = [];
  for (const outcome of outcomes) {
    if (!(finalKinds as readonly string[]).includes(outcome.kind)) break;
    final.push(outcome as FinalOutcome);
  }
  return final;
}

/** Returns the revisions of the leading writes of a run that were applied. */
export function leadingRevisions(outcomes: readonly WriteOutcome[]): number[] {
  const revisions: number[] = [];
  for (const outcome of outcomes) {
    if (outcome.kind !== 'written') break;
    revisions.push(outcome.revision);
  }
  return revisions;
}
