/**
 * What a store needs only for the data of earlier releases. After a crash, acknowledged writes may exist only in
 * logs, and one replica may have applied an entry that another has not. The rules of every version therefore stay.
 *
 * Each file replaces some of the present rules (store/shard/apply_rules.ts). The result must equal that of release
 * 0.7.0 byte for byte, which the recorded logs in test/migration/shards check.
 */
import { timelineSpansMax } from '../../../store/history/limits.js';
import { lockTableLimits } from '../../../store/limits.js';
import { type ApplyRules, presentRules } from '../../../store/shard/apply_rules.js';
import type { ShardClock } from '../../../store/shard/shard_clock.js';
import type { StoreMigration } from '../../../store/store_migration.js';
import type { EntryStamp } from '../../net/wire/entry_codec.js';
import { classifyOldSession } from '../access/name_sessions.js';
import { firstVersions } from './first_versions.js';
import { forceReplica } from './force_replica.js';
import { ignoreLaterFields } from './ignored_fields.js';
import { selectSessionRules } from './old_sessions.js';
import { isMergeAborted, mergeWithoutMarks } from './unmarked_merges.js';
import { divideWithoutWriters } from './unnamed_groups.js';

const lastChange = Math.max(...Object.values(firstVersions));

/** The present rules, for a shard that may still have what older ones have left. */
const latestRules: ApplyRules = {
  ...presentRules,
  ...selectSessionRules(lastChange),
  divideWithoutWriters,
  isMergeAborted,
};

const olderRules = Array.from({ length: lastChange }, (_, version): ApplyRules => ({
  ...latestRules,
  ...ignoreLaterFields(version),
  ...selectSessionRules(version),
  ...mergeWithoutMarks(version),
  ...(version < firstVersions.shardTimes && { tick: tickWithoutOwnTime }),
  ...(version < firstVersions.largeLockTables && { getLockLimits: () => lockTableLimits }),
  ...(version < firstVersions.joinedTimelines && { limitTimelines: (all) => all.slice(0, timelineSpansMax) }),
}));

/** A clock that an entry of a later version has separated stays so. */
function tickWithoutOwnTime(clock: ShardClock, stamp: EntryStamp): void {
  if (clock.hasOwnTime) clock.tick(stamp);
  else clock.revision = Math.max(clock.revision + 1, stamp.timeMs * 1000);
}

export const storeMigration: StoreMigration = {
  selectRules: (clusterVersion) => olderRules[clusterVersion] ?? latestRules,
  forceReplica,
  classifyOldSession,
};
