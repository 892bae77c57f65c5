import { keyBytesMax } from '../../src/base/limits.js';
import type { RowRange } from '../../src/storage/keys.js';
import { type EncodedRange, type TransactionId, TransactionStep } from '../../src/gen/skerry/v1/kv.js';
import { WireError } from '../../src/net/wire/kv_codec.js';
import { decodeUnbounded } from '../../src/net/wire/generated_messages.js';
import type { ShardKeys } from '../shard/shard_keys.js';

export type StepContent = NonNullable<TransactionStep['step']>;

/** A step of a transaction, with the engine keys that it names in its shard. */
export interface KeyedStep {
  readonly content: StepContent;
  /** The keys of the settlements, the starts of the ranges, or the primary key if it is in this shard. */
  readonly keys: readonly Buffer[];
  /** The ranges that the step locks. */
  readonly lockedRanges: readonly (RowRange & { readonly prefix: Uint8Array })[];
}

/** @throws WireError */
export function decodeStep(bytes: Buffer, shard: ShardKeys): KeyedStep {
  const content = decodeUnbounded(TransactionStep, bytes).step;
  if (content === undefined) throw new WireError('the transaction step has an unknown kind');
  const owners = content.$case === 'settle' ? content.value.settlements : [content.value];
  if (owners.some(({ id }) => id === undefined || id.sessionId === 0)) {
    throw new WireError('a transaction must have an id');
  }
  const step = { content, keys: [], lockedRanges: [] };
  switch (content.$case) {
    case 'settle':
      return { ...step, keys: content.value.settlements.map(({ key }) => shard.engineKey(checkedKey(key))) };
    case 'commit':
    case 'ask':
      return { ...step, keys: [shard.engineKey(checkedKey(content.value.primaryKey))] };
    case 'prepare':
      // The primary key is in another shard.
      checkedKey(content.value.primaryKey);
      return step;
    case 'lockRanges': {
      checkedKey(content.value.primaryKey);
      const lockedRanges = content.value.ranges.map((range) => ({
        ...engineRange(shard, range),
        prefix: range.prefix,
      }));
      return { content, keys: lockedRanges.map(({ start }) => start), lockedRanges };
    }
    case 'release':
      if (content.value.range === undefined) throw new WireError('a release step must have a range');
      return { ...step, keys: [shard.fromEncoded(content.value.range.startKey)] };
    case 'reserve':
      return step;
  }
}

function checkedKey(key: Uint8Array): Buffer {
  if (key.length === 0 || key.length > keyBytesMax) throw new WireError('a transaction must have a key');
  return Buffer.from(key);
}

function engineRange(shard: ShardKeys, { startKey, endKey }: EncodedRange): RowRange {
  const range = shard.encodedRange(startKey, endKey);
  if (range.start.compare(range.end) >= 0) throw new WireError('a range lock must not have an empty range');
  return range;
}

/** Returns the revision above which the step raises the shard's clock. */
export function highestStepRevision({ content }: KeyedStep): number {
  switch (content.$case) {
    case 'prepare':
    case 'lockRanges':
      return content.value.clock;
    case 'commit':
      return content.value.latest;
    case 'ask':
      return Math.max(content.value.revision, content.value.clock);
    case 'settle':
      return content.value.settlements.reduce((latest, { revision }) => Math.max(latest, revision), 0);
    case 'release':
      return Math.max(content.value.revision, content.value.clock);
    case 'reserve':
      return 0;
  }
}

/** Whether the step may be repeated, so that it needs no session. */
export function isIdempotent({ content }: KeyedStep): boolean {
  return content.$case !== 'prepare' && content.$case !== 'lockRanges' && content.$case !== 'commit';
}

/** Whether the step adds locks. */
export function takesLocks(step: KeyedStep | null): boolean {
  return step?.content.$case === 'prepare' || step?.content.$case === 'lockRanges';
}

/** Returns the transaction for which the step adds locks, if it adds any. */
export function findLockOwner(step: KeyedStep | null): TransactionId | undefined {
  const content = step?.content;
  return content?.$case === 'prepare' || content?.$case === 'lockRanges' ? content.value.id : undefined;
}
