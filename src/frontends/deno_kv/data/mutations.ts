import { DenoKvError, decodeU64, encodeSummand, type StoredValue, type Summand, toSummand } from './values.js';

/** The semantics of Deno KV mutations. */
export type DenoMutation =
  | {
      readonly type: 'set';
      readonly key: Buffer;
      readonly value: StoredValue;
      /** Milliseconds since the Unix epoch, or 0 if the entry does not expire. */
      readonly expiresAtMs: number;
    }
  | { readonly type: 'delete'; readonly key: Buffer }
  | { readonly type: 'sum'; readonly key: Buffer; readonly value: StoredValue; readonly bounds: SumBounds | null }
  | { readonly type: 'min' | 'max'; readonly key: Buffer; readonly value: StoredValue };

/** Bounds apply only to sums of V8 values. */
export interface SumBounds {
  readonly min: StoredValue | null;
  readonly max: StoredValue | null;
  /** If true, an out-of-range sum is clamped to the bound. Otherwise the write is rejected. */
  readonly clamp: boolean;
}

/** An entry as mutations see it. */
export interface DenoRow extends StoredValue {
  readonly expiresAtMs: number;
}

/**
 * Returns the entry after a mutation, or null if it is deleted. sum, min and max keep the expiry.
 * @throws DenoKvError
 */
export function applyMutation(row: DenoRow | null, mutation: DenoMutation): DenoRow | null {
  switch (mutation.type) {
    case 'set':
      return { ...mutation.value, expiresAtMs: mutation.expiresAtMs };
    case 'delete':
      return null;
    case 'sum':
      return { ...applySum(row, mutation.value, mutation.bounds), expiresAtMs: row?.expiresAtMs ?? 0 };
    case 'min':
    case 'max':
      return { ...applyMinMax(row, mutation.value, mutation.type), expiresAtMs: row?.expiresAtMs ?? 0 };
  }
}

function applyMinMax(row: DenoRow | null, value: StoredValue, by: 'min' | 'max'): StoredValue {
  const operand = decodeU64(value);
  if (operand === null) throw new DenoKvError(`Failed to perform '${by}' mutation on a non-U64 operand`);
  if (row === null) return value;
  const current = decodeU64(row);
  if (current === null) throw notANumberError(by);
  return (by === 'min' ? operand < current : operand > current) ? value : row;
}

function notANumberError(by: string): DenoKvError {
  return new DenoKvError(`Failed to perform '${by}' mutation on a non-U64 value in the database`);
}

function applySum(row: DenoRow | null, value: StoredValue, bounds: SumBounds | null): StoredValue {
  let operand = toSummand(value);
  const parseBound = (bound: StoredValue | null = null): Summand | null => (bound === null ? null : toSummand(bound));
  const [min, max] = [parseBound(bounds?.min), parseBound(bounds?.max)];
  if ([min, max].some((bound) => bound !== null && (bound.kind !== operand.kind || bound.kind === 'u64'))) {
    throw new DenoKvError('the bounds of a sum must have the same type as its operand, number or bigint');
  }
  if (row === null) return value;
  if (operand.kind === 'u64' && decodeU64(row) === null) throw notANumberError('sum');
  const current = toSummand(row);
  // A bigint may be added to a KvU64, because bigint operands meant KvU64 before Deno had bigint sums.
  if (
    current.kind === 'u64' &&
    operand.kind === 'bigint' &&
    bounds === null &&
    BigInt.asUintN(64, operand.n) === operand.n
  ) {
    operand = { kind: 'u64', n: operand.n };
  }
  const sum = addSummands(current, operand);
  if (sum === null) throw new DenoKvError(`Cannot sum ${names[current.kind]} with ${names[operand.kind]}`);
  return encodeSummand(applyBounds(sum, min, max, bounds?.clamp ?? false));
}

/** Returns null if the types differ. */
function addSummands(one: Summand, other: Summand): Summand | null {
  if (one.kind === 'number') return other.kind === 'number' ? { kind: 'number', n: one.n + other.n } : null;
  return other.kind === one.kind ? { kind: one.kind, n: one.n + other.n } : null;
}

const names = { u64: 'KvU64', bigint: 'BigInt', number: 'Number' } as const;

function applyBounds(sum: Summand, min: Summand | null, max: Summand | null, clamp: boolean): Summand {
  const bound = min !== null && sum.n < min.n ? min : max !== null && sum.n > max.n ? max : null;
  if (bound === null) return sum;
  if (clamp) return bound;
  throw new DenoKvError('The result of a Sum operation would exceed its range limit');
}
