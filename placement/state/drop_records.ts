import { z } from 'zod';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { clusterRecordPrefix, parseRecord, setRecord } from './cluster_records.js';
import type { ClusterState } from './cluster_state.js';
import type { PlacementCommand } from './commands.js';
import type { MetadataEntry } from './tables/metadata_table.js';

const namePrefix = 'drops/';

const dropSchema = z.object({
  keyspace: z.object({
    keyspaceId: z.int(),
    name: z.string(),
    partitioning: z.enum(Partitioning),
    replicaCount: z.int(),
    initialShards: z.int(),
  }),
  /** The user who may repeat the drop, although it has deleted the grants for the keyspace. */
  user: z.string(),
  /** The leader's wall time when all stores had confirmed the drop. */
  confirmedAtMs: z.number().optional(),
});
type Drop = z.output<typeof dropSchema>;

/**
 * A drop whose success has not been reported yet. Stores serve without placement, so the removal of a keyspace
 * from the state does not stop them.
 *
 *   written ──keyspace removed──▶ unconfirmed ──all stores confirm──▶ confirmed ──reported, or old──▶ (deleted)
 *
 * The record is written before the keyspace is removed, and means nothing until then. While it is unconfirmed, it
 * reserves the name. A confirmed one lets a repeated drop succeed.
 */
export interface DropRecord extends Drop {
  /** The version of its metadata entry. */
  readonly version: number;
}

/** Returns the record of a drop that has begun. */
export function findDrop(state: ClusterState, name: string): DropRecord | undefined {
  return parseBegun(state, state.metadata.get(clusterRecordPrefix + namePrefix + name));
}

export function listDrops(state: ClusterState): DropRecord[] {
  const entries = [...state.metadata.list(clusterRecordPrefix + namePrefix, '')];
  return entries.flatMap((entry) => parseBegun(state, entry) ?? []);
}

/** Returns the record that a drop of this name continues. Any other drop concerns a new keyspace. */
export function findRepeatedDrop(state: ClusterState, name: string): DropRecord | undefined {
  const drop = findDrop(state, name);
  const named = state.keyspaces.named(name);
  return named === undefined || named.keyspaceId === drop?.keyspace.keyspaceId ? drop : undefined;
}

export function isDropKey(key: string): boolean {
  return key.startsWith(clusterRecordPrefix + namePrefix);
}

function parseBegun(state: ClusterState, entry: MetadataEntry | undefined): DropRecord | undefined {
  const drop = parseRecord(entry, dropSchema);
  if (entry === undefined || drop === undefined) return undefined;
  const { keyspaceId } = drop.keyspace;
  const hasBegun = state.wasDropped(keyspaceId) || state.keyspaces.get(keyspaceId)?.isDropped === true;
  return hasBegun ? { ...drop, version: entry.version } : undefined;
}

export function putDrop(drop: Drop, ifVersion?: number): PlacementCommand {
  // Parsing removes all other fields, such as the policy of the keyspace.
  return setRecord(namePrefix + drop.keyspace.name, dropSchema.parse(drop), ifVersion);
}

export function deleteDrop({ keyspace, version }: DropRecord): PlacementCommand {
  return { kind: 'deleteMetadata', key: clusterRecordPrefix + namePrefix + keyspace.name, ifVersion: version };
}
