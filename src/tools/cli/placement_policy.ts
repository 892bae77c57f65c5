import { type Document, isAlias, isMap, isNode, isScalar, isSeq, LineCounter, parseDocument } from 'yaml';
import { errorMessage } from '../../base/thrown.js';
import { policyShape, rangeShape } from '../../client/admin/policy_shapes.js';
import { checkEach, isRecord, type Position, rejectValue, ShapeError } from '../../client/admin/shapes.js';
import type { KeyspacePolicy, PolicyRange } from '../../client/index.js';
import { encodeRanges } from '../../client/keyspace_policy.js';
import type { LabelRule, RangePolicy, StoreSelectors } from '../../gen/skerry/v1/admin.js';
import { readRangeRules } from '../../model/range_policy.js';
import { formatKey, formatKeyPrefix } from '../../model/text_form/keys.js';
import { describeYamlError, findGarbledText } from '../../base/config/yaml_text.js';

/** Reads and writes policies as YAML. src/client/admin/policy_shapes.ts defines the language. */

const fileRoot: Position = { path: [], isFile: true };
const keyFields = ['prefix', 'start', 'end'];
/**
 * YAML reads `7n` as text and `0x00ff` as a number, whereas the command line means a bigint and bytes. It also
 * reads `007` as 7, although leading zeros suggest an id that is text.
 */
const ambiguousPart = /^(-?\d+n|0x([\da-fA-F]{2})*|[-+]?0\d+(\.\d*)?([eE][-+]?\d+)?)$/;

/** Reports an invalid policy. The message has one line per problem, with its position. */
export class PolicyError extends Error {
  override readonly name = 'PolicyError';
}

/** @throws PolicyError */
export function parsePolicy(text: string): KeyspacePolicy {
  return parseYaml(text, 'policy', (document) => {
    const policy = policyShape(parseContent(document), fileRoot);
    checkEach(policy.ranges ?? [], (_range, at) => checkTupleParts(document, ['ranges', at], keyFields));
    return policy;
  });
}

/** Reads one entry of `ranges`. `keys` has those of its keys that are given as flags. @throws PolicyError */
export function parseRange(text: string, keys: Readonly<Record<string, string>>): PolicyRange {
  return parseYaml(text, 'range', (document) => {
    const value = parseContent(document);
    const range = rangeShape(isRecord(value) ? { ...value, ...keys } : value, fileRoot);
    checkTupleParts(
      document,
      [],
      keyFields.filter((field) => !(field in keys)),
    );
    return range;
  });
}

function parseYaml<T>(text: string, subject: string, read: (document: Document) => T): T {
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines });
  const garbled = findGarbledText(document, lines);
  if (garbled !== null) throw new PolicyError(garbled);
  if (document.errors.length > 0) {
    throw new PolicyError(document.errors.map((e) => describeYamlError(e, lines)).join('\n'));
  }
  try {
    return read(document);
  } catch (error) {
    if (!(error instanceof ShapeError)) throw error;
    const problems = error.problems.map(
      ({ path, text }) => `line ${findLine(document, lines, path)}: ${path.join('.') || subject}: ${text}`,
    );
    throw new PolicyError(problems.join('\n'));
  }
}

/** The wrong reading of a part would silently select none of the intended keys. @throws ShapeError */
function checkTupleParts(document: Document, range: Position['path'], fields: readonly string[]): void {
  checkEach(fields, (field) => {
    const tuple = findNode(document, [...range, field]);
    checkEach(isSeq(tuple) ? tuple.items : [], (_item, at) => {
      const path = [...range, field, at];
      const part = findNode(document, path);
      const isBare = isScalar(part) && part.type === 'PLAIN' && part.tag === undefined;
      if (!isBare || !ambiguousPart.test(part.source ?? '')) return;
      const remedy = `put it in quotes if it is text, or write the whole tuple as text, as in '["id", 7, 7n, 0x07]'`;
      rejectValue({ ...fileRoot, path }, `is ambiguous: ${remedy}`);
    });
  });
}

/** Unlike getIn(), this follows aliases. */
function findNode(document: Document, path: Position['path']): unknown {
  return path.reduce<unknown>((parent, step) => {
    const node: unknown = isMap(parent) || isSeq(parent) ? parent.get(step, true) : undefined;
    return isAlias(node) ? node.resolve(document) : node;
  }, document.contents);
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
