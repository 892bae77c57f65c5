import type { KeyspaceSpan, ShardRecord } from './state_records.js';

/** The ids of the rows that commands have changed since the last takeChanges(). */
export class StateChanges {
  meta = false;
  /** True if the access rules changed. */
  access = false;
  clusterVersion = false;
  readonly stores = new Set<number>();
  readonly keyspaces = new Set<number>();
  readonly shards = new Set<number>();
  /** The last descriptors of the shards that were removed with their keyspace. */
  readonly droppedShards: ShardRecord[] = [];
  /** The ids of the keyspaces whose gaps have changed. */
  readonly gaps = new Set<number>();
  readonly targets = new Set<number>();
  readonly overrides = new Set<number>();
  /** The keys whose policy or overrides have changed. */
  readonly ruleSpans: KeyspaceSpan[] = [];
  readonly recoveries = new Set<number>();
  readonly members = new Set<number>();
  readonly operators = new Set<number>();
  /** The sequence numbers of request records. */
  readonly requests = new Set<number>();
  /** The shards whose replicas were found to differ, or to be equal again. */
  readonly scrubResults = new Set<number>();
  /** Keys of the metadata table. */
  readonly metadata = new Set<string>();
}
