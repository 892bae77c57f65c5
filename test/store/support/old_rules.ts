import { storeMigration } from '../../../src/migration/shards/index.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import type { ApplyRules } from '../../../store/shard/apply_rules.js';
import type { WriteKeys } from '../../../store/shard/key_watermarks.js';
import type { ArchiveReader } from '../../../store/shard/session_archive.js';
import type { SessionTable, SessionWrite } from '../../../store/shard/session_table.js';

/** The rules by which a store applies the entries of a cluster version. */
export function rulesOf(clusterVersion: number): ApplyRules {
  return storeMigration.selectRules(clusterVersion);
}

/** Like SessionTable.deduplicate(), for a table that may have evictions. All versions judge those alike. */
export function judge(table: SessionTable, write: SessionWrite, keys?: WriteKeys, stored?: ArchiveReader): string {
  return table.deduplicate(write, keys, stored, rulesOf(supportedVersions.max));
}
