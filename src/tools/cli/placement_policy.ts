import { type Document, isNode, isSeq, LineCounter, parseDocument } from 'yaml';
import { z } from 'zod';
import { describeSchemaIssue } from '../../base/config/config_schema.js';
import { errorMessage } from '../../base/thrown.js';
import type { KeyspacePolicy, PolicyRange } from '../../client/index.js';
import { encodeRanges } from '../../client/keyspace_policy.js';
import type { LabelRule, RangePolicy, StoreSelectors } from '../../gen/skerry/v1/admin.js';
import { readRangeRules } from '../../model/range_policy.js';
import { formatKey, formatKeyPrefix, isTupleText, parseKey, parseKeyPrefix } from '../../model/text_form/keys.js';
import { describeYamlError, findGarbledText } from '../../base/config/yaml_text.js';

/**
 * The placement policy language, which defines the number and location of a keyspace's replicas.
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
 */
const labelValues = z.union([z.string(), z.array(z.string()).min(1)]);
const labels = z.record(
  z.string(),
  z.union(
    [labelValues, z.strictObject({ not: labelValues })],
    'must be text or a list of texts: put a number in quotes',
  ),
);
/** A union would hide the position of a mistake, so a single item is parsed as a list of one. */
function oneOrMore<Item extends z.ZodType>(item: Item) {
  return z.preprocess((value): unknown => (Array.isArray(value) ? value : [value]), z.array(item));
}
const voterCount = z.int().min(1).max(7);
const spreadLabels = oneOrMore(z.string().min(1)).refine((keys) => keys.length > 0, 'must name a label');
const countRules = z.array(z.strictObject({ count: z.int().min(1).default(1), on: labels.default({}) }));

/** A key as the command line accepts it. A list is a tuple. */
const keyText = z
  .union(
    [z.string(), z.array(z.union([z.string(), z.number(), z.boolean()])).min(1)],
    'must be text, or a list of texts, numbers and booleans: put a number in quotes',
  )
  .refine((key) => key !== '', 'is empty: the settings at the top of the file apply to all keys')
  // As text, a mistyped tuple would silently select none of the intended keys.
  .refine(
    (key) => typeof key !== 'string' || !key.startsWith('[') || isTupleText(key),
    `looks like a tuple, but is none: write a list such as [tenant, acme], or text as in 'text("[a")'`,
  )
  // YAML rounds a large integer, which would then select other keys.
  .refine(
    (key) => typeof key === 'string' || key.every((part) => !Number.isInteger(part) || Number.isSafeInteger(part)),
    `has too large a number: write the tuple as text, as in '["id", 9007199254740993n]'`,
  )
  .refine((key) => typeof key === 'string' || isTupleText(JSON.stringify(key)), 'is not a valid tuple')
  .transform((key) => (typeof key === 'string' ? key : JSON.stringify(key)));

const rangeSchema = z
  .strictObject({
    prefix: keyText.optional(),
    start: keyText.optional(),
    end: keyText.optional(),
    voters: voterCount.optional(),
    on: labels.optional(),
    spread: z.strictObject({ over: spreadLabels.optional(), at_least: z.int().min(0).optional() }).optional(),
    leader: oneOrMore(labels).optional(),
    never_lead: oneOrMore(labels).optional(),
    learners: countRules.optional(),
    locations: countRules.optional(),
  })
  .refine(
    ({ prefix, start, end }) => (prefix === undefined) !== ((start ?? end) === undefined),
    'needs either a prefix, or a start, an end or both',
  );

const schema = z.strictObject({
  voters: voterCount,
  on: labels.default({}),
  spread: z.strictObject({ over: spreadLabels.default(['zone']), at_least: z.int().min(1).optional() }).prefault({}),
  leader: oneOrMore(labels).default([]),
  never_lead: oneOrMore(labels).default([]),
  learners: countRules.default([]),
  locations: countRules.default([]),
  ranges: z.array(rangeSchema).optional(),
});

