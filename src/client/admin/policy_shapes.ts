import type { LabelRule, LearnerRule } from '../../gen/skerry/v1/admin.js';
import type { RangeRules } from '../../model/range_policy.js';
import type { KeyspacePolicy, PolicyRange } from '../keyspace_policy.js';
import { keyShape, prefixShape } from './key_shapes.js';
import {
  type Checked,
  checkEach,
  descend,
  integer,
  isList,
  isRecord,
  listOf,
  oneOrMore,
  optional,
  type Position,
  record,
  rejectType,
  rejectValue,
  type Shape,
  text,
  uint32,
  withDefault,
} from './shapes.js';

/**
 * The placement policy language, which policy files and AdminClient share.
 *
 *     voters: 3
 *     on: { disk: ssd }              # labels required of every voter's store; a list matches any value
 *     locations:                     # where some or all of the voters must be
 *       - { count: 2, on: { region: { not: us } } }
 *     spread: { over: [region, zone], at_least: 3 }  # one label, or nested ones; at_least counts the first
 *     leader: [{ zone: a }, { zone: b }]             # one set of labels, or several in order of preference
 *     never_lead: { zone: c }                        # one set of labels, or several
 *     learners:
 *       - { count: 1, on: { zone: c } }
 *     ranges:                        # each replaces the settings that it names, for some keys
 *       - { prefix: [tenant, acme], on: { region: eu } }
 *       - { start: a, end: m, voters: 5 }
 *
 * A program can also use the fields of the message PlacementPolicy, which is the form of the result.
 */

const votersMax = 7;

/** A file gets its error with a line number. A program gets the reason that placement gives. */
function count(min: number, max?: number): Shape<number> {
  return (value, at) => (at.isFile ? integer(min, max) : uint32)(value, at);
}

const labelValue: Shape<string> = (value, at) => {
  if (typeof value !== 'boolean') return text(value, at);
  return at.isFile ? rejectValue(at, 'must be text: put it in quotes') : String(value);
};

function someTexts(what: string): Shape<string[]> {
  return (value, at) => {
    const all = oneOrMore(labelValue)(value, at);
    return all.length === 0 || all.includes('') ? rejectValue(at, `must name ${what}`) : all;
  };
}

/** Earlier releases took a string for the list of its characters, which is right for a single one. */
const valueList: Shape<string[]> = (value, at) =>
  typeof value === 'string' && value.length === 1 ? [value] : listOf(labelValue)(value, at);

const exclusion = record({ not: someTexts('a value') });
const ruleMessages = oneOrMore(
  record({ key: text, values: withDefault(valueList, []), excluded: optional(record({ values: valueList })) }),
);

function isRuleMessage(value: unknown, at: Position): boolean {
  return (
    !at.isFile && isRecord(value) && 'key' in value && ['values', 'value', 'excluded'].some((name) => name in value)
  );
}

const labels: Shape<LabelRule[]> = (value, at) => {
  if (isRuleMessage(value, at) || (isList(value) && !at.isFile))
    return ruleMessages(value, at).map(({ key, values, excluded }) => ({ key, values, ...(excluded && { excluded }) }));
  if (!isRecord(value)) rejectType(value, at, 'labels, such as { zone: a }');
  return checkEach(Object.entries(value), ([key, values]) =>
    isRecord(values)
      ? { key, values: [], excluded: { values: exclusion(values, descend(at, key)).not } }
      : { key, values: someTexts('a value')(values, descend(at, key)) },
  );
};

const selectorsMessage = record({ selectors: listOf(record({ on: labels })) });

/** One set of labels, or several. */
const labelSets: Shape<LabelRule[][]> = (value, at) => {
  if (!at.isFile && isRecord(value) && isList(value['selectors']))
    return selectorsMessage(value, at).selectors.map(({ on }) => on);
  if (!isList(value)) return [labels(value, at)];
  const items = [...value];
  return items.some((item) => isRuleMessage(item, at)) ? [labels(items, at)] : listOf(labels)(items, at);
};

const countList = listOf(record({ count: withDefault(count(1), 1), on: withDefault(labels, {}) }));
const countsMessage = record({ rules: countList });
const counts: Shape<LearnerRule[]> = (value, at) =>
  !at.isFile && isRecord(value) && 'rules' in value ? countsMessage(value, at).rules : countList(value, at);

