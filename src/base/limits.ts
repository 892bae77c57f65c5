import { assert } from './assert.js';

/** Limits that clients and servers share. Each part has its own limits.ts beside it. */

/** A user key. Large enough for paths and composite keys, small enough to keep in memory indexes. */
export const keyBytesMax = 4 * 1024;
/** A value. One value must fit a Raft entry, a frame and an engine batch without paging. */
export const valueBytesMax = 8 * 1024 * 1024;
/** All keys and values of a WriteCommand, unframed: room to swap a value of the largest size for another. */
export const commandBytesMax = 2 * (valueBytesMax + keyBytesMax);
/** Mutations of one WriteCommand, keys of one BatchGet. */
export const commandOpsMax = 4096;
/** Mutations of one WriteCommand that take whole entries: a new expiry copies the value, large or small. */
export const wholeEntriesMax = 16;
/** So much each of them counts at least towards commandBytesMax. */
export const wholeEntryBytes: number = commandBytesMax / wholeEntriesMax;
/**
 * How long a cross-shard transaction may take from its first prepare step to its commit, in milliseconds by
 * the shards' clocks. It allows for an election. All stores and clients of a cluster need the same value.
 */
export const transactionMsMax: number = 5_000;
/** Writes that may follow the first one in a write run: a quarter of what a shard remembers of a session. */
export const followingWritesMax = 1_023;
/** Bytes of a write run with more than one write. It is one Raft entry, whose usual limit this is. */
export const writeRunBytesMax = 1024 * 1024;
/** One gRPC frame, either way. Holds the largest command with its framing. */
export const frameBytesMax = 64 * 1024 * 1024;
/** Rows that one Scan page may hold. */
export const scanRowsMax = 10_000;
/** Rows of a Scan page when the caller names no limit. */
export const scanRowsDefault = 1_000;
/** Bytes of one Scan page; the page ends early beyond it. */
export const scanBytesMax = 4 * 1024 * 1024;
/** Hash shards of one keyspace: one per Redis Cluster slot. */
export const hashShardsMax = 16_384;
/** Hash shards of a keyspace when the creator names no number. */
export const hashShardsDefault = 16;
/** The longest time after which an entry may expire, milliseconds: a hundred years. */
export const expireInMsMax = 100 * 366 * 24 * 60 * 60 * 1000;
/** The latest time at which an entry may expire, milliseconds since the Unix epoch: the year 2200. */
export const expiresAtMsMax = 7_258_118_400_000;
/** The longest keyspace name. */
export const keyspaceNameBytesMax = 128;
/** Addresses of placement members that a client or a store knows at a time. */
export const placementMembersMax = 32;
/** Bytes of a token. Ours have some 50. */
export const tokenBytesMax = 256;
/** One call to a placement member, milliseconds; then another is asked. Enough for an election. */
export const placementCallTimeoutMs = 3_000;
/** The lowest speed of comparing replicas, bytes per second. With a lower one, views stay open for days. */
export const scrubBytesPerSecondMin = 64 * 1024;
/** Deadlines of operations fire to within one tick, milliseconds. */
export const wheelTickMs = 10;
/** Slots of a timing wheel; a power of two. Longer deadlines go round more than once. */
export const wheelSlots = 1_024;

assert(commandBytesMax * 2 <= frameBytesMax, 'a command of the largest size fits a frame with its framing');
assert(scanBytesMax + valueBytesMax + keyBytesMax <= frameBytesMax, 'a scan page fits a frame');
assert((wheelSlots & (wheelSlots - 1)) === 0, 'the wheel has a power of two of slots');
