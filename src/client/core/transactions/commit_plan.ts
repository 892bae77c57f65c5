import { divideBySize } from '../../../base/chunks.js';
import { appendTo } from '../../../base/maps.js';
import type { Sliced } from '../../../base/slices.js';
import type { CommitMember, KeyWriters } from '../../../gen/skerry/v1/kv.js';
import { keyAfter, type KeySpan } from '../../../model/encoded_key.js';
import type { FootprintRange } from '../../../model/footprint.js';
import {
  commandBytesMax,
  commandOpsMax,
  keyBytesMax,
  lockedRangesMax,
  transactionLifetimeMsMax,
  transactionMsMax,
  fullEntryReadBytes,
} from '../../../base/limits.js';
import { type Check, type Mutation, needsFullEntry } from '../../../net/wire/kv_codec.js';
import { invalidArgument } from '../../errors.js';
import * as limits from '../../limits.js';
import { mutationBytes } from '../mutations.js';
import type { BatchContext } from '../router/batch.js';
import type { WriteConditions } from '../router/operation.js';
import type { TransactionPort } from './steps.js';

/** A span of encoded keys. In a hash keyspace, it contains only the user keys with `prefix`. */
export interface PrefixedSpan extends KeySpan {
  readonly prefix: Buffer;
  /** Reads of the span then omit the index rows of collections. Its locks still cover them. */
  readonly hidesIndexRows?: boolean | undefined;
}

export function toFootprintRange({ startKey, endKey, prefix }: PrefixedSpan): FootprintRange {
  return { start: startKey.toString('latin1'), end: endKey.toString('latin1'), prefix: prefix.toString('latin1') };
}

/** The ranges that a transaction has read. They are locked and validated before anything is prepared. */
export interface RangeLocks {
  readonly spans: readonly PrefixedSpan[];
  /** The number of entries that `validate` reads. */
  readonly entries: number;
  /** Returns whether the ranges are unchanged. It runs while they are locked, by default within the caller's time. */
  readonly validate: (wait?: Pick<BatchContext, 'deadlineMs' | 'signal'>) => Promise<boolean>;
}

/** The optional features of a two-phase commit. */
export interface CommitExtras {
  /** True if the write does not fit into one command, so that a shard's part may need several. */
  readonly isLarge?: boolean;
  /** One item for each write of the group that has read ranges. */
  readonly rangeLocks?: readonly RangeLocks[] | undefined;
}

/** The content of a write. The operation's [key, ...moreKeys] lists the mutations' keys, then the checks'. */
export interface WriteContent extends CommitExtras, Pick<WriteConditions, 'writer' | 'mirror' | 'ticket'> {
  readonly mutations: readonly Mutation[];
  readonly checks: readonly Check[];
  readonly report: boolean;
  /** The commit revision will be greater than this one. */
  readonly after: number;
  /** Identifies the transaction's place in the leaders' wait queues (reservation.ts), or 0 if it has none. */
  readonly reservation: number;
  /** A written key whose shard must be the primary. By default, it is that of the ticket. */
  readonly commitKey?: Buffer | undefined;
  /** See CommitStep.group. */
  readonly members?: CommitMember[] | undefined;
  /** In a group, the writers of each mutation. */
  readonly writers?: readonly KeyWriters[] | undefined;
}

/** One command of a write, with the indexes of its mutations and checks in the whole write. */
export interface CommitPart {
  readonly mutations: readonly Mutation[];
  readonly checks: readonly Check[];
  /** The keys that this part writes, and those that it only checks. */
  readonly writtenKeys: readonly Buffer[];
  readonly checkedKeys: readonly Buffer[];
  readonly mutationIndexes: readonly number[];
  readonly checkIndexes: readonly number[];
}

export interface CommitPlan {
  /** The part whose commit step is the commit point. It is null if the transaction only holds locks. */
  readonly primary: CommitPart | null;
  readonly primaryKey: Buffer;
  /** The parts that are prepared. */
  readonly secondaries: readonly CommitPart[];
}

/**
 * Each group holds the indexes of one shard's items. Only a large write is planned in several slices.
 * @throws SkerryError INVALID_ARGUMENT if the items of one key do not fit into a command
 */
