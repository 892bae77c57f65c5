import { must } from '../../src/base/assert.js';
import { keyBytesMax, wholeEntriesMax } from '../../src/base/limits.js';
import type { RowRange } from '../../src/engine/keys.js';
import { TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import type { ApplyContext } from '../../src/multiraft/host.js';
import { hostLimits } from '../../src/multiraft/limits.js';
import type { Command } from '../../src/wire/entry_codec.js';
import type { Check, Finding, FoldMutation, Mutation, WriteCommand } from '../../src/wire/kv_codec.js';
import { anyRevision, counterBytes, decodeWriteCommand, takesEntry, WireError } from '../../src/wire/kv_codec.js';
import { decoded } from '../../src/wire/rare_messages.js';
import { type Cause, decodeRow, expiresAtMsOf, isExpired, rowHead } from '../../src/wire/row_codec.js';
import type { ShardKeys } from './shard_keys.js';
import type { WriteOutcome } from './write_outcome.js';
import type { ShardInstant } from './shard_clock.js';
import { UnknownCommandError } from './unknown_command.js';

const noChecks: readonly Check[] = [];
const noKeys: readonly Buffer[] = [];
const noRanges: readonly RowRange[] = [];

/**
 * A client's write as its shard sees it, with the engine key of each mutation. It is kept with the command:
 * a replica decodes it once, to propose or to apply it.
 */
export class ShardWrite {
  readonly command: WriteCommand;
  /** One for each mutation. Of a deleted range it is the start. */
  readonly keys: readonly Buffer[];
  /** One for each check. */
  readonly checkKeys: readonly Buffer[];
  /** null: the write is for this shard alone. */
  readonly step: KeyedStep | null;

  /** Any keys of the shard will do: only its range may change later. @throws WireError */
  constructor(command: WriteCommand, keys: ShardKeys) {
    this.command = command;
    this.keys = command.mutations.map((mutation) =>
      mutation.kind === 'deleteRange' ? keys.ofEncoded(mutation.key) : keys.engineKey(mutation.key),
    );
    const { checks = noChecks } = command;
    this.checkKeys = checks.length === 0 ? noKeys : checks.map((check) => keys.engineKey(check.key));
    this.step = command.transaction === undefined ? null : decodeStep(command.transaction, keys);
  }

  /** Returns null for an administrative command. @throws UnknownCommandError */
  static of(command: Command, keys: ShardKeys): ShardWrite | null {
    if (command.kind !== 'write') return null;
    command.content ??= decode(command.bytes, keys);
    return command.content as ShardWrite;
  }

  get mutations(): readonly Mutation[] {
    return this.command.mutations;
  }

  keyAt(at: number): Buffer {
    return must(this.keys[at], 'every mutation has its key');
  }

  /** The ranges that it deletes, or its outcome if it is not, or no longer, for the shard with these keys. */
  rangesIn(shard: ShardKeys): readonly RowRange[] | WriteOutcome {
    let ranges: RowRange[] | null = null;
    for (let at = 0; at < this.mutations.length; at++) {
      const mutation = must(this.mutations[at], 'a mutation');
      const { key } = mutation;
      if (!shard.contains(this.keyAt(at))) return { kind: 'keyNotInShard', key };
      if (mutation.kind !== 'deleteRange') continue;
      const range = shard.rangeWithin(key, mutation.end);
      if (range === null) return { kind: 'keyNotInShard', key };
      (ranges ??= []).push(range);
    }
    const isOutside = (key: Buffer): boolean => !shard.contains(key);
    const outside = this.checkKeys.find(isOutside) ?? this.step?.keys.find(isOutside);
    return outside === undefined ? (ranges ?? noRanges) : { kind: 'keyNotInShard', key: shard.userKey(outside) };
  }
}

function decode(bytes: Buffer, keys: ShardKeys): ShardWrite {
  try {
    return new ShardWrite(decodeWriteCommand(bytes), keys);
  } catch (error) {
    if (error instanceof WireError) throw new UnknownCommandError(`a write that it cannot decode (${error.message})`);
    throw error;
  }
}

/** A step of a transaction, with the engine keys that it names in its shard. */
export interface KeyedStep {
  readonly content: NonNullable<TransactionStep['step']>;
  /** Those of a settle step in the order of its settlements, otherwise the primary key if it is here. */
  readonly keys: readonly Buffer[];
}

/** @throws WireError */
function decodeStep(bytes: Buffer, keys: ShardKeys): KeyedStep {
  const content = decoded(TransactionStep, bytes).step;
  if (content === undefined) throw new WireError('a transaction step of an unknown kind');
  const { $case, value } = content;
  const names = $case === 'settle' ? value.settlements : [{ key: value.primaryKey, id: value.id }];
  if (names.some(({ key }) => key.length === 0 || key.length > keyBytesMax))
    throw new WireError('a transaction without a key');
  if (names.some(({ id }) => id === undefined || id.sessionId === 0))
    throw new WireError('a transaction without an id');
  // What is prepared has its primary key in another shard.
  const named = $case === 'prepare' ? [] : names;
  return { content, keys: named.map(({ key }) => keys.engineKey(Buffer.from(key))) };
}

/** The revision that the shard's clock has to pass. */
export function highestStepRevision({ content }: KeyedStep): number {
  switch (content.$case) {
    case 'prepare':
      return content.value.clock;
    case 'commit':
      return content.value.latest;
    case 'ask':
      return Math.max(content.value.revision, content.value.clock);
    case 'settle':
      return content.value.settlements.reduce((latest, { revision }) => Math.max(latest, revision), 0);
  }
}

/** True for steps that can be repeated: they do not need a session. */
export function endsOrAsks({ content }: KeyedStep): boolean {
  return content.$case === 'settle' || content.$case === 'ask';
}

/**
 * What a client's write does to the rows of its shard. It depends only on the rows and on the shard's
 * clock, so every replica computes the same result.
 */

/** How the value of a counter is tagged (Mutation.tag in kv.proto). */
export const counterTag = 4;
const none: Buffer = Buffer.alloc(0);
const noPlaces: readonly number[] = [];
const nothingFound: Finding = Object.freeze({ found: false, counter: none });

/** Where the effects go. */
export interface RowWriter {
  /** `earlierMs`: when the entry that is written anew would have expired; absent: not known, or never. */
  put(key: Buffer, value: Buffer, head: Buffer, earlierMs?: number): void;
  delete(key: Buffer): void;
}

/** Hears of the changes of entries as they are applied. Buffers are valid during the call only. */
export interface RowWatcher {
  /** `revision` is that of the write. An entry that only got another expiry has an older one in its head. */
  set(key: Buffer, head: Buffer, value: Buffer, revision: number): void;
  /** There may have been no entry. */
  gone(key: Buffer, cause: Cause, revision: number): void;
  rangeGone(start: Buffer, end: Buffer): void;
}

/** The rows that must be read before the write can be applied. `isWhole`: only those whose value counts. */
export function addKeysToRead(write: ShardWrite, into: Buffer[], isWhole: boolean): void {
  const { report = false } = write.command;
  if (!isWhole) for (const key of write.checkKeys) into.push(key);
  for (let at = 0; at < write.mutations.length; at++) {
    const mutation = must(write.mutations[at], 'a mutation');
    const readsHead = mutation.kind === 'fold' || (mutation.kind === 'delete' && report);
    if (takesEntry(mutation) || (readsHead && !isWhole)) into.push(write.keyAt(at));
  }
}

/**
 * The part of an entry of the log that the write takes at least, in bytes. So an entry cannot make replicas
 * copy more rows than they have memory for.
 */
export function weightOf({ mutations }: ShardWrite): number {
  let rows = 0;
  for (const mutation of mutations) if (takesEntry(mutation)) rows++;
  return (rows * hostLimits.entryBytes) / wholeEntriesMax;
}

/** Why the write must not take effect; null: nothing stands against it. */
export function checkConditions(write: ShardWrite, timeUs: number, ctx: ApplyContext): WriteOutcome | null {
  const failedChecks = write.checkKeys.length === 0 ? noPlaces : failedChecksOf(write, timeUs, ctx);
  if (failedChecks.length > 0) return { kind: 'conflict', failedChecks, current: null };
  for (let at = 0; at < write.mutations.length; at++) {
    const mutation = write.mutations[at];
    if (mutation?.kind === 'swap') {
      const row = liveRow(write.keyAt(at), timeUs, ctx);
      const current = row === null ? null : decodeRow(row).value;
      const { expected } = mutation;
      const equal = current === null || expected === null ? current === expected : current.equals(expected);
      if (!equal) return { kind: 'conflict', failedChecks, current };
    } else if (mutation?.kind === 'fold') {
      const folded = fold(mutation, liveRow(write.keyAt(at), timeUs, ctx));
      if (typeof folded === 'string') return { kind: 'notFoldable', key: mutation.key, reason: folded };
    }
  }
  return null;
}

/** Places of the checks that do not hold. */
function failedChecksOf({ checkKeys, command }: ShardWrite, timeUs: number, ctx: ApplyContext): readonly number[] {
  return checkKeys.flatMap((key, at) => {
    const wanted = command.checks?.[at]?.revision;
    const row = liveRow(key, timeUs, ctx);
    return wanted === anyRevision || (row === null ? 0 : decodeRow(row).revision) === wanted ? [] : [at];
  });
}

/**
 * Writes the effect of a mutation on its row. checkConditions() had nothing against it. Returns what it
 * found.
 */
export function applyToRow(
  mutation: Exclude<Mutation, { kind: 'deleteRange' }>,
  key: Buffer,
  { revision, timeUs, hasOwnTime }: ShardInstant,
  report: boolean,
  ctx: ApplyContext,
  rows: RowWriter,
): Finding {
  switch (mutation.kind) {
    case 'set': {
      const expiresAtMs = computeExpiry(mutation, timeUs);
      rows.put(key, mutation.value, rowHead(mutation.tag ?? 0, revision, expiresAtMs));
      return report && hasOwnTime && expiresAtMs > 0 ? { ...nothingFound, expiresAtMs } : nothingFound;
    }
    case 'swap':
      if (mutation.value === null) rows.delete(key);
      else rows.put(key, mutation.value, rowHead(0, revision, 0));
      return nothingFound;
    case 'delete': {
      const found = report && liveRow(key, timeUs, ctx) !== null;
      rows.delete(key);
      return found ? { found, counter: none } : nothingFound;
    }
    case 'touch': {
      const row = liveRow(key, timeUs, ctx);
      if (row === null) return nothingFound;
      const entry = decodeRow(row);
      rows.put(
        key,
        entry.value,
        rowHead(entry.tag, entry.revision, computeExpiry(mutation, timeUs)),
        entry.expiresAtMs,
      );
      return { found: true, counter: none };
    }
    case 'fold': {
      const row = liveRow(key, timeUs, ctx);
      const counter = fold(mutation, row);
      if (typeof counter === 'string') throw new Error(`an invalid write passed validation: ${counter}`);
      // Like a set, it replaces the expiry if it names one. Otherwise a counter keeps its own.
      const earlierMs = row === null ? 0 : expiresAtMsOf(row);
      const expiresAtMs = computeExpiry(mutation, timeUs) || earlierMs;
      rows.put(key, counter, rowHead(counterTag, revision, expiresAtMs), earlierMs);
      return { found: row !== null, counter };
    }
  }
}

export function liveRow(key: Buffer, timeUs: number, ctx: ApplyContext): Buffer | null {
  const row = ctx.read(key);
  return row === null || isExpired(row, timeUs) ? null : row;
}

/** Milliseconds since the Unix epoch; 0: never. */
export function computeExpiry(
  { expireInMs = 0, expiresAtMs = 0 }: { readonly expireInMs?: number; readonly expiresAtMs?: number },
  timeUs: number,
): number {
  return expireInMs === 0 ? expiresAtMs : Math.floor(timeUs / 1000) + expireInMs;
}

/** The new counter, or why there is none. */
function fold({ by, operand }: FoldMutation, row: Buffer | null): Buffer | 'NOT_A_COUNTER' | 'COUNTER_OVERFLOW' {
  if (row === null) return operand;
  const { tag, value } = decodeRow(row);
  if (tag !== counterTag || value.length !== counterBytes) return 'NOT_A_COUNTER';
  const present = value.readBigInt64BE();
  const other = operand.readBigInt64BE();
  if (by === 'min') return other < present ? operand : value;
  if (by === 'max') return other > present ? operand : value;
  const sum = present + other;
  if (BigInt.asIntN(64, sum) !== sum) return 'COUNTER_OVERFLOW';
  const counter = Buffer.allocUnsafe(counterBytes);
  counter.writeBigInt64BE(sum);
  return counter;
}
