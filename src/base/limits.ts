import { assert } from './assert.js';

/** Limits that clients and servers share. Each component also has its own limits.ts. */

/** The size of a user key: large enough for paths and composite keys, small enough for in-memory indexes. */
export const keyBytesMax = 4 * 1024;
/** The size of a value. It must fit in one Raft entry, one frame and one engine batch. */
export const valueBytesMax = 8 * 1024 * 1024;
/** The total size of a WriteCommand's keys and values. It allows a compare-and-swap of the largest values. */
export const commandBytesMax = 2 * (valueBytesMax + keyBytesMax);
/** Mutations per WriteCommand, and keys per BatchGet. */
export const commandOpsMax = 4096;
/** Mutations per WriteCommand that load a whole entry. An expiry change, for example, copies the value. */
export const fullEntryReadsMax = 16;
/** The minimum that each such mutation counts toward commandBytesMax. */
export const fullEntryReadBytes: number = commandBytesMax / fullEntryReadsMax;
/**
 * How long a cross-shard transaction may take from its first prepare step to its commit, in milliseconds by
 * the shards' clocks. It allows for an election. All stores and clients of a cluster need the same value.
 */
export const transactionMsMax: number = 5_000;
/** The upper limit to which a large transaction may extend transactionMsMax. */
export const transactionLifetimeMsMax = 60_000;
/** Ranges that one step of a transaction locks. A transaction may have many steps. */
export const lockedRangesMax = 256;
/** Keys and ranges of a reservation in one shard. A transaction with more reserves one range around them. */
export const reservedKeysMax = commandOpsMax;
/** How long a reservation lasts without renewal, and thus how long a dead client delays others. */
export const reservationMs = 1_000;
/** How long a retry hold lasts: many times a read and a write. It doubles for a writer that was too slow. */
export const retryHoldMs = 50;
export const retryHoldMsMax = 400;
/** How long a failed checked write waits for a shard's hold. It bounds the delay if no retry follows. */
export const retryHoldWaitMsMax = 2_000;
/**
 * Maximum writes after the first in a write run (a batch of queued writes to the same keys). It is a quarter
 * of the sequence numbers that a shard keeps per session.
 */
export const followingWritesMax = 1_023;
/** Maximum bytes of a write run with more than one write. It equals the usual size limit of a Raft entry. */
export const writeRunBytesMax = 1024 * 1024;
/** The size of a gRPC frame in either direction. It holds the largest command with its framing. */
export const frameBytesMax = 64 * 1024 * 1024;
/** Rows that one Scan page may hold. */
export const scanRowsMax = 10_000;
/** Rows per Scan page if the caller specifies no limit. */
export const scanRowsDefault = 1_000;
/** Bytes of one Scan page; the page ends early beyond it. */
export const scanBytesMax = 4 * 1024 * 1024;
/** Hash shards of one keyspace: one per Redis Cluster slot. */
export const hashShardsMax = 16_384;
/** The longest TTL, in milliseconds: a hundred years. */
export const expireInMsMax = 100 * 366 * 24 * 60 * 60 * 1000;
/** The latest time at which an entry may expire, in milliseconds since the Unix epoch: the year 2200. */
export const expiresAtMsMax = 7_258_118_400_000;
/** Added to a recovered shard's term and epoch. The lost replicas cannot have advanced this far. */
export const recoveryTermIncrement: number = 1_000_000;
/** The shortest and the longest retention of a keyspace's history, in milliseconds. */
export const retainMsMin = 1_000;
export const retainMsMax = 366 * 24 * 60 * 60 * 1000;
/** The interval at which old history is trimmed, in milliseconds. Each trim wakes a shard that has had writes. */
export function historyStepMs(retainMs: number): number {
  return Math.max(1_000, retainMs / 16);
}
/** How long a hold on a keyspace's history lasts at most without a renewal, in milliseconds. */
export const holdTtlMsMax = 24 * 60 * 60 * 1000;
/** How long a store keeps the view of a read snapshot or a backup's copy that its client does not use. */
export const viewIdleMs = 60_000;
/** The longest keyspace name. */
export const keyspaceNameBytesMax = 128;
/** Maximum placement member addresses that a client or a store keeps. */
export const placementMembersMax = 32;
/** The size of an access token. Skerry's tokens have about 50 bytes. */
export const tokenBytesMax = 256;
/** The timeout of a call to one placement member, in milliseconds. It is long enough for an election. */
export const placementCallTimeoutMs = 3_000;
/** The minimum scrub rate, in bytes per second. A lower rate would keep engine views open for days. */
export const scrubBytesPerSecondMin = 64 * 1024;
/** The longest delay of a timer, about 25 days. Node.js treats a longer one as 1 ms. */
export const timerDelayMsMax: number = 2 ** 31 - 1;

/** The resolution of operation deadlines, in milliseconds. */
export const wheelTickMs = 10;
/** Slots of a timing wheel; a power of two. Longer deadlines take more than one rotation. */
export const wheelSlots = 1_024;

assert(commandBytesMax * 2 <= frameBytesMax, 'a command of the largest size fits a frame with its framing');
assert(scanBytesMax + valueBytesMax + keyBytesMax <= frameBytesMax, 'a scan page fits a frame');
assert((wheelSlots & (wheelSlots - 1)) === 0, 'the wheel has a power of two of slots');

/** A client marks a retry as recent for at most this long after the first attempt, in milliseconds. */
export const recentRetryMsMax = 3 * 60_000;

/** The longest CPU profile that a server records. */
export const profileMsMax = 60_000;
/** The interval at which a server repeats a lasting problem in its log, in milliseconds. */
export const repeatedLogMs = 60_000;
/** The lasting problems that one part of a server tells apart. With more, it logs some of them more often. */
export const repeatedProblemsMax = 1_024;
/** A server is abandoned if its graceful shutdown takes this many milliseconds, as with a hung disk. */
export const serverCloseMsMax = 15_000;