/** Reports an invalid policy. The message has one line per problem, with its position. */
export class PolicyError extends Error {
  override readonly name = 'PolicyError';
}

/** @throws PolicyError */
export function parsePolicy(text: string): KeyspacePolicy {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines });
  const garbled = findGarbledText(document, lines);
  if (garbled !== null) throw new PolicyError(garbled);
  if (document.errors.length > 0) {
    throw new PolicyError(document.errors.map((e) => describeYamlError(e, lines)).join('\n'));
  }
  const result = schema.safeParse(parseContent(document), { reportInput: true });
  if (!result.success) {
    const problems = result.error.issues.map((issue) => {
      const path = toWrittenPath(document, issue.path);
      const example = issue.code === 'invalid_type' && issue.expected === 'record' ? ', such as { zone: a }' : '';
      const problem = describeSchemaIssue(issue) + (issue.input === null ? '' : example);
      return `line ${findLine(document, lines, path)}: ${path.join('.') || 'policy'}: ${problem}`;
    });
    throw new PolicyError(problems.join('\n'));
  }
  const { voters, on, spread, leader, never_lead: never, learners, locations, ranges } = result.data;
  return {
    voters,
    votersOn: labelRules(on),
    ...toSpread(spread.over),
    spreadOver: spread.at_least ?? 0,
    ...toLeader(leader),
    learners: toCounts(learners),
    ...(never.length > 0 && { neverLead: toSelectors(never) }),
    ...(locations.length > 0 && { locations: { rules: toCounts(locations) } }),
    ...(ranges && { ranges: ranges.map(toRange) }),
  };
}

type Labels = z.output<typeof labels>;

function toRange(range: z.output<typeof rangeSchema>): PolicyRange {
  const { prefix, start, end, voters, on, spread, leader, never_lead: never, learners, locations } = range;
  return {
    ...(prefix !== undefined && { prefix: Buffer.from(parseKeyPrefix(prefix)) }),
    ...(start !== undefined && { start: Buffer.from(parseKey(start)) }),
    ...(end !== undefined && { end: Buffer.from(parseKey(end)) }),
    ...(voters !== undefined && { voters }),
    ...(on && { votersOn: labelRules(on) }),
    ...(spread?.over && toSpread(spread.over)),
    ...(spread?.at_least !== undefined && { spreadOver: spread.at_least }),
    ...(leader && toLeader(leader)),
    ...(never && { neverLead: toSelectors(never) }),
    ...(learners && { learners: toCounts(learners) }),
    ...(locations && { locations: { rules: toCounts(locations) } }),
  };
}

function toSpread([spread = '', ...keys]: readonly string[]) {
  return { spread, ...(keys.length > 0 && { spreadWithin: { keys } }) };
}

function toLeader([preferred = {}, ...fallbacks]: readonly Labels[]) {
  return { leaderOn: labelRules(preferred), ...(fallbacks.length > 0 && { leaderFallbacks: toSelectors(fallbacks) }) };
}

function toCounts(rules: z.output<typeof countRules>) {
  return rules.map(({ count, on }) => ({ count, on: labelRules(on) }));
}

function toSelectors(all: readonly Labels[]): StoreSelectors {
  return { selectors: all.map((one) => ({ on: labelRules(one) })) };
}

/** @throws PolicyError if an alias has no anchor, or if there are too many aliases */
function parseContent(document: Document): unknown {
  try {
    return document.toJS();
  } catch (error) {
    throw new PolicyError(errorMessage(error));
  }
}

/** Removes the index that oneOrMore() adds to the path of a single item. */
function toWrittenPath(document: Document, path: readonly PropertyKey[]): PropertyKey[] {
  const written: PropertyKey[] = [];
  for (const key of path) if (typeof key !== 'number' || isSeq(document.getIn(written, true))) written.push(key);
  return written;
}

