import { formatSize } from '../../src/base/format_size.js';
import type { RegisterStoreRequest } from '../../src/gen/skerry/v1/placement.js';
import { listSelectors } from '../../src/model/placement_policy.js';
import type { RangeRules } from '../../src/model/range_policy.js';
import { formatString } from '../../src/model/text_form/literals.js';
import { labelBytesMax, rulesBytesMax, rulesValuesMax } from '../limits.js';
import type { Steps } from '../paced_work.js';
import type { ClusterState } from '../state/cluster_state.js';
import { measureRecord } from '../state/row_sizes.js';
import type { KeyspaceRecord, StoreRecord } from '../state/state_records.js';
import { rejectArgument } from '../typed_failure.js';

/*
 * Limits the free texts that placement stores and shows: labels, rules and addresses. What is already
 * stored is exempt, so that a store still starts, and a policy can still be edited or restored.
 */

/** Control characters and line separators, and a leading byte order mark, which each protobuf decoder removes. */
const forbiddenCharacter = /[\p{Cc}\p{Zl}\p{Zp}]|^\ufeff/u;

/** Checking this many texts costs about as much as a visit to a shard. */
const textsPerWork = 8;

/** `listStored` is called only for a text that would be rejected. @throws TypedFailure InvalidArgument */
export function checkCharacters(
  field: string,
  reason: string,
  texts: readonly string[],
  listStored: () => readonly string[] = () => [],
): void {
  const suspects = texts.filter((text) => forbiddenCharacter.test(text));
  if (suspects.length === 0) return;
  const stored = new Set(listStored());
  const invalid = suspects.find((text) => !stored.has(text));
  if (invalid !== undefined)
    rejectArgument(field, reason, `${formatString(invalid)} in ${field} has a control character: remove it`);
}

/** @throws TypedFailure InvalidArgument */
export function checkStoreTexts(state: ClusterState, request: RegisterStoreRequest): void {
  const stores = (): StoreRecord[] => [...state.stores.all()];
  checkCharacters('labels', 'LABEL_INVALID', listLabelTexts(request), () => stores().flatMap(listLabelTexts));
  const fields = { address: 'address', directoryId: 'directory_id', version: 'version', engine: 'engine' } as const;
  for (const name of ['version', 'engine'] as const) {
    if (Buffer.byteLength(request[name]) > labelBytesMax)
      rejectArgument(name, 'TEXT_INVALID', `${name} must not exceed ${labelBytesMax} bytes`);
  }
  for (const name of Object.keys(fields) as (keyof typeof fields)[])
    checkCharacters(fields[name], 'TEXT_INVALID', [request[name]], () => stores().map((store) => store[name]));
}

/**
 * Checks the rules that a keyspace and each of its ranges name, before inheritance.
 * @throws TypedFailure InvalidArgument
 */
export function* checkRuleTexts(state: ClusterState, name: string, policy: PolicyParts): Steps {
  const stored = listRules(state.keyspaces.named(name) ?? {});
  let storedTexts: string[] | undefined;
  const listStored = (): string[] =>
    (storedTexts ??= [...stored.flatMap(listRuleTexts), ...[...state.stores.all()].flatMap(listLabelTexts)]);
  for (const rules of listRules(policy)) {
    const exceeds = (limit: number, measure: (one: RangeRules) => number): boolean => {
      const size = measure(rules);
      return size > limit && stored.every((one) => measure(one) < size);
    };
    if (exceeds(rulesValuesMax, (one) => listValues(one).length) || exceeds(rulesBytesMax, measureRecord)) {
      const limit = `${rulesValuesMax} label values or ${formatSize(rulesBytesMax)}`;
      const problem = `the rules of a keyspace or of one range must not exceed ${limit}`;
      rejectArgument('policy', 'RULES_TOO_LARGE', `${problem}: give the stores a common label, and name that`);
    }
    const texts = listRuleTexts(rules);
    checkCharacters('policy', 'LABEL_INVALID', texts, listStored);
    yield 1 + texts.length / textsPerWork;
  }
}

type PolicyParts = Pick<KeyspaceRecord, 'rules' | 'ranges'>;

function listRules({ rules, ranges }: PolicyParts): RangeRules[] {
  return [...(rules === undefined ? [] : [rules]), ...(ranges?.rules ?? [])];
}

function listValues(rules: RangeRules): string[] {
  return listSelectors(rules).flatMap((on) => on.flatMap((rule) => (rule.excluded ?? rule).values));
}

function listRuleTexts(rules: RangeRules): string[] {
  const keys = listSelectors(rules).flatMap((on) => on.map(({ key }) => key));
  return [rules.spread ?? '', ...(rules.spreadWithin?.keys ?? []), ...keys, ...listValues(rules)];
}

function listLabelTexts({ labels }: Pick<StoreRecord, 'labels'>): string[] {
  return labels.flatMap(({ key, value }) => [key, value]);
}
