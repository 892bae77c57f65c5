import type { PlacementPolicy, RangePolicies, RangePolicy } from '../gen/skerry/v1/admin.js';
import { type RangeRules, readRangeRules, toRangePolicy } from '../model/range_policy.js';
import { checkOptionNames, type KeyLike, toKeyBytes, validateWholeNumber } from './core/arguments.js';
import { invalidArgument } from './errors.js';
import { KeyCodec, type KeyPart } from './kv/key_codec.js';

/** The number and location of a keyspace's replicas. */
export interface KeyspacePolicy extends PlacementPolicy {
  /**
   * Ranges of keys with rules of their own, in an ordered keyspace. setKeyspacePolicy() keeps the existing
   * ranges if this field is absent, and otherwise replaces all of them.
   */
  readonly ranges?: readonly PolicyRange[] | undefined;
}

/**
 * A range of keys, with the fields of the policy that it replaces. It has either a prefix or the bounds
 * [start, end). A key is a string, a tuple, or the stored bytes of any key, which is how it is returned.
 */
export interface PolicyRange extends RangeRules {
  /** As in list(), a tuple selects only longer tuples. */
  readonly prefix?: KeyLike | readonly KeyPart[] | undefined;
  readonly start?: KeyLike | readonly KeyPart[] | undefined;
  readonly end?: KeyLike | readonly KeyPart[] | undefined;
}

const ruleNames = [
  ...['voters', 'votersOn', 'spread', 'spreadOver', 'spreadWithin'],
  ...['leaderOn', 'leaderFallbacks', 'neverLead', 'learners', 'locations'],
];
const rangeNames: ReadonlySet<string> = new Set(['prefix', 'start', 'end', ...ruleNames]);
const policyNames: ReadonlySet<string> = new Set([...ruleNames, 'ranges']);

/**
 * Rejects `range` for `ranges`, which would silently keep the old ranges. Other unknown fields are ignored,
 * because released programs may pass them.
 *
 * @throws SkerryError INVALID_ARGUMENT
 */
export function checkPolicyNames(policy: KeyspacePolicy): void {
  const similar = Object.entries({ ...policy }).filter(([name]) => /^ranges?$/i.test(name));
  checkOptionNames(Object.fromEntries(similar), policyNames);
}

/** @throws SkerryError INVALID_ARGUMENT */
export function encodeRanges(ranges: readonly PolicyRange[] | undefined): RangePolicies | undefined {
  if (ranges === undefined) return undefined;
  if (!isList(ranges))
    throw invalidArgument('ranges', 'WRONG_TYPE', "ranges must be a list, such as [{ prefix: 'a/' }]");
  return { ranges: ranges.map(encodeRange) };
}

function encodeRange(range: PolicyRange): RangePolicy {
  checkOptionNames(range, rangeNames);
  for (const name of ['voters', 'spreadOver'] as const) validateWholeNumber(range[name] ?? 0, name, 0, 2 ** 32 - 1);
  checkLabelRules(range);
  const encode = (field: 'prefix' | 'start' | 'end'): Buffer => {
    const key = range[field] ?? '';
    if (!isList(key)) return toKeyBytes(key, field);
    return field === 'prefix' ? KeyCodec.whole.encodePrefix(key) : KeyCodec.whole.encode(key);
  };
  return toRangePolicy({ prefix: encode('prefix'), startKey: encode('start'), endKey: encode('end') }, range);
}

/** The encoder would take a string for a list of its characters, which no store has as a label. */
function checkLabelRules({ votersOn, leaderOn, leaderFallbacks, neverLead, learners }: PolicyRange): void {
  const selectors = [...(leaderFallbacks?.selectors ?? []), ...(neverLead?.selectors ?? []), ...(learners ?? [])];
  const rules = [...(votersOn ?? []), ...(leaderOn ?? []), ...selectors.flatMap(({ on }) => on)];
  if (rules.every(({ values }) => isList(values))) return;
  throw invalidArgument('values', 'WRONG_TYPE', "a label rule needs a list, as in { key: 'zone', values: ['a'] }");
}

export function decodeRanges({ ranges }: RangePolicies): PolicyRange[] {
  return ranges.map((range) => ({
    ...(range.prefix.length > 0 && { prefix: Buffer.from(range.prefix) }),
    ...(range.startKey.length > 0 && { start: Buffer.from(range.startKey) }),
    ...(range.endKey.length > 0 && { end: Buffer.from(range.endKey) }),
    ...readRangeRules(range),
  }));
}

function isList(value: unknown): value is readonly unknown[] {
  return Array.isArray(value);
}
