import { followingWritesMax, writeRunBytesMax } from '../../../base/limits.js';
import type { Error as ErrorReply } from '../../../gen/skerry/v1/error.js';
import {
  decodeErrorResult,
  decodeRunResult,
  decodeWriteResult,
  ResultKind,
  WireError,
  type WireResult,
  type WriteResult,
} from '../../../net/wire/kv_codec.js';
import { needsChain, type RunMember } from '../../../net/wire/write_run_rules.js';
import type { AttemptRun, WriteOperation } from './operation.js';
import type { SessionWrites } from './session_writes.js';

/** Whether all keys of the write are in the shard of the run. */
export type ChainTest = (write: WriteOperation) => boolean;

/**
 * A write run batches the writes that are queued behind a write to one of its keys, and sends them with one
 * attempt of that write. Otherwise each would need its own Raft round. The store applies each with its own
 * sequence number, and returns its own revision and result (docs/internals/protocol.md, "Write runs").
 *
 * The batched writes keep their queue positions, deadlines and signals. Any that the attempt does not
 * complete are sent later, like other queued writes.
 */
export class WriteRun implements AttemptRun {
  readonly batchedWrites: readonly WriteOperation[];
  outcomes: readonly (WriteResult | ErrorReply)[] = [];
  readonly #writes: SessionWrites;

  private constructor(batchedWrites: readonly WriteOperation[], writes: SessionWrites) {
    this.batchedWrites = batchedWrites;
    this.#writes = writes;
  }

  /**
   * Numbers and encodes the writes that can follow `first`. Returns null if there are none. Call it before
   * `first` is encoded.
   */
  static begin(
    first: WriteOperation,
    queued: Iterable<WriteOperation>,
    mayChain: ChainTest,
    writes: SessionWrites,
    nowMs: number,
  ): WriteRun | null {
    const batchedWrites = selectBatchedWrites(first, queued, mayChain, nowMs);
    if (batchedWrites.length === 0) return null;
    // A first attempt uses consecutive sequence numbers, so a shard's watermark cannot expire only a part of
    // the run.
    if (!first.maybeApplied) writes.renumber(first);
    for (const write of [first, ...batchedWrites]) writes.assignToShard(write, first.shardId);
    let previous = first;
    let isChained = false;
    for (const batched of batchedWrites) {
      batched.joinRun(first);
      isChained ||= needsChain(toRunMember(previous), toRunMember(batched));
      batched.encode(writes.session, isChained ? previous.sessionEntry.sequence : 0);
      previous = batched;
    }
    return new WriteRun(batchedWrites, writes);
  }

  unpack(body: Buffer): WireResult | null {
    const [first = null, ...rest] = decodeRunResult(body);
    this.outcomes = rest.map((result) => {
      if (result.kind === ResultKind.write) return decodeWriteResult(result.body);
      if (result.kind === ResultKind.error) return decodeErrorResult(result.body);
      throw new WireError('the result of a write run contains something other than a write or an error');
    });
    return first;
  }

  /** Ends the attempt for the unfinished batched writes. `isUncertain` means that it may have been applied. */
  end(isUncertain: boolean): void {
    for (const batched of this.batchedWrites) {
      batched.leaveRun(isUncertain);
      if (!batched.done && !batched.maybeApplied) this.#writes.renumber(batched);
    }
  }

  /**
   * Stops the batched writes from forming another run, because the store has rejected the first write.
   * Resending them together each time would cost a quadratic number of bytes.
   */
  separate(): void {
    for (const batched of this.batchedWrites) batched.sendAlone();
  }
}

function selectBatchedWrites(
  first: WriteOperation,
  queued: Iterable<WriteOperation>,
  mayChain: ChainTest,
  nowMs: number,
): WriteOperation[] {
  const batchedWrites: WriteOperation[] = [];
  if (!first.mayJoinRun || first.isSentAlone) return batchedWrites;
  const firstMember = toRunMember(first);
  let bytes = first.encodedBytesMax;
  for (const write of queued) {
    bytes += write.encodedBytesMax;
    if (batchedWrites.length === followingWritesMax || bytes > writeRunBytesMax) break;
    // An abandoned write may still arrive, so later ones wait until the shard's watermark has passed it.
    if (write.done || !write.mayJoinRun || write.deadlineMs <= nowMs) break;
    const member = toRunMember(write);
    if (needsChain(firstMember, member) && !mayChain(write)) break;
    // A shard may reject a retry as expired but apply a first attempt, so a run never mixes the two.
    if (write.maybeApplied !== first.maybeApplied) break;
    batchedWrites.push(write);
  }
  return batchedWrites;
}

function toRunMember({ mutations, conditions: { checks = [] } }: WriteOperation): RunMember {
  return { mutations, checks };
}
