import { followingWritesMax, writeRunBytesMax } from '../../base/limits.js';
import { writeFramingBytesMax } from '../limits.js';
import type { AttemptRun, WriteOperation } from './operation.js';
import type { SessionWrites } from './session_writes.js';

/**
 * The sets and deletes that wait behind a write at its key, sent along with one attempt of that write.
 * Otherwise each of them would take a Raft round. The store applies each with its own sequence and revision
 * (docs/protocol.md, "Write runs").
 *
 * The followers keep their places in the key's queue, their deadlines and their signals. Whichever of them
 * an attempt does not complete is sent later, like any waiting write.
 */
export class WriteRun implements AttemptRun {
  readonly followers: readonly WriteOperation[];
  revisions: readonly number[] = [];
  readonly #writes: SessionWrites;

  private constructor(followers: readonly WriteOperation[], writes: SessionWrites) {
    this.followers = followers;
    this.#writes = writes;
  }

  /**
   * Numbers and encodes the writes that can follow `first`; null: there are none. Call it before `first` is
   * encoded.
   */
  static begin(
    first: WriteOperation,
    queued: Iterable<WriteOperation>,
    writes: SessionWrites,
    nowMs: number,
  ): WriteRun | null {
    const followers = followersOf(first, queued, nowMs);
    if (followers.length === 0) return null;
    // A first attempt has consecutive sequences, so a shard's floor cannot expire only a part of the run.
    if (!first.maybeApplied) writes.renumber(first);
    for (const write of [first, ...followers]) writes.settleIn(write, first.shardId);
    for (const follower of followers) {
      follower.isFollowing = true;
      follower.shardId = first.shardId;
      follower.attempts++;
      follower.encode(writes.session);
    }
    return new WriteRun(followers, writes);
  }

  /** Ends the attempt for the followers that are not done. `isUncertain`: it may have taken effect. */
  end(isUncertain: boolean): void {
    for (const follower of this.followers) {
      follower.isFollowing = false;
      if (follower.done) continue;
      follower.maybeApplied ||= isUncertain;
      if (!follower.maybeApplied) this.#writes.renumber(follower);
    }
  }

  /**
   * The store ignores followers, as older releases do, or it has rejected the first write. Sending them along
   * with each other again would cost a quadratic number of bytes.
   */
  separate(): void {
    for (const follower of this.followers) follower.isSentAlone = true;
  }
}

function followersOf(first: WriteOperation, queued: Iterable<WriteOperation>, nowMs: number): WriteOperation[] {
  const followers: WriteOperation[] = [];
  if (!first.isPlain || first.isSentAlone) return followers;
  let bytes = first.bytes + writeFramingBytesMax;
  for (const write of queued) {
    bytes += write.bytes + writeFramingBytesMax;
    if (followers.length === followingWritesMax || bytes > writeRunBytesMax) break;
    // An abandoned write may still arrive, so later ones wait until the shard's floor has passed it.
    if (write.done || !write.isPlain || write.deadlineMs <= nowMs) break;
    // A shard may expire a retry and apply a first attempt, so a run has only one of the two kinds.
    if (write.maybeApplied !== first.maybeApplied) break;
    followers.push(write);
  }
  return followers;
}
