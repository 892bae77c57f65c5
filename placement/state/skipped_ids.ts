import type { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { recoveryCounterIncrements } from '../limits.js';
import type { MetaRecord } from './state_records.js';
import { findStride } from './user_sessions.js';

/*
 * A recovered or restored state lacks its last changes, whose ids the stores and clients may still know.
 * Every counter therefore skips ahead (INV-43). `times` is the number of such losses.
 */

/** A skipped store can still register, and the replicas of a skipped keyspace are not deleted. */
export function skipCounters(meta: MetaRecord, rules: AccessRules, times: number): MetaRecord {
  const { ids, sessions, versions, records, members } = recoveryCounterIncrements;
  const { nextStoreId, nextKeyspaceId, nextSessionIds, skippedStoreIds = [], skippedKeyspaceIds = [] } = meta;
  const skip = (next: number, increment: number): number => next + increment * times;
  return {
    ...meta,
    nextId: skip(meta.nextId, ids),
    ...(nextSessionIds && {
      nextSessionIds: {
        plain: skip(nextSessionIds.plain, sessions * findStride(rules)),
        reserved: skip(nextSessionIds.reserved, sessions),
      },
    }),
    nextStoreId: skip(nextStoreId, records),
    skippedStoreIds: [...skippedStoreIds, { first: nextStoreId, last: skip(nextStoreId, records) - 1 }],
    nextKeyspaceId: skip(nextKeyspaceId, records),
    skippedKeyspaceIds: [...skippedKeyspaceIds, { first: nextKeyspaceId, last: skip(nextKeyspaceId, records) - 1 }],
    metadataVersion: skip(meta.metadataVersion, ids),
    nextMemberId: skip(meta.nextMemberId, members),
    membersVersion: skip(meta.membersVersion, versions),
  };
}

export function skipAccessCounters(rules: AccessRules, times: number): AccessRules {
  const { versions, records } = recoveryCounterIncrements;
  return {
    ...rules,
    version: rules.version + versions * times,
    lastTokenId: rules.lastTokenId + records * times,
    lastUserNumber: rules.lastUserNumber + records * times,
  };
}
