import { storeMigration } from '../../../src/migration/shards/index.js';
import type { ApplyRules } from '../../../store/shard/apply_rules.js';

/** The rules by which a store applies the entries of a cluster version. */
export function rulesOf(clusterVersion: number): ApplyRules {
  return storeMigration.selectRules(clusterVersion);
}
