import { formatSize } from '../../src/base/format_size.js';
import { keyBytesMax } from '../../src/base/limits.js';
import type { RangePolicy, ReplicaOverride } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { endOfPrefix, type KeySpan } from '../../src/model/encoded_key.js';
import { isSlotBound, nameRange, type RangeRules, readRangeRules } from '../../src/model/range_policy.js';
import {
  clusterRangeBytesMax,
  overridesMax,
  rangeBytesMax,
  rangeRulesMax,
  rangesMax,
  replicaCountMax,
} from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import { endsEarlier, type HexSpan, isBeforeEnd, toHexSpan, toKeySpan } from '../state/hex_spans.js';
import type { OverrideSpan, RangeRecord, RangeSet } from '../state/state_records.js';
import { rejectArgument, rejectPrecondition } from '../typed_failure.js';
import { readKeyField } from '../calls/key_field.js';
import { identifyFields } from '../planning/rules/rule_ids.js';

/** Decoding and checking a range costs about as much as this many visits to a shard. */
const workPerRange = 8;
/** Long rules cost another visit for this many characters. */
const charactersPerWork = 256;

/**
 * Checks the keys of a policy's ranges, and converts the ranges to their stored form. Returns undefined for
 * an empty list.
 * @throws TypedFailure InvalidArgument
 */
export function* checkRanges(ranges: Iterable<RangePolicy>, partitioning: Partitioning): Steps<RangeSet | undefined> {
  const positions = new Map<string, number>();
  const rules: RangeRules[] = [];
  const list: RangeRecord[] = [];
  let bytes = 0;
  for (const range of ranges) {
    if (partitioning === Partitioning.HASH) {
      const cause =
        'a hash keyspace scatters the keys of a range over all of its shards, so its policy cannot have ranges';
      rejectArgument('ranges', 'RANGES_IN_HASH_KEYSPACE', `${cause}: use an ordered keyspace, or a separate keyspace`);
    }
    if (list.length === rangesMax)
      rejectArgument('ranges', 'TOO_MANY_RANGES', `a policy can have at most ${rangesMax} ranges: use wider prefixes`);
    const span = checkKeys(range, `range ${list.length + 1} of the policy`);
    const named = checkFields(readRangeRules(range), span);
    const id = identifyFields(named);
    const position = positions.get(id) ?? rules.push(named) - 1;
    positions.set(id, position);
    const { start, end } = toHexSpan(span);
    list.push({ start, end, rules: position });
    const { length } = JSON.stringify(named);
    bytes += start.length + end.length + length;
    checkRuleCount(rules.length);
    if (bytes > rangeBytesMax) rejectLargeRanges();
    yield workPerRange + Math.floor(length / charactersPerWork);
  }
  if (list.length === 0) return undefined;
  list.sort(compareRanges);
  yield list.length;
  checkNesting(list);
  yield list.length;
  return { list, rules, bytes };
}

export function rejectLargeRanges(): never {
  const problem = `the ranges of a policy must not exceed ${formatSize(rangeBytesMax)}`;
  rejectArgument('ranges', 'RANGES_TOO_LARGE', `${problem}: use shorter keys or fewer ranges`);
}

export function checkRuleCount(count: number): void {
  if (count <= rangeRulesMax) return;
  const problem = `the ranges of a policy can have at most ${rangeRulesMax} different sets of rules`;
  rejectArgument('ranges', 'TOO_MANY_RULES', `${problem}: let more of them share one`);
}

/** `subject` names the range in errors. @throws TypedFailure InvalidArgument */
export function checkKeys(range: RangePolicy, subject: string): KeySpan {
  const prefix = readKeyField('prefix', range.prefix, range.prefixText);
  const startKey = readKeyField('start', range.startKey, range.startText);
  const endKey = readKeyField('end', range.endKey, range.endText);
  const reject = (reason: string, problem: string): never => rejectArgument('ranges', reason, `${subject} ${problem}`);
  const hasBounds = startKey.length + endKey.length > 0;
  if (prefix.length > 0 && hasBounds) reject('RANGE_INVALID', 'has a prefix and bounds: remove one of them');
  if (prefix.length === 0 && !hasBounds) reject('RANGE_INVALID', 'needs a prefix, a start or an end that is not empty');
  if (Math.max(prefix.length, startKey.length, endKey.length) > keyBytesMax)
    reject('KEY_TOO_LARGE', `has a key of more than ${keyBytesMax} bytes`);
  if (endKey.length > 0 && Buffer.compare(startKey, endKey) >= 0)
    reject('RANGE_INVALID', 'has no keys: its start must be below its end');
  const first = Buffer.from(hasBounds ? startKey : prefix);
  return { startKey: first, endKey: hasBounds ? Buffer.from(endKey) : endOfPrefix(first) };
}

