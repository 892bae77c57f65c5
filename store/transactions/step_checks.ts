import {
  commandOpsMax,
  keyBytesMax,
  lockedRangesMax,
  reservedKeysMax,
  transactionLifetimeMsMax,
} from '../../src/base/limits.js';
import { invalidArgument, keyNotInShard, type TypedError } from '../../src/model/wire_errors.js';
import type { EncodedRange, KeyWriters } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { counterBytes, type Mutation } from '../../src/net/wire/kv_codec.js';
import type { RevisionBounds } from '../clock/revision_bounds.js';
import { boundBytesMax, clockAheadMsMax } from '../limits.js';
import type { ShardKeys } from '../shard/shard_keys.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { highestStepRevision, type KeyedStep, type StepContent } from './keyed_step.js';
import { findWriters } from './member_revisions.js';

/** Validates a transaction step before it is proposed. */
export function checkStep(
  shard: Shard,
  keys: ShardKeys,
  { mutations, checkKeys }: ShardWrite,
  step: KeyedStep,
  revisions: Pick<RevisionBounds, 'allows'>,
): TypedError | null {
  const outside = keys.firstOutside(step);
  if (outside !== undefined) return keyNotInShard(shard, keys.userKey(outside));
  const { content } = step;
  const oversized = checkSizes(step);
  if (oversized !== null) return oversized;
  const findings = content.$case === 'commit' ? content.value.prepared?.findings : undefined;
  if (findings !== undefined && findings.length + mutations.length > commandOpsMax) {
    return invalidStep('BATCH_TOO_LARGE', `a commit step can have at most ${commandOpsMax} results`);
  }
  if (findings?.some(({ counter }) => counter.length > counterBytes) === true) {
    return invalidStep('MALFORMED', `a counter must have ${counterBytes} bytes`);
  }
  const members = content.$case === 'commit' ? (content.value.group?.members ?? []) : [];
  if (members.reduce((sum, { operands }) => sum + Math.max(1, operands.length / counterBytes), 0) > commandOpsMax) {
    return invalidStep('BATCH_TOO_LARGE', `the writes of a group commit can have at most ${commandOpsMax} results`);
  }
  const writers = findWriters(step);
  if (writers === undefined && content.$case === 'commit' && content.value.group !== undefined) {
    return invalidStep('MALFORMED', 'a group commit must name its writers: upgrade the client to 0.7.0 or later');
  }
  const problem =
    writers && checkWriters(mutations, writers, content.$case === 'commit' ? members.length : commandOpsMax);
  if (problem !== undefined) return problem;
  if (!revisions.allows(highestStepRevision(step), clockAheadMsMax)) {
    return invalidStep('REVISION_TOO_LATE', 'a revision is more than a year ahead of the clock');
  }
  if ('lifetimeMs' in content.value && (content.value.lifetimeMs ?? 0) > transactionLifetimeMsMax) {
    return invalidStep('OUT_OF_RANGE', `a transaction may hold its locks for at most ${transactionLifetimeMsMax} ms`);
  }
  if (!keys.hashed && stepRanges(content).some(({ prefix }) => prefix.length > 0)) {
    return invalidStep('MALFORMED', 'only a range in a hash keyspace can have a prefix');
  }
  if (!carriesWrite(step) && mutations.length + checkKeys.length > 0) {
    return invalidStep('MALFORMED', 'only a prepare or commit step can have mutations or checks');
  }
  if (content.$case !== 'prepare' || mutations.every(({ kind }) => kind !== 'deleteRange')) return null;
  return invalidArgument(
    'mutations',
    'RANGE_IN_TRANSACTION',
    'a range delete cannot be part of a write that spans shards',
  );
}

function checkWriters(
  mutations: readonly Mutation[],
  writers: readonly KeyWriters[],
  members: number,
): TypedError | undefined {
  if (writers.reduce((sum, { laterWrites }) => sum + laterWrites.length, 0) > commandOpsMax) {
    return invalidStep('BATCH_TOO_LARGE', `the writes of a group commit can have at most ${commandOpsMax} mutations`);
  }
  const isValid = ({ laterWrites, operands }: KeyWriters, at: number): boolean => {
    const kind = mutations[at]?.kind;
    if (kind === 'deleteRange' || (kind !== 'fold' && laterWrites.length > 1)) return false;
    const isDescending = laterWrites.every((later, index) => later < (laterWrites[index - 1] ?? members));
    return isDescending && operands.length === (laterWrites.length - 1) * counterBytes;
  };
  if (writers.length === mutations.length && writers.every(isValid)) return undefined;
  return invalidStep('MALFORMED', 'each mutation must name its writers in order, and only a counter can have several');
}

/** Whether the step's command has mutations or checks. */
export function carriesWrite({ content }: KeyedStep): boolean {
  return content.$case === 'prepare' || content.$case === 'commit';
}

function checkSizes({ content, keys, lockedRanges }: KeyedStep): TypedError | null {
  // The keys that the transaction has locked in other shards.
  const others = content.$case === 'commit' ? content.value.keys : [];
  const reserved = content.$case === 'reserve' ? [...content.value.reads, ...content.value.writes] : [];
  const ranges = stepRanges(content);
  if (Math.max(others.length, keys.length) > commandOpsMax || reserved.length + ranges.length > reservedKeysMax) {
    return invalidStep('BATCH_TOO_LARGE', `a transaction step can have at most ${commandOpsMax} keys`);
  }
  if (lockedRanges.length > lockedRangesMax) {
    return invalidStep('BATCH_TOO_LARGE', `a transaction step can lock at most ${lockedRangesMax} ranges`);
  }
  if (others.some(({ length }) => length === 0)) return invalidArgument('key', 'KEY_EMPTY', 'a key must not be empty');
  const bounds = [...reserved, ...ranges.flatMap(({ startKey, endKey, prefix }) => [startKey, endKey, prefix])];
  const isTooLong =
    others.some(({ length }) => length > keyBytesMax) || bounds.some(({ length }) => length > boundBytesMax);
  return isTooLong ? invalidArgument('key', 'KEY_TOO_LARGE', `a key can have at most ${keyBytesMax} bytes`) : null;
}

function stepRanges({ $case, value }: StepContent): readonly EncodedRange[] {
  if ($case === 'lockRanges' || $case === 'reserve') return value.ranges;
  const range = $case === 'release' ? value.range : $case === 'commit' ? value.span : undefined;
  return range === undefined ? [] : [range];
}

function invalidStep(reason: string, message: string): TypedError {
  return invalidArgument('transaction', reason, message);
}
