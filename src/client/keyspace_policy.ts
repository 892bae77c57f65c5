import type { LabelRule, PlacementPolicy, RangePolicies, RangePolicy } from '../gen/skerry/v1/admin.js';
import { type RangeRules, readRangeRules, toRangePolicy } from '../model/range_policy.js';
import type { KeyLike } from './core/arguments.js';
import { KeyCodec, type KeyPart } from './kv/key_codec.js';

/** The number and location of a keyspace's replicas. */
export interface KeyspacePolicy extends PlacementPolicy {
  /**
   * Ranges of keys with rules of their own, in an ordered keyspace. setKeyspacePolicy() keeps the existing
   * ranges if this field is absent, and otherwise replaces all of them.
   */
  readonly ranges?: readonly PolicyRange[] | undefined;
}

/** A string, a tuple, or the stored bytes of any key, which is how it is returned. */
export type AdminKey = KeyLike | readonly KeyPart[];

/** A range has either a prefix or the bounds [start, end). */
export interface RangeKeys {
  /** As in list(), a tuple selects only longer tuples. */
  readonly prefix?: AdminKey | undefined;
  readonly start?: AdminKey | undefined;
  readonly end?: AdminKey | undefined;
}

/** A range of keys, with the fields of the policy that it replaces. */
export interface PolicyRange extends RangeKeys, RangeRules {}

/** Labels, such as `{ region: 'eu', disk: ['ssd', 'nvme'], zone: { not: 'c' } }`. */
export type LabelsInput =
  | Readonly<Record<string, string | readonly string[] | { readonly not: string | readonly string[] }>>
  | readonly LabelRule[];

/** Rules with the names of the policy file, or with those of KeyspacePolicy. */
export interface RulesInput extends Pick<RangeRules, 'voters' | 'spreadOver' | 'spreadWithin' | 'leaderFallbacks'> {
  readonly on?: LabelsInput | undefined;
  readonly locations?: RulesInput['learners'] | RangeRules['locations'];
  readonly spread?:
    | string
    | { readonly over?: string | readonly string[]; readonly at_least?: number; readonly atLeast?: number }
    | undefined;
  readonly leader?: LabelsInput | readonly LabelsInput[] | undefined;
  readonly never_lead?: RulesInput['leader'];
  readonly learners?: readonly { readonly count?: number; readonly on?: LabelsInput }[] | undefined;
  readonly votersOn?: RulesInput['on'];
  readonly leaderOn?: RulesInput['on'];
  readonly neverLead?: RulesInput['leader'] | RangeRules['neverLead'];
}

export interface RangeInput extends RangeKeys, RulesInput {}

/** A policy as AdminClient accepts it. Only `voters` is required. */
export interface PolicyInput extends RulesInput {
  readonly voters: number;
  readonly ranges?: readonly RangeInput[] | undefined;
}

export function encodeAdminKey(key: AdminKey, isPrefix = false): Buffer {
  if (typeof key === 'string' || key instanceof Uint8Array) return Buffer.from(key);
  return isPrefix ? KeyCodec.whole.encodePrefix(key) : KeyCodec.whole.encode(key);
}

export function encodeRanges(ranges: readonly PolicyRange[] | undefined): RangePolicies | undefined {
  return ranges && { ranges: ranges.map(encodeRange) };
}

export function encodeRange(range: PolicyRange): RangePolicy {
  const { prefix = '', start = '', end = '' } = range;
  return toRangePolicy(
    { prefix: encodeAdminKey(prefix, true), startKey: encodeAdminKey(start), endKey: encodeAdminKey(end) },
    range,
  );
}

export function decodeRanges({ ranges }: RangePolicies): PolicyRange[] {
  return ranges.map((range) => ({
    ...(range.prefix.length > 0 && { prefix: Buffer.from(range.prefix) }),
    ...(range.startKey.length > 0 && { start: Buffer.from(range.startKey) }),
    ...(range.endKey.length > 0 && { end: Buffer.from(range.endKey) }),
    ...readRangeRules(range),
  }));
}
