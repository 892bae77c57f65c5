import { availableParallelism } from 'node:os';
import { assert } from '../base/assert.js';
import { commandOpsMax, keyBytesMax, valueBytesMax } from '../base/limits.js';

/** Limits of the Redis front. */

/** Arguments of one request, and bytes of one of them: a value. */
export const argumentsMax = 1024 * 1024;
export const argumentBytesMax: number = valueBytesMax;
/** A line without an end, and all that one request takes: bytes, and argumentOverheadBytes each. */
export const inlineBytesMax = 64 * 1024;
export const requestBytesMax = 64 * 1024 * 1024;
/**
 * For clients that have not signed in: arguments of one request, bytes of one of them, and bytes of answers
 * that wait for the client to read them. Past that it is cut off.
 */
export const unauthenticatedArgumentsMax = 10;
export const unauthenticatedArgumentBytesMax = 16 * 1024;
export const unauthenticatedUnreadBytesMax = 1024 * 1024;
/** Requests of one connection that wait for their answers. Then no more are read from it. */
export const pipelineMax = 4_096;
/** Bytes of those requests, likewise: one more request may come on top. */
export const unansweredBytesMax = 32 * 1024 * 1024;
/** Bytes of requests of one connection that wait to begin. Past it nothing more is read. */
export const heldBytesMax = 1024 * 1024;
/** Bytes of the commands between MULTI and EXEC. A write takes much less. */
export const transactionBytesMax = 64 * 1024 * 1024;
/** What an argument takes beside its bytes, about: Node.js has an object for it. */
export const argumentOverheadBytes = 100;
/** Bytes of a pattern, and of a channel's name. */
export const patternBytesMax = 2 * 1024;
/** What one connection listens to. Each message is compared with all patterns; one takes up to 65 KiB. */
export const subscriptionsMax = { channel: 10_000, pattern: 1_000, shard: 10_000 };
/** How long the commands of a transaction run before others of the store have a turn. */
export const transactionTurnMs = 20;
/** Keys that one connection watches (WATCH). EXEC reads them all. */
export const watchedKeysMax = 4_096;
/** Keys that one client waits for at a time (BLPOP): each is a watch in the cluster. */
export const awaitedKeysMax = 1_000;
/** Bytes of replies that wait for a client to read them. One more than that cuts it off. */
export const unreadRepliesMax: number = 256 * 1024 * 1024;
/** Bytes that wait for a client to read them. Past it a subscriber is cut off. */
export const unreadBytesMax = 32 * 1024 * 1024;
/** What one command keeps of all that it reads, for its answer or to write it elsewhere. */
export const keptBytesMax: number = 256 * 1024 * 1024;
/** Commands that share a write, if they are for the same slot. */
export const sharedCommandsMax = 128;
/** How often commands are run again because another store has changed a key under them. */
export const conflictsMax = 64;
/** A key's row has its slot and two bytes in front. An element's row has the key, and 11 bytes more. */
export const redisKeyBytesMax: number = keyBytesMax - 4;
/** Rows of elements that one command changes. They are one write, with the rows of its keys. */
export const elementsChangedMax: number = commandOpsMax - 96;
/** Rows of elements of a collection that one command makes anew. They are written before its key is. */
export const elementsMadeMax = 200_000;
/** How long that may take. */
export const makingMsMax = 10 * 60_000;
/** Elements out of which one is drawn by lot, at the least; Redis looks at fewer. */
export const randomPoolMin = 128;
/** Elements that one command draws, if it may draw them more than once. */
export const randomRepeatsMax = 1024 * 1024;
/** Clients of a store that wait for elements at a time (BLPOP). Each key that they wait for is watched. */
export const waitersMax = 10_000;
/** How long a server that closes goes on with what has begun. */
export const closeGraceMs = 5_000;
/** A timer of Node.js takes no longer time: 24 days. */
export const waitingMsMax: number = 2 ** 31 - 1;
/** What a script may take: instructions of Lua's machine, some seconds; and memory beside its arguments. */
export const scriptInstructionsMax = 200_000_000;
export const scriptBytesMax: number = 64 * 1024 * 1024;
/** Functions of one library. */
export const libraryFunctionsMax = 1_000;
/** How long a script may do one thing, a search in a text, say. Then its thread is ended. */
export const scriptSilenceMs = 10_000;
/** How long a script may take altogether. Then its next command ends it. */
export const scriptMsMax = 30_000;
/**
 * Scripts of a store that run at a time. Each has a thread, which sleeps while the script reads. More threads
 * than processors only get into each other's way.
 */
export const scriptThreadsMax: number = Math.max(2, Math.min(availableParallelism(), 8));
/** Scripts that a store remembers for EVALSHA, and their bytes. Loaded ones are in the keyspace, too. */
export const scriptsKnownMax = 1_000;
export const scriptsKnownBytesMax: number = 64 * 1024 * 1024;
/** What one script may log. Further lines are left out. */
export const scriptLogsMax = 1_000;
/** Shards that the keyspace begins with. They are split and merged by their load and size. */
export const shardsFirst = 16;
/** Places of walks (SCAN) that are remembered; each has a row's key. */
export const cursorsMax = 10_000;
/** Rows that one step of a walk reads. */
export const scannedRowsMax = 1_000;
/** Elements that are looked up at a time to compare collections, in all of them together. */
export const lookedUpMax = 100_000;
/** How long a store counts as up for Redis clients after its last word, and how often it speaks. */
export const nodeLifeMs = 30_000;
export const nodeRenewalMs = 10_000;
/** How long a store waits for another that it passes a message to, and leaves one alone that failed. */
export const peerTimeoutMs = 3_000;
/** Ranges of elements that wait to be deleted after their keys are gone. The sweep finds what is past it. */
export const garbageMax = 10_000;
/** How often elements of expired keys are looked for, and how much longer it rests than it works. */
export const sweepIntervalMs = 10 * 60_000;
export const sweepPauseFactor = 9;

assert(argumentBytesMax <= requestBytesMax, 'the largest value fits a request');
