import { assert } from '../../../base/assert.js';
import { scanRowsDefault } from '../../../base/limits.js';
import { type KeySpan, noKey } from '../../../model/encoded_key.js';
import {
  compareClaims,
  compareRecords,
  fencedReason,
  incompleteReason,
  isStandby,
  readOnlyReason,
} from '../../../model/mirror_state.js';
import type { HistoryResult } from '../../../gen/skerry/v1/history.js';
import { type MirrorClaim, type MirrorCommand, type MirrorPeer, MirrorRecord } from '../../../gen/skerry/v1/mirror.js';
import { encodeGenerated } from '../../../net/wire/generated_messages.js';
import { anyRevision, type Mutation } from '../../../net/wire/kv_codec.js';
import { SkerryError } from '../../errors.js';
import type { OperationOptions } from '../arguments.js';
import { toBatchContext, toTimeLimits } from '../call.js';
import type { ClientCore } from '../client_core.js';
import { deleteSpan } from '../delete_range.js';
import { consistencyLinearizable } from '../router/consistency.js';
import { fetchPage, rangeAfter } from '../router/range_scan.js';
import { commitAtomically } from '../transactions/commit.js';
import { guardCopies } from './collection_guards.js';
import { callShards, hasReason, highest, readTimeline, wholeKeyspace } from './history_calls.js';

/** The mirroring state of a keyspace, combined from all its shards. */
export interface MirrorState {
  readonly claim: MirrorClaim | undefined;
  /** Undefined if the keyspace was never mirrored. */
  readonly record: MirrorRecord | undefined;
  /** The time since the record was stored, and since the claim was renewed. A released claim is very old. */
  readonly recordAgeMs: number;
  readonly claimAgeMs: number;
  /** False while a change of the role has reached only some shards. */
  readonly isUniform: boolean;
  /** True if a shard may have lost writes of the mirror in an unsafe recovery or a restore. */
  readonly hasRecoveredShard: boolean;
  /** The lowest time and the highest revision of the shards. */
  readonly timeMs: number;
  readonly revision: number;
  /** It is below a revision that was closed only if a shard has gone back to an older copy. */
  readonly lowestRevision: number;
  /** The highest values of these fields of HistoryResult, or 0. */
  readonly restoredAtMs: number;
  readonly recoveredUpTo: number;
  /** The digest of the keyspace's timelines, or null below cluster version 9. */
  readonly timeline: number | null;
  /** How far the revision of any shard is ahead of its time. */
  readonly revisionLeadMs: number;
  readonly shards: number;
  /** The retention of the history, and the revision above which it is complete, or null if it is off. */
  readonly retainMs: number;
  readonly availableAfter: number | null;
}

export interface MirrorWrite {
  readonly mutations: readonly Mutation[];
  /** The write gets a higher revision than this. */
  readonly after: number;
  /** It is stored atomically with the mutations. */
  readonly record?: MirrorRecord;
}

export const firstShard: KeySpan = { startKey: noKey, endKey: Buffer.of(0) };

/** Marks a write of a mirror that carries no record. */
const noRecord = noKey;
/** A write needs a key. This check routes one without mutations, and always passes. */
const anyCheck = { key: Buffer.of(0), revision: anyRevision };

/**
 * The calls with which `skerry mirror` reads and changes the state in mirror.proto, and writes to a standby.
 * A write fails with the reason MIRROR_FENCED unless this client's session holds the claim.
 */
export class MirrorAccess {
  readonly #binding: { readonly core: ClientCore };

  constructor(binding: { readonly core: ClientCore }) {
    this.#binding = binding;
  }

  /** Returns a claim of this client that is higher than `current`. */
  claimAbove(current: MirrorClaim | undefined): MirrorClaim {
    const { sessionId } = this.#binding.core;
    if (sessionId !== 0) return { epoch: (current?.epoch ?? 0) + 1, sessionId };
    throw new SkerryError('PLACEMENT_UNAVAILABLE', 'placement has not opened a session yet', { retryable: true });
  }

  /** How often the client has connected to a store. It grows before a restarted store can respond. */
  get connectionsOpened(): number {
    return this.#binding.core.connectionsOpened;
  }

  /** This keyspace, as the record of the other side names it. */
  toPeer(): MirrorPeer {
    const { clusterId, keyspace, address } = this.#binding.core;
    return { clusterId, keyspaceId: keyspace.keyspaceId, name: keyspace.name, placement: address };
  }

  encodeKey(userKey: Buffer): Buffer {
    return this.#binding.core.encodedKey(userKey);
  }

  async inspect(options: OperationOptions, span?: KeySpan): Promise<MirrorState> {
    const results = await this.#callShards({ $case: 'status', value: false }, options, span);
    return combine(results);
  }

  /** Resolves when every change up to the revision has been applied, and all later ones are above it. */
  async close(revision: number, options: OperationOptions): Promise<void> {
    await this.#callShards({ $case: 'close', value: revision }, options);
  }

