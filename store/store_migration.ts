import type { OldSessionRules } from '../src/access/session_owner.js';
import type { ForceReplica } from '../src/gen/skerry/v1/placement.js';
import type { TypedError } from '../src/model/wire_errors.js';
import type { ReplicaRecovery } from './replicas/replica_recovery.js';
import type { ShardMigration } from './shard/apply_rules.js';

/** The code for the entries and the pending work of old releases. src/migration/shards implements it. */
export interface StoreMigration extends ShardMigration {
  readonly classifyOldSession: OldSessionRules;
  forceReplica(recovery: ReplicaRecovery, command: ForceReplica): Promise<TypedError | null>;
}