function checkFields(rules: RangeRules, span: KeySpan): RangeRules {
  if (rules.spreadWithin !== undefined && rules.spread === undefined)
    rejectArgument('ranges', 'RANGE_INVALID', `${nameRange(span)} has spread_within, so it needs spread too`);
  if (rules.leaderFallbacks !== undefined && rules.leaderOn === undefined)
    rejectArgument('ranges', 'RANGE_INVALID', `${nameRange(span)} has leader_fallbacks, so it needs leader_on too`);
  return rules;
}

/** Orders ranges by their start, and a wider one before those within it. */
function compareRanges(a: HexSpan, b: HexSpan): number {
  if (a.start !== b.start) return a.start < b.start ? -1 : 1;
  return Number(endsEarlier(a.end, b.end)) - Number(endsEarlier(b.end, a.end));
}

function checkNesting(sorted: readonly HexSpan[]): void {
  const name = (range: HexSpan): string => nameRange(toKeySpan(range));
  const enclosing: HexSpan[] = [];
  for (const range of sorted) {
    while (!isBeforeEnd(range.start, enclosing.at(-1)?.end ?? '')) enclosing.pop();
    const outer = enclosing.at(-1);
    if (outer?.start === range.start && outer.end === range.end)
      rejectArgument('ranges', 'RANGE_TWICE', `${name(range)} is listed twice: combine its rules`);
    if (outer !== undefined && endsEarlier(outer.end, range.end)) {
      const remedy = 'make them disjoint, or let one contain the other';
      rejectArgument('ranges', 'RANGES_OVERLAP', `${name(outer)} and ${name(range)} overlap in part: ${remedy}`);
    }
    enclosing.push(range);
  }
}

/** @throws TypedFailure FailedPrecondition if the ranges of all keyspaces would be too large together */
export function checkRangeSpace({ keyspaces }: ClusterState, name: string, ranges: RangeSet): void {
  let { bytes } = ranges;
  for (const other of keyspaces.all()) if (other.name !== name) bytes += other.ranges?.bytes ?? 0;
  if (bytes <= clusterRangeBytesMax) return;
  const message = `the ranges of all keyspaces must not exceed ${formatSize(clusterRangeBytesMax)}: remove some first`;
  rejectPrecondition('RANGES_TOO_LARGE', message);
}

/** Checks the overrides of a new keyspace. @throws TypedFailure InvalidArgument */
export function checkOverrides(
  state: ClusterState,
  overrides: readonly ReplicaOverride[],
  partitioning: Partitioning,
): OverrideSpan[] {
  const reject = (problem: string): never => rejectArgument('overrides', 'OVERRIDE_INVALID', problem);
  if (state.overrides.size + overrides.length > overridesMax) reject(`a cluster can have ${overridesMax} overrides`);
  const checked: OverrideSpan[] = [];
  let bytes = 0;
  for (const { startKey, endKey, voters } of overrides) {
    const keys = { startKey: Buffer.from(startKey), endKey: Buffer.from(endKey) };
    const { start, end } = toHexSpan(keys);
    const previous = checked.at(-1);
    if (voters < 1 || voters > replicaCountMax) reject(`an override must have 1 to ${replicaCountMax} voters`);
    if (Math.max(startKey.length, endKey.length) > keyBytesMax) reject(`a key must not exceed ${keyBytesMax} bytes`);
    if (partitioning === Partitioning.HASH && !(isSlotBound(keys.startKey) && isSlotBound(keys.endKey)))
      reject('the overrides of a hash keyspace must consist of whole slots');
    if (!isBeforeEnd(start, end) || (previous !== undefined && isBeforeEnd(start, previous.end)))
      reject('the overrides must be in key order, and must neither be empty nor overlap');
    bytes += start.length + end.length;
    if (bytes > rangeBytesMax) reject(`the overrides must not exceed ${formatSize(rangeBytesMax)}`);
    checked.push({ start, end, voters, learnerStoreIds: [] });
  }
  return checked;
}