export function* planCommit(content: WriteContent, groups: readonly (readonly number[])[]): Sliced<CommitPlan> {
  if (content.mutations.length + content.checks.length === 0) {
    return { primary: null, primaryKey: routingKeyFor(content.rangeLocks?.[0]?.spans[0]), secondaries: [] };
  }
  const parts =
    content.isLarge === true
      ? yield* buildLargeParts(content, groups)
      : groups.map((group) => buildPart(content, group));
  const { commitKey = content.ticket?.key } = content;
  const written = parts.filter(({ writtenKeys }) => writtenKeys.some((key) => commitKey?.equals(key) ?? true));
  // Other writers probably share a counter, so it should not be locked.
  const counting =
    content.isLarge === true ? [] : written.filter(({ mutations }) => mutations.some(({ kind }) => kind === 'fold'));
  const candidates = [counting, written].find(({ length }) => length > 0) ?? parts;
  // Every lock stores the primary key, so a large transaction takes the shortest one. Otherwise the part with
  // the most mutations is the best choice, because the primary's mutations need no locks.
  const primary = candidates.reduce((best, part) => {
    if (content.isLarge === true) return shortestKey(part).length < shortestKey(best).length ? part : best;
    return part.mutations.length > best.mutations.length ? part : best;
  });
  const primaryKey = shortestKey(primary);
  return { primary, primaryKey, secondaries: parts.filter((part) => part !== primary) };
}

/** Groups the items of a write by their cached shards. A key without a route gets a group of its own. */
export function groupByShard(routes: TransactionPort, { mutations, checks }: WriteContent): number[][] {
  const groups = new Map<string, number[]>();
  for (const [at, { key }] of [...mutations, ...checks].entries()) {
    appendTo(groups, routes.findShardStart(routes.encodedKey(key)).toString('latin1'), at);
  }
  return [...groups.values()];
}

/** Returns a valid user key. In an ordered keyspace, it is in the shard where the span starts. */
function routingKeyFor(span: KeySpan | undefined): Buffer {
  return span === undefined || span.startKey.length === 0 ? Buffer.of(0) : span.startKey.subarray(0, keyBytesMax);
}

/** Cuts the spans at the shard boundaries, and returns the ranges of each step. */
export async function planRangeLocks(
  routes: TransactionPort,
  spans: readonly PrefixedSpan[],
  deadlineMs: number,
): Promise<PrefixedSpan[][]> {
  const byShard = new Map<string, PrefixedSpan[]>();
  const wait = { time: { timeoutMs: Infinity, endMs: deadlineMs }, signal: undefined };
  for (const span of spans) {
    for (const { startKey, endKey, shard: route } of await routes.divideSpan(span, wait)) {
      appendTo(byShard, (route?.startKey ?? startKey).toString('latin1'), { startKey, endKey, prefix: span.prefix });
    }
  }
  return [...byShard.values()].flatMap((ranges) => [...divideBySize(ranges, () => 1, lockedRangesMax)]);
}

/** Returns the smallest span that contains these encoded keys. */
export function coveringSpan(keys: readonly Buffer[]): PrefixedSpan {
  const startKey = keys.reduce((least, key) => (key.compare(least) < 0 ? key : least));
  const lastKey = keys.reduce((most, key) => (key.compare(most) > 0 ? key : most));
  return { startKey, endKey: keyAfter(lastKey), prefix: Buffer.alloc(0) };
}

/** Returns the smallest span that contains these spans. */
export function joinSpans(spans: readonly PrefixedSpan[]): PrefixedSpan {
  return spans.reduce((all, { startKey, endKey }) => ({
    startKey: startKey.compare(all.startKey) < 0 ? startKey : all.startKey,
    endKey: endKey.compare(all.endKey) > 0 ? endKey : all.endKey,
    prefix: all.prefix,
  }));
}

/** The size that counts toward the limit of one command. */
export function commandWeight(mutations: readonly Mutation[], checks: readonly Check[]): number {
  let bytes = 0;
  for (const mutation of mutations) bytes += mutationWeight(mutation);
  for (const { key } of checks) bytes += key.length;
  return bytes;
}

