import { getOrInsert } from '../../../src/base/maps.js';
import type { RangeRules } from '../../../src/model/range_policy.js';
import { digestText } from '../../../src/base/text_digest.js';

const digests = new WeakMap<object, string>();

/**
 * Returns a short name that is equal for equal fields of a policy. Their JSON is unfit as the key of a Map:
 * thousands of ranges can inherit a long list, and V8 hashes a long string by its length alone.
 */
export function identifyFields(...fields: readonly (object | string | number | undefined)[]): string {
  return fields.map((field) => (typeof field === 'object' ? digest(field) : JSON.stringify(field ?? null))).join();
}

export function identifyRules(rules: RangeRules): string {
  const { voters, votersOn, locations, spread, spreadOver, spreadWithin } = rules;
  const others = [rules.leaderOn, rules.leaderFallbacks, rules.neverLead, rules.learners];
  return identifyFields(voters, votersOn, locations, spread, spreadOver, spreadWithin, ...others);
}

function digest(field: object): string {
  if (Array.isArray(field) && field.length === 0) return '';
  return getOrInsert(digests, field, () => digestText(JSON.stringify(field)));
}
