import { type Document, isNode, LineCounter, parseDocument } from 'yaml';
import { z } from 'zod';
import { describeSchemaIssue } from '../../base/config/config_schema.js';
import { errorMessage } from '../../base/thrown.js';
import type { LabelRule, PlacementPolicy } from '../../net/gen/skerry/v1/admin.js';
import { describeYamlError, findGarbledText } from '../../base/config/yaml_text.js';

/**
 * The placement policy language, which defines the number and location of a keyspace's replicas.
 *
 *     voters: 3
 *     on: { disk: ssd }              # labels required of every voter's store; a list matches any value
 *     spread: { over: zone, at_least: 3 }
 *     leader: { zone: a }
 *     learners:
 *       - { count: 1, on: { zone: c } }
 */
const labels = z.record(
  z.string(),
  z.union([z.string(), z.array(z.string()).min(1)], 'must be text or a list of texts: put a number in quotes'),
);
const schema = z.strictObject({
  voters: z.int().min(1).max(7),
  on: labels.default({}),
  spread: z.strictObject({ over: z.string().min(1).default('zone'), at_least: z.int().min(1).optional() }).prefault({}),
  leader: labels.default({}),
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
    const problems = result.error.issues.map(
      (issue) =>
        `line ${findLine(document, lines, issue.path)}: ` +
        `${issue.path.join('.') || 'policy'}: ${describeSchemaIssue(issue)}`,
    );
    throw new PolicyError(problems.join('\n'));
  }
  const { voters, on, spread, leader, learners } = result.data;
  return {
    voters,
    votersOn: labelRules(on),
    spread: spread.over,
    spreadOver: spread.at_least ?? 0,
    leaderOn: labelRules(leader),
    learners: learners.map((l) => ({ count: l.count, on: labelRules(l.on) })),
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
  const formatLabels = (name: string, rules: readonly LabelRule[]): Record<string, unknown> =>
    rules.length === 0
      ? {}
      : { [name]: Object.fromEntries(rules.map(({ key, values }) => [key, values.length === 1 ? values[0] : values])) };
  const learners = policy.learners.map(({ count, on }) => ({ count, ...formatLabels('on', on) }));
  return {
    voters: policy.voters,
    ...formatLabels('on', policy.votersOn),
    spread: { over: policy.spread, ...(policy.spreadOver === 0 ? {} : { at_least: policy.spreadOver }) },
    ...formatLabels('leader', policy.leaderOn),
    ...(learners.length === 0 ? {} : { learners }),
  };
}