/** Returns the line number of a value, or of the nearest enclosing value that is present in the file. */
function findLine(document: Document, lines: LineCounter, path: readonly PropertyKey[]): number {
  for (let length = path.length; length >= 0; length--) {
    const node = length === 0 ? document.contents : document.getIn(path.slice(0, length), true);
    if (isNode(node) && node.range !== null && node.range !== undefined) return lines.linePos(node.range[0]).line;
  }
  return 1;
}

function labelRules(provided: z.output<typeof labels>): LabelRule[] {
  return Object.entries(provided).map(([key, values]) =>
    typeof values === 'string' || Array.isArray(values)
      ? { key, values: [values].flat() }
      : { key, values: [], excluded: { values: [values.not].flat() } },
  );
}

/** Converts a policy to the format that parsePolicy() reads, omitting empty settings. */
export function policyView(policy: KeyspacePolicy): Record<string, unknown> {
  const over = unwrap([policy.spread, ...(policy.spreadWithin?.keys ?? [])]);
  const ranges = encodeRanges(policy.ranges)?.ranges ?? [];
  return {
    voters: policy.voters,
    ...formatLabels('on', policy.votersOn),
    ...(policy.locations && { locations: formatCounts(policy.locations.rules) }),
    spread: { over, ...(policy.spreadOver === 0 ? {} : { at_least: policy.spreadOver }) },
    ...formatLabels('leader', policy.leaderOn, policy.leaderFallbacks),
    ...formatLabels('never_lead', [], policy.neverLead),
    ...(policy.learners.length === 0 ? {} : { learners: formatCounts(policy.learners) }),
    ...(ranges.length === 0 ? {} : { ranges: ranges.map(rangeView) }),
  };
}

/** In a range, an empty setting lifts the inherited one, so it is not omitted. */
function rangeView(range: RangePolicy): Record<string, unknown> {
  const { voters, votersOn, spread, spreadOver, spreadWithin, leaderOn, leaderFallbacks, neverLead, learners } =
    readRangeRules(range);
  const spreadView = {
    ...(spread !== undefined && { over: unwrap([spread || 'zone', ...(spreadWithin?.keys ?? [])]) }),
    ...(spreadOver !== undefined && { at_least: spreadOver }),
  };
  return {
    ...(range.prefix.length > 0 && { prefix: formatKeyPrefix(range.prefix) }),
    ...(range.startKey.length > 0 && { start: formatKey(range.startKey) }),
    ...(range.endKey.length > 0 && { end: formatKey(range.endKey) }),
    ...(voters !== undefined && { voters }),
    ...(votersOn && { on: {}, ...formatLabels('on', votersOn) }),
    ...(range.locations && { locations: formatCounts(range.locations.rules) }),
    ...((spread ?? spreadOver) !== undefined && { spread: spreadView }),
    ...(leaderOn && { leader: [], ...formatLabels('leader', leaderOn, leaderFallbacks) }),
    ...(neverLead && { never_lead: [], ...formatLabels('never_lead', [], neverLead) }),
    ...(learners && { learners: formatCounts(learners) }),
  };
}

function formatLabels(name: string, rules: readonly LabelRule[], more?: StoreSelectors): Record<string, unknown> {
  const toLabels = (one: readonly LabelRule[]): unknown =>
    Object.fromEntries(
      one.map(({ key, values, excluded }) => [key, excluded ? { not: unwrap(excluded.values) } : unwrap(values)]),
    );
  const all = [rules, ...(more?.selectors.map(({ on }) => on) ?? [])].filter((one) => one.length > 0);
  return all.length === 0 ? {} : { [name]: unwrap(all.map(toLabels)) };
}

function formatCounts(rules: KeyspacePolicy['learners']): unknown[] {
  return rules.map(({ count, on }) => ({ count, ...formatLabels('on', on) }));
}

function unwrap(items: readonly unknown[]): unknown {
  return items.length === 1 ? items[0] : items;
}
