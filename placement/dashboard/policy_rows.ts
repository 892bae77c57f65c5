import { plural } from '../../src/base/plural.js';
import { PolicyState } from '../../src/gen/skerry/v1/admin.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import type { KeyspaceDetail, PolicyRow } from '../../src/model/dashboard_responses.js';
import { formatSpan } from '../../src/model/range_policy.js';
import { rowsShownMax } from '../limits.js';
import type { LeaderWork } from '../leader/leader_work.js';
import type { Steps } from '../paced_work.js';
import { PolicySurvey } from '../reports/policy_status.js';
import { toKeySpan } from '../state/hex_spans.js';
import type { KeyspaceRecord, RangeRecord } from '../state/state_records.js';

/** Lists the ranges of a keyspace's policy, those that are not met first, and its overrides. */
export function* buildPolicyRows(
  work: LeaderWork,
  keyspace: KeyspaceRecord,
): Steps<Pick<KeyspaceDetail, 'policy' | 'policyLeftOut'>> {
  const { view } = work;
  const { keyspaceId, partitioning } = keyspace;
  const overrides = view.state.overrides.of(keyspaceId);
  const ranges = keyspace.ranges?.list ?? [];
  if (ranges.length + overrides.length === 0) return { policy: [], policyLeftOut: 0 };
  const survey = yield* PolicySurvey.take(work, keyspace);
  const shown = new Set(ranges.filter((range) => !survey.isMet(range)).slice(0, rowsShownMax));
  for (const range of ranges.slice(0, rowsShownMax)) if (shown.size < rowsShownMax) shown.add(range);
  const toRow = (range: RangeRecord | undefined): PolicyRow => {
    const {
      name,
      rules,
      state,
      detail,
      approximateBytes: bytes,
      approximateKeys: keys = 0,
    } = survey.describe(range, true);
    const word = state === PolicyState.MET ? 'met' : state === PolicyState.BLOCKED ? 'blocked' : 'pending';
    return { keys: name, rules, state: word, detail, ...(bytes !== undefined && { size: { bytes, keys } }) };
  };
  const manual = overrides.slice(0, rowsShownMax).map((override): PolicyRow => {
    const voters = override.voters === 0 ? [] : [plural(override.voters, 'voter')];
    return {
      keys: `override ${override.overrideId}: ${formatSpan(toKeySpan(override), partitioning === Partitioning.HASH)}`,
      rules: [...voters, ...override.learnerStoreIds.map((storeId) => `a learner on store ${storeId}`)].join(', '),
      state: 'manual',
      detail: '',
    };
  });
  return {
    policy: [...[...shown, undefined].map(toRow), ...manual],
    policyLeftOut: ranges.length + overrides.length - shown.size - manual.length,
  };
}
