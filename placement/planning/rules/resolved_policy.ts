import { must } from '../../../src/base/assert.js';
import { countLeading } from '../../../src/base/first_index.js';
import { getOrInsert } from '../../../src/base/maps.js';
import type { RangeRules } from '../../../src/model/range_policy.js';
import { type HexSpan, isBeforeEnd } from '../../state/hex_spans.js';
import type { KeyspaceRecord, RangeRecord, RangeSet } from '../../state/state_records.js';
import { type PlacementRules, plainRules, spreadDefault } from './placement_rules.js';
import { identifyRules } from './rule_ids.js';

/** The rules that the policy of a keyspace gives to some of its keys. */
export interface PolicySegment {
  /** The first key, in hexadecimal. A segment ends where the next one starts. */
  readonly start: string;
  readonly rules: PlacementRules;
  /** The narrowest range that contains the keys, if there is one. */
  readonly range: RangeRecord | undefined;
}

/**
 * The policy of a keyspace, resolved for every key. Nested ranges are flattened into segments, so that a
 * lookup is one binary search. Equal rules are the same object.
 *
 *     ranges          ├────────── tenant/ ──────────┤
 *                            ├─ tenant/acme/ ─┤
 *     segments   ├────┼──────┼────────────────┼─────┼────▶
 */
export class ResolvedPolicy {
  /** The rules of the keys outside all ranges. */
  readonly base: PlacementRules;
  readonly ranges: RangeSet | undefined;
  readonly segments: readonly PolicySegment[];
  /** All different rules, each with the first range that has them. */
  readonly distinct = new Map<PlacementRules, RangeRecord | undefined>();
  /** By position in the list of ranges. Narrower ranges may leave a range without a segment. */
  readonly #byRange: PlacementRules[] = [];
  readonly #byId = new Map<string, PlacementRules>();
  readonly #inherited = new Map<PlacementRules, Map<number, PlacementRules>>();

  constructor(base: PlacementRules, ranges?: RangeSet) {
    this.base = base;
    this.ranges = ranges;
    this.distinct.set(base, undefined);
    const outermost: PolicySegment = { start: '', rules: base, range: undefined };
    const segments = [outermost];
    this.segments = segments;
    if (ranges === undefined) return;
    this.#byId.set(identifyRules(inheritRules(base, {})), base);
    const begin = (start: string, { rules, range }: Omit<PolicySegment, 'start'>): void => {
      if (segments.at(-1)?.start === start) segments.pop();
      segments.push({ start, rules, range });
    };
    const enclosing: { readonly rules: PlacementRules; readonly range: RangeRecord }[] = [];
    const leaveUpTo = (key: string | null): void => {
      for (let end = enclosing.at(-1)?.range.end; end !== undefined && end !== ''; end = enclosing.at(-1)?.range.end) {
        if (key !== null && key < end) return;
        enclosing.pop();
        begin(end, enclosing.at(-1) ?? outermost);
      }
    };
    for (const range of ranges.list) {
      leaveUpTo(range.start);
      const entered = { rules: this.#inherit(enclosing.at(-1)?.rules ?? base, range, ranges), range };
      enclosing.push(entered);
      this.#byRange.push(entered.rules);
      begin(range.start, entered);
    }
    leaveUpTo(null);
  }

  /** The positions of the first and the last segment that share a key with the span. */
  locate({ start, end }: HexSpan): readonly [first: number, last: number] {
    const { segments } = this;
    const first = countLeading(segments, (segment) => segment.start <= start) - 1;
    const next = segments[first + 1];
    if (next === undefined || !isBeforeEnd(next.start, end)) return [first, first];
    return [first, countLeading(segments, (segment) => isBeforeEnd(segment.start, end)) - 1];
  }

  segment(position: number): PolicySegment {
    return must(this.segments[position], 'a segment');
  }

  /** The rules of one of the policy's ranges, after inheritance. */
  rulesOf(range: RangeRecord): PlacementRules {
    return must(this.#byRange[this.ranges?.list.indexOf(range) ?? -1], 'a range of the policy');
  }

  #inherit(outer: PlacementRules, range: RangeRecord, { rules: named }: RangeSet): PlacementRules {
    const known = this.#inherited.get(outer) ?? new Map<number, PlacementRules>();
    let rules = known.get(range.rules);
    if (rules !== undefined) return rules;
    const fresh = inheritRules(outer, must(named[range.rules], 'the rules of a range'));
    const id = identifyRules(fresh);
    rules = this.#byId.get(id) ?? fresh;
    if (rules === fresh) this.distinct.set(rules, range);
    this.#byId.set(id, rules);
    this.#inherited.set(outer, known.set(range.rules, rules));
    return rules;
  }
}

const policies = new WeakMap<KeyspaceRecord, ResolvedPolicy>();

/** Resolves the policy of a keyspace, once for each version of its record. */
export function resolvePolicy(keyspace: KeyspaceRecord): ResolvedPolicy {
  const { rules, replicaCount, ranges } = keyspace;
  return getOrInsert(policies, keyspace, () => new ResolvedPolicy(rules ?? plainRules(replicaCount), ranges));
}

/** The levels of the spread are inherited as one list, and so are the leader's preferences. */
function inheritRules(outer: PlacementRules, named: RangeRules): PlacementRules {
  const { spreadWithin } = named.spread === undefined ? outer : named;
  const { leaderFallbacks } = named.leaderOn === undefined ? outer : named;
  const neverLead = named.neverLead ?? outer.neverLead;
  const locations = named.locations ?? outer.locations;
  return {
    voters: named.voters ?? outer.voters,
    votersOn: named.votersOn ?? outer.votersOn,
    spread: named.spread === '' ? spreadDefault : (named.spread ?? outer.spread),
    spreadOver: named.spreadOver ?? outer.spreadOver,
    leaderOn: named.leaderOn ?? outer.leaderOn,
    learners: named.learners ?? outer.learners,
    ...(spreadWithin !== undefined && spreadWithin.keys.length > 0 && { spreadWithin }),
    ...(leaderFallbacks !== undefined && leaderFallbacks.selectors.length > 0 && { leaderFallbacks }),
    ...(neverLead !== undefined && neverLead.selectors.length > 0 && { neverLead }),
    ...(locations !== undefined && locations.rules.length > 0 && { locations }),
  };
}