const spreadRecord = record(
  { over: optional(someTexts('a label')), at_least: optional(uint32) },
  { aliases: { atLeast: 'at_least' } },
);
const spread: typeof spreadRecord = (value, at) =>
  typeof value === 'string' && !at.isFile ? { over: [value], at_least: undefined } : spreadRecord(value, at);

const ruleFields = {
  voters: optional(count(1, votersMax)),
  on: optional(labels),
  locations: optional(counts),
  spread: optional(spread),
  leader: optional(labelSets),
  never_lead: optional(labelSets),
  learners: optional(counts),
  spreadOver: optional(uint32),
  spreadWithin: optional(record({ keys: valueList })),
  leaderFallbacks: optional(labelSets),
};
const ruleOptions = {
  aliases: { votersOn: 'on', leaderOn: 'leader', neverLead: 'never_lead' },
  programOnly: ['spreadOver', 'spreadWithin', 'leaderFallbacks'],
};

/** The names of all fields of a policy. */
export const policyFieldNames: readonly string[] = [
  ...Object.keys({ ...ruleFields, ...ruleOptions.aliases }),
  'ranges',
];

/** Returns only the rules that are given. */
function toRules(given: Checked<typeof ruleFields>, at: Position) {
  const { voters, on, locations, leader, never_lead: never, learners } = given;
  const [outermost, ...keys] = given.spread?.over ?? [];
  const [preferred = [], ...others] = leader ?? [];
  const spreadOver = given.spread?.at_least ?? given.spreadOver;
  const rejectBoth = (names: string): never =>
    rejectValue(at, `${names} set the same rule: omit one`, 'CONFLICTING_OPTIONS');
  if (![0, spreadOver].includes(given.spreadOver ?? 0)) rejectBoth('spread.at_least and spreadOver');
  if (keys.length > 0 && given.spreadWithin) rejectBoth('spread.over and spreadWithin');
  if (others.length > 0 && given.leaderFallbacks) rejectBoth('leader and leaderFallbacks');
  const spreadWithin = keys.length > 0 ? { keys } : given.spreadWithin;
  const fallbacks = others.length > 0 ? others : given.leaderFallbacks;
  return {
    ...(voters !== undefined && { voters }),
    ...(on && { votersOn: on }),
    ...(outermost !== undefined && { spread: outermost }),
    ...(spreadOver !== undefined && { spreadOver }),
    ...(spreadWithin && { spreadWithin }),
    ...(leader && { leaderOn: preferred }),
    ...(fallbacks && { leaderFallbacks: { selectors: fallbacks.map((one) => ({ on: one })) } }),
    ...(never && { neverLead: { selectors: never.map((one) => ({ on: one })) } }),
    ...(learners && { learners }),
    ...(locations && { locations: { rules: locations } }),
  } satisfies RangeRules;
}

const rangeRecord = record(
  { prefix: optional(prefixShape), start: optional(keyShape), end: optional(keyShape), ...ruleFields },
  ruleOptions,
);

export const rangeShape: Shape<PolicyRange> = (value, at) => {
  const { prefix, start, end, ...rules } = rangeRecord(value, at);
  const [hasPrefix, ...hasBound] = [prefix, start, end].map((key) => key !== undefined && key.length > 0);
  if (hasPrefix === hasBound.includes(true))
    rejectValue(at, 'needs either a prefix, or a start, an end or both', 'RANGE_INVALID');
  return { ...(prefix && { prefix }), ...(start && { start }), ...(end && { end }), ...toRules(rules, at) };
};

const policyRecord = record(
  { ...ruleFields, voters: count(1, votersMax), ranges: optional(listOf(rangeShape)) },
  {
    ...ruleOptions,
    misplaced: {
      prefix: 'it belongs in an entry of ranges',
      expectedRevision: 'it belongs in the options of the call',
    },
  },
);

export const policyShape: Shape<KeyspacePolicy> = (value, at) => {
  const { ranges, ...given } = policyRecord(value, at);
  // Only a range needs an empty list, to lift an inherited rule.
  if (given.never_lead?.length === 0) given.never_lead = undefined;
  if (given.locations?.length === 0) given.locations = undefined;
  const defaults = { voters: given.voters, votersOn: [], spread: 'zone', spreadOver: 0, leaderOn: [], learners: [] };
  return { ...defaults, ...toRules(given, at), ...(ranges && { ranges }) };
};