/** Returns how long the transaction may hold its locks, or 0 for the default. */
export function estimateLifetimeMs({ mutations, checks, isLarge, rangeLocks }: WriteContent): number {
  if (isLarge !== true && rangeLocks === undefined) return 0;
  let workMs =
    (mutations.length + checks.length) * limits.lifetimeMsPerKey +
    commandWeight(mutations, checks) * limits.lifetimeMsPerByte;
  for (const { spans, entries } of rangeLocks ?? []) {
    workMs += spans.length * limits.lifetimeMsPerKey + entries * limits.lifetimeMsPerScannedKey;
  }
  return Math.min(transactionMsMax + Math.floor(workMs), transactionLifetimeMsMax);
}

function mutationWeight(mutation: Mutation): number {
  return Math.max(mutationBytes(mutation), needsFullEntry(mutation) ? fullEntryReadBytes : 0);
}

/** Groups items by key, with their weight. All items of a key are sent in one command. */
function* groupByKey(
  { mutations, checks }: WriteContent,
  indexes: readonly number[],
): Sliced<Iterable<{ readonly indexes: number[]; bytes: number }>> {
  const byKey = new Map<string, { readonly indexes: number[]; bytes: number }>();
  for (const at of indexes) {
    const mutation = mutations[at];
    const name = (mutation ?? checks[at - mutations.length])?.key.toString('latin1') ?? '';
    const item = byKey.get(name) ?? { indexes: [], bytes: 0 };
    item.indexes.push(at);
    item.bytes += mutation === undefined ? name.length : mutationWeight(mutation);
    byKey.set(name, item);
    yield 1;
  }
  return byKey.values();
}

function* buildLargeParts(content: WriteContent, groups: readonly (readonly number[])[]): Sliced<CommitPart[]> {
  const parts: CommitPart[] = [];
  for (const group of groups) {
    for (const chunk of yield* splitGroup(content, group)) {
      parts.push(buildPart(content, chunk));
      yield chunk.length;
    }
  }
  return parts;
}

/** Splits a shard's items into commands that apply quickly. */
function* splitGroup(content: WriteContent, group: readonly number[]): Sliced<number[][]> {
  const chunks: number[][] = [];
  let bytes = 0;
  for (const item of yield* groupByKey(content, group)) {
    if (item.indexes.length > commandOpsMax || item.bytes > commandBytesMax) {
      const limit = `${commandOpsMax} mutations and checks, and ${commandBytesMax} bytes`;
      throw invalidArgument('mutations', 'BATCH_TOO_LARGE', `one key of an atomic write can have at most ${limit}`);
    }
    const last = chunks.at(-1);
    bytes += item.bytes;
    if (
      last !== undefined &&
      last.length + item.indexes.length <= limits.preparedKeysMax &&
      bytes <= limits.preparedBytesMax
    ) {
      last.push(...item.indexes);
    } else {
      chunks.push(item.indexes);
      bytes = item.bytes;
    }
  }
  return chunks;
}

function buildPart({ mutations, checks }: WriteContent, group: readonly number[]): CommitPart {
  const mutationIndexes = group.filter((at) => at < mutations.length);
  const checkIndexes = group.filter((at) => at >= mutations.length).map((at) => at - mutations.length);
  const ownMutations = mutationIndexes.flatMap((at) => mutations[at] ?? []);
  const ownChecks = checkIndexes.flatMap((at) => checks[at] ?? []);
  const written = new Map(ownMutations.map(({ key }) => [key.toString('latin1'), key]));
  const checked = new Map(ownChecks.map(({ key }) => [key.toString('latin1'), key]));
  for (const name of written.keys()) checked.delete(name);
  return {
    mutations: ownMutations,
    checks: ownChecks,
    writtenKeys: [...written.values()],
    checkedKeys: [...checked.values()],
    mutationIndexes,
    checkIndexes,
  };
}

function shortestKey({ writtenKeys, checkedKeys }: CommitPart): Buffer {
  const keys = writtenKeys.length > 0 ? writtenKeys : checkedKeys;
  return keys.reduce((shortest, key) => (key.length < shortest.length ? key : shortest));
}
