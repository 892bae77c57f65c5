import type { PlacementPolicy, RangePolicy } from '../gen/skerry/v1/admin.js';
import { endOfPrefix, type KeySpan } from './encoded_key.js';
import { formatKey, formatKeyPrefix } from './text_form/keys.js';
import { partSeparator } from './text_form/tuples.js';

/** The fields of a policy that a range of keys replaces. It inherits those that are absent. */
export type RangeRules = { readonly [Field in keyof PlacementPolicy]?: PlacementPolicy[Field] | undefined };

/** What error messages call the feature. */
export const rangePolicyName = 'a policy with ranges';

/** Returns only the fields that the range names, always in the same order. */
export function readRangeRules(range: RangePolicy): RangeRules {
  const { voters, votersOn, spread, spreadOver, spreadWithin, leaderOn, leaderFallbacks, neverLead, learners } = range;
  return {
    ...(voters !== undefined && { voters }),
    ...(votersOn && { votersOn: votersOn.on }),
    ...(spread !== undefined && { spread }),
    ...(spreadOver !== undefined && { spreadOver }),
    ...(spreadWithin && { spreadWithin }),
    ...(leaderOn && { leaderOn: leaderOn.on }),
    ...(leaderFallbacks && { leaderFallbacks }),
    ...(neverLead && { neverLead }),
    ...(learners && { learners: learners.rules }),
    ...(range.locations && { locations: range.locations }),
  };
}

export function toRangePolicy(
  keys: Pick<RangePolicy, 'prefix' | 'startKey' | 'endKey'>,
  rules: RangeRules,
): RangePolicy {
  return {
    prefix: keys.prefix,
    startKey: keys.startKey,
    endKey: keys.endKey,
    voters: rules.voters,
    votersOn: rules.votersOn && { on: rules.votersOn },
    spread: rules.spread,
    spreadOver: rules.spreadOver,
    spreadWithin: rules.spreadWithin,
    leaderOn: rules.leaderOn && { on: rules.leaderOn },
    leaderFallbacks: rules.leaderFallbacks,
    neverLead: rules.neverLead,
    learners: rules.learners && { rules: rules.learners },
    locations: rules.locations,
  };
}

/** Whether a span consists of exactly the keys that begin with its start key. */
export function isPrefixSpan({ startKey, endKey }: KeySpan): boolean {
  return startKey.length > 0 && endOfPrefix(startKey).equals(endKey);
}

/** Formats a span for display: as slots in a hash keyspace if the bounds are whole slots, or else as keys. */
export function formatSpan({ startKey, endKey }: KeySpan, isHash: boolean): string {
  if (isHash && isSlotBound(startKey) && isSlotBound(endKey)) {
    const first = startKey.length === 0 ? 0 : startKey.readUInt16BE(0) >> 2;
    const last = endKey.length === 0 ? 16_383 : (endKey.readUInt16BE(0) >> 2) - 1;
    return `slots ${first}-${last}`;
  }
  const text = (key: Buffer): string => (isHash ? `0x${key.toString('hex')}` : formatBoundary(key));
  return `${startKey.length === 0 ? 'start' : text(startKey)} to ${endKey.length === 0 ? 'end' : text(endKey)}`;
}

/** Like formatKey(), but names the end of a tuple prefix, which is not a tuple itself. */
export function formatBoundary(key: Buffer): string {
  const text = formatKey(key);
  if (!text.startsWith('raw(') || key.at(-1) !== partSeparator + 1) return text;
  const prefix = formatKey(Buffer.concat([key.subarray(0, -1), Buffer.of(partSeparator)]));
  return prefix.endsWith(', ...]') ? `the end of ${prefix}` : text;
}

/** Whether a shard of a hash keyspace can begin or end at the key. A slot is four tokens. */
export function isSlotBound(key: Buffer): boolean {
  return key.length === 0 || (key.length === 2 && key.readUInt16BE(0) % 4 === 0);
}

/** Names a range of a policy, as in "prefix billing/" or "range a to m". */
export function nameRange(span: KeySpan): string {
  return isPrefixSpan(span) ? `prefix ${formatKeyPrefix(span.startKey)}` : `range ${formatSpan(span, false)}`;
}
