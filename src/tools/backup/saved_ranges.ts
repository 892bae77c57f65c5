import { decodeRanges } from '../../client/keyspace_policy.js';
import { RangePolicies, type RangePolicy, type ReplicaOverride, ReplicaOverrides } from '../../gen/skerry/v1/admin.js';
import type { SavedKeyspace } from './manifest.js';

type SavedRanges = Pick<SavedKeyspace, 'ranges' | 'overrides'>;

/** Encodes the rules for parts of a keyspace. Manual learners are omitted, because they name store ids. */
export function saveRanges(ranges: RangePolicy[], all: readonly ReplicaOverride[]): SavedRanges {
  const overrides = all
    .filter(({ voters }) => voters !== 0)
    .map((one) => ({ ...one, overrideId: 0, learnerStoreIds: [] }));
  const toText = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64');
  return {
    ...(ranges.length > 0 && { ranges: toText(RangePolicies.encode({ ranges }).finish()) }),
    ...(overrides.length > 0 && { overrides: toText(ReplicaOverrides.encode({ overrides }).finish()) }),
  };
}

export function loadRanges({ ranges = '', overrides = '' }: SavedRanges) {
  return {
    ranges: decodeRanges(RangePolicies.decode(Buffer.from(ranges, 'base64'))),
    overrides: ReplicaOverrides.decode(Buffer.from(overrides, 'base64')).overrides,
  };
}