  /** Applies a command to every shard of a span. It needs the admin grant on the keyspace. */
  async command(command: Partial<MirrorCommand>, options: OperationOptions, span?: KeySpan): Promise<MirrorState> {
    const value = { claim: undefined, record: undefined, release: false, ...command };
    const results = await this.#callShards({ $case: 'mirror', value }, options, span);
    const state = combine(results);
    if (compareClaims(state.claim, value.claim) === 0) return state;
    const message = 'another mirror or a promotion has taken over the keyspace';
    throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: fencedReason } });
  }

  /** Writes atomically, across shards if necessary. The keys are user keys. Returns the revision. */
  async write({ mutations, after, record }: MirrorWrite, options: OperationOptions): Promise<number> {
    const mirror = record === undefined ? noRecord : encodeGenerated(MirrorRecord, record);
    const checks = mutations.length === 0 ? [anyCheck] : [];
    const { core } = this.#binding;
    await guardCopies(core, mutations, options);
    // A transaction would have to roll back if it met a lock of the previous one.
    await core.locks.waitUntilUnlocked();
    const result = await commitAtomically(toBatchContext(core, options), { mutations, checks, after, mirror });
    assert(result.applied, 'a write of a mirror has no check that can fail');
    return result.revision;
  }

  /** Deletes a span of encoded keys, shard by shard. */
  deleteSpan(span: KeySpan, options: OperationOptions): Promise<void> {
    return deleteSpan(toBatchContext(this.#binding.core, options), span, { mirror: noRecord });
  }

  /** Returns the user keys in a span of encoded keys, or null if there are more than `limit`. */
  async listKeys(span: KeySpan, limit: number, options: OperationOptions): Promise<Buffer[] | null> {
    const { core } = this.#binding;
    const request = {
      prefix: noKey,
      reverse: false,
      keysOnly: true,
      pageSize: scanRowsDefault,
      consistency: consistencyLinearizable,
      time: toTimeLimits(core, options),
      signal: options.signal,
    };
    const keys: Buffer[] = [];
    for (let rest: KeySpan | null = span; rest !== null && keys.length <= limit;) {
      const page = await fetchPage(core, request, rest, Infinity);
      for (const { key } of page.rows) keys.push(Buffer.from(key));
      rest = rangeAfter(page, rest, false);
    }
    return keys.length <= limit ? keys : null;
  }

  #callShards(
    request: Parameters<typeof callShards>[2],
    options: OperationOptions,
    span = wholeKeyspace,
  ): Promise<HistoryResult[]> {
    const { core } = this.#binding;
    return callShards(core, span, request, { time: toTimeLimits(core, options), signal: options.signal });
  }
}

/** Whether a request failed because its keyspace is a standby, or is frozen for a switchover. */
export function isMirrorRejection(error: unknown): boolean {
  return hasReason(error, readOnlyReason) || hasReason(error, incompleteReason);
}

function combine(results: readonly HistoryResult[]): MirrorState {
  const mirrors = results.flatMap(({ mirror }) => mirror ?? []);
  const claim = mirrors.toSorted((a, b) => compareClaims(a.claim, b.claim)).at(-1)?.claim;
  const newest = results.toSorted((a, b) => compareRecords(a.mirror?.record, b.mirror?.record)).at(-1);
  const record = newest?.mirror?.record;
  const lowest = (valueOf: (result: HistoryResult) => number): number =>
    results.reduce((least, result) => Math.min(least, valueOf(result)), Infinity);
  const logStarts = results.flatMap(({ logFrom }) => logFrom ?? []);
  // A mirror sets its cursor only after every shard has a record, so a shard without one was recreated.
  const hasCursor = (record?.cursor ?? 0) > 0;
  const isDamaged = ({ mirror }: HistoryResult): boolean =>
    mirror?.record === undefined ||
    mirror.record.isDamaged ||
    // A shard that has missed a promotion may also have lost the mirror's last writes.
    ((isStandby(record) || mirror.record.role !== record?.role) && mirror.predatesTimeline === true);
  return {
    claim,
    record,
    recordAgeMs: newest?.mirror === undefined ? 0 : Math.max(0, newest.timeMs - newest.mirror.recordedAtMs),
    // A time repair can leave a renewal in the future, which must not look recent forever.
    claimAgeMs: lowest(({ timeMs, mirror }) => Math.abs(timeMs - (mirror?.claimedAtMs ?? 0))),
    isUniform: results.every(({ mirror }) => mirror?.record?.role === record?.role),
    hasRecoveredShard: hasCursor && results.some(isDamaged),
    timeMs: lowest(({ timeMs }) => timeMs),
    revision: highest(results.map(({ revision }) => revision)),
    lowestRevision: lowest(({ revision }) => revision),
    restoredAtMs: highest(results.map(({ restoredAtMs = 0 }) => restoredAtMs)),
    recoveredUpTo: highest(results.map(({ recoveredUpTo = 0 }) => recoveredUpTo)),
    timeline: readTimeline(results),
    revisionLeadMs: highest(results.map(({ revision, timeMs }) => revision / 1000 - timeMs)),
    shards: results.length,
    retainMs: lowest(({ retainMs }) => retainMs),
    availableAfter: logStarts.length === results.length ? highest(logStarts) : null,
  };
}
