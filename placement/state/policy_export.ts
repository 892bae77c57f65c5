import { must } from '../../src/base/assert.js';
import type { RangePolicy, ReplicaOverride } from '../../src/gen/skerry/v1/admin.js';
import { noKey } from '../../src/model/encoded_key.js';
import { isPrefixSpan, toRangePolicy } from '../../src/model/range_policy.js';
import type { ClusterState } from './cluster_state.js';
import { toKeySpan } from './hex_spans.js';
import type { KeyspaceRecord } from './state_records.js';

/** Converts the stored ranges of a keyspace to their form in the Admin service and in backups. */
export function* listRanges({ ranges }: KeyspaceRecord): Generator<RangePolicy, void, undefined> {
  for (const range of ranges?.list ?? []) {
    const { startKey, endKey } = toKeySpan(range);
    const keys = isPrefixSpan({ startKey, endKey })
      ? { prefix: startKey, startKey: noKey, endKey: noKey }
      : { prefix: noKey, startKey, endKey };
    yield toRangePolicy(keys, must(ranges?.rules[range.rules], 'the rules of a range'));
  }
}

/** Returns a keyspace's replica overrides in the form of the admin API. */
export function listOverrides({ overrides }: ClusterState, { keyspaceId }: KeyspaceRecord): ReplicaOverride[] {
  return overrides.of(keyspaceId).map(({ overrideId, start, end, voters, learnerStoreIds }) => ({
    overrideId,
    ...toKeySpan({ start, end }),
    voters,
    learnerStoreIds: [...learnerStoreIds],
  }));
}
