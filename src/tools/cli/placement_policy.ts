import { type Document, isNode, isSeq, LineCounter, parseDocument } from 'yaml';
import { z } from 'zod';
import { describeSchemaIssue } from '../../base/config/config_schema.js';
import { errorMessage } from '../../base/thrown.js';
import type { LabelRule, PlacementPolicy, StoreSelectors } from '../../gen/skerry/v1/admin.js';
import { describeYamlError, findGarbledText } from '../../base/config/yaml_text.js';

/**
 * The placement policy language, which defines the number and location of a keyspace's replicas.
 *
 *     voters: 3
 *     on: { disk: ssd }              # labels required of every voter's store; a list matches any value
 *     spread: { over: [region, zone], at_least: 3 }  # one label, or nested ones; at_least counts the first
 *     leader: [{ zone: a }, { zone: b }]             # one set of labels, or several in order of preference
 *     never_lead: { zone: c }                        # one set of labels, or several
 *     learners:
 *       - { count: 1, on: { zone: c } }
 */
const labels = z.record(
  z.string(),
  z.union([z.string(), z.array(z.string()).min(1)], 'must be text or a list of texts: put a number in quotes'),
);
/** A union would hide the position of a mistake, so a single item is parsed as a list of one. */
function oneOrMore<Item extends z.ZodType>(item: Item) {
  return z.preprocess((value): unknown => (Array.isArray(value) ? value : [value]), z.array(item));
}
const schema = z.strictObject({
  voters: z.int().min(1).max(7),
  on: labels.default({}),
  spread: z
    .strictObject({
      over: oneOrMore(z.string().min(1))
        .refine((keys) => keys.length > 0, 'must name a label')
        .default(['zone']),
      at_least: z.int().min(1).optional(),
    })
    .prefault({}),
  leader: oneOrMore(labels).default([]),
  never_lead: oneOrMore(labels).default([]),
  learners: z.array(z.strictObject({ count: z.int().min(1).default(1), on: labels.default({}) })).default([]),
});

/** Reports an invalid policy. The message has one line per problem, with its position. */
export class PolicyError extends Error {
  override readonly name = 'PolicyError';
}

/** @throws PolicyError */
export function parsePolicy(text: string): PlacementPolicy {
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
  const { voters, on, spread, leader, never_lead: never, learners } = result.data;
  const [outermost = '', ...nested] = spread.over;
  const [preferred = {}, ...fallbacks] = leader;
  const toSelectors = (all: typeof leader): StoreSelectors => ({
    selectors: all.map((one) => ({ on: labelRules(one) })),
  });
  return {
    voters,
    votersOn: labelRules(on),
    spread: outermost,
    spreadOver: spread.at_least ?? 0,
    leaderOn: labelRules(preferred),
    learners: learners.map((l) => ({ count: l.count, on: labelRules(l.on) })),
    ...(nested.length > 0 && { spreadWithin: { keys: nested } }),
    ...(fallbacks.length > 0 && { leaderFallbacks: toSelectors(fallbacks) }),
    ...(never.length > 0 && { neverLead: toSelectors(never) }),
  };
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
  return Object.entries(provided).map(([key, values]) => ({
    key,
    values: typeof values === 'string' ? [values] : values,
  }));
}

/** Converts a policy to the format that parsePolicy() reads, omitting empty settings. */
export function policyView(policy: PlacementPolicy): Record<string, unknown> {
  const toLabels = (rules: readonly LabelRule[]): unknown =>
    Object.fromEntries(rules.map(({ key, values }) => [key, unwrap(values)]));
  const formatLabels = (name: string, rules: readonly LabelRule[], more?: StoreSelectors): Record<string, unknown> => {
    const all = [rules, ...(more?.selectors.map(({ on }) => on) ?? [])].filter((one) => one.length > 0);
    return all.length === 0 ? {} : { [name]: unwrap(all.map(toLabels)) };
  };
  const learners = policy.learners.map(({ count, on }) => ({ count, ...formatLabels('on', on) }));
  const over = unwrap([policy.spread, ...(policy.spreadWithin?.keys ?? [])]);
  return {
    voters: policy.voters,
    ...formatLabels('on', policy.votersOn),
    spread: { over, ...(policy.spreadOver === 0 ? {} : { at_least: policy.spreadOver }) },
    ...formatLabels('leader', policy.leaderOn, policy.leaderFallbacks),
    ...formatLabels('never_lead', [], policy.neverLead),
    ...(learners.length === 0 ? {} : { learners }),
  };
}

function unwrap(items: readonly unknown[]): unknown {
  return items.length === 1 ? items[0] : items;
}
