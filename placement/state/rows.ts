import { must } from '../../src/base/assert.js';
import { AccessRules } from '../../src/gen/skerry/v1/access.js';
import { Shard } from '../../src/gen/skerry/v1/meta.js';
import { ShardRowFlags } from '../../src/gen/skerry/v1/placement.js';
import type { ClusterState } from './cluster_state.js';
import { type MetaRecord, type ShardRecord, toShardRecord } from './state_records.js';
import { StateChanges } from './state_changes.js';

/**
 * The state as engine rows. Keys are 'p' ‖ kind ‖ id u64 (big-endian). Values are JSON, except that a shard
 * is its proto.
 *
 *   'a' applied position     'm' counters and cluster id     's' store      'k' keyspace
 *   'd' shard                't' shard target                'r' recovery   'p' placement member
 *   'o' operator             'f' shard whose replicas differ                'x' replica override
 *   'c' access rules, one row as their proto                                'g' gaps of a keyspace
 *   'q' result of an administrative request
 *
 * An entry of the metadata table is 'p' ‖ 'v' ‖ its key, with the value version u64 ‖ bytes.
 */
const prefix = 0x70;
/** The row kinds of the JSON tables, keyed by their field names in both ClusterState and StateChanges. */
const jsonKinds = {
  stores: 0x73,
  keyspaces: 0x6b,
  gaps: 0x67,
  targets: 0x74,
  overrides: 0x78,
  recoveries: 0x72,
  members: 0x70,
  operators: 0x6f,
  scrubResults: 0x66,
  requests: 0x71,
} as const;
const jsonTables = Object.keys(jsonKinds) as (keyof typeof jsonKinds)[];
const kinds = { ...jsonKinds, applied: 0x61, shard: 0x64, meta: 0x6d, metadata: 0x76, access: 0x63 } as const;
type RowKind = keyof typeof kinds;

/** A row. A null value deletes it. */
export interface StateRow {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

/** The key range that contains all rows of the placement state. */
export function rowRange(): { start: Buffer; end: Buffer } {
  return { start: Buffer.from([prefix]), end: Buffer.from([prefix + 1]) };
}

/** The key of the row with the applied position and the Raft configuration at that position. */
export const appliedKey = rowKey('applied', 0);

export function isAppliedKey(key: Buffer): boolean {
  return key.equals(appliedKey);
}

/** The key of the row with the counters and the cluster id. */
export const metaKey = rowKey('meta', 0);

const catalogKinds: ReadonlySet<number | undefined> = new Set(
  (['meta', 'access', 'stores', 'keyspaces', 'members', 'targets', 'overrides', 'recoveries'] as const).map(
    (kind) => kinds[kind],
  ),
);

/** Whether a row belongs to the catalog, which the stores keep (leader/catalog_feed.ts). */
export function isCatalogKey(key: Buffer): boolean {
  return catalogKinds.has(key[1]);
}

export function catalogRows(state: ClusterState): StateRow[] {
  return changedRows(state, catalogChanges(state));
}

/** All rows of a state, except those of operators and requests. */
export function rowsWithoutOperators(state: ClusterState): StateRow[] {
  const changes = catalogChanges(state);
  for (const { shardId } of state.shards.all()) changes.shards.add(shardId);
  for (const { keyspaceId } of state.gaps.all()) changes.gaps.add(keyspaceId);
  for (const { shardId } of state.scrubResults.all()) changes.scrubResults.add(shardId);
  for (const { key } of state.metadata.list('', '')) changes.metadata.add(key);
  return changedRows(state, changes);
}

/** Marks every row of the catalog as changed. */
function catalogChanges(state: ClusterState): StateChanges {
  const changes = new StateChanges();
  changes.meta = true;
  changes.access = true;
  for (const { storeId } of state.stores.all()) changes.stores.add(storeId);
  for (const { keyspaceId } of [...state.keyspaces.all(), ...state.keyspaces.reservations()])
    changes.keyspaces.add(keyspaceId);
  for (const { memberId } of state.members.all()) changes.members.add(memberId);
  for (const { shardId } of state.targets.all()) changes.targets.add(shardId);
  for (const { overrideId } of state.overrides.all()) changes.overrides.add(overrideId);
  for (const { shardId } of state.recoveries.all()) changes.recoveries.add(shardId);
  return changes;
}

/** The rows to write for a set of changes. */
export function changedRows(state: ClusterState, changes: StateChanges): StateRow[] {
  const rows: StateRow[] = [];
  if (changes.meta) rows.push(jsonRow('meta', 0, state.metaRecord));
  for (const table of jsonTables) {
    for (const id of changes[table]) rows.push(jsonRow(table, id, state[table].get(id)));
  }
  if (changes.access) {
    rows.push({ key: rowKey('access', 0), value: Buffer.from(AccessRules.encode(state.access.rules).finish()) });
  }
  for (const key of changes.metadata) rows.push(metadataRow(key, state));
  for (const id of changes.shards) {
    const shard = state.shards.get(id);
    rows.push({
      key: rowKey('shard', id),
      value: shard === undefined ? null : encodeShardRow(shard),
    });
  }
  return rows;
}

/** Loads a row into the state. It skips the applied position, which is not part of the state. */
export function restoreRow(state: ClusterState, key: Buffer, value: Buffer): void {
  const table = jsonTables.find((name) => jsonKinds[name] === key[1]);
  if (table !== undefined) {
    // The cast is safe because the row kind identifies the table that wrote the record.
    state[table].put(parse(value) as never);
    return;
  }
  switch (key[1]) {
    case kinds.applied:
      return;
    case kinds.meta:
      state.restoreMeta(parse(value) as MetaRecord);
      return;
    case kinds.access:
      state.access.restore(AccessRules.decode(value));
      return;
    case kinds.metadata:
      state.metadata.set({
        key: key.toString('utf8', 2),
        version: Number(value.readBigUInt64BE(0)),
        value: value.subarray(8),
      });
      return;
    case kinds.shard:
      state.shards.put(decodeShardRow(value));
      return;
    case undefined:
    default:
      must(null, `a known kind of row, not ${key.toString('hex')}`);
  }
}

function encodeShardRow(shard: ShardRecord): Buffer {
  const flags = { isUnconfirmed: shard.isUnconfirmed === true };
  return Buffer.from(ShardRowFlags.encode(flags, Shard.encode(shard)).finish());
}

function decodeShardRow(value: Buffer): ShardRecord {
  const shard = must(toShardRecord(Shard.decode(value)), 'epoch of a stored shard');
  return ShardRowFlags.decode(value).isUnconfirmed ? { ...shard, isUnconfirmed: true } : shard;
}

function rowKey(kind: RowKind, id: number): Buffer {
  const key = Buffer.allocUnsafe(10);
  key[0] = prefix;
  key[1] = kinds[kind];
  key.writeBigUInt64BE(BigInt(id), 2);
  return key;
}

function jsonRow(kind: RowKind, id: number, record: object | undefined): StateRow {
  return { key: rowKey(kind, id), value: record === undefined ? null : Buffer.from(JSON.stringify(record), 'utf8') };
}

function metadataRow(name: string, state: ClusterState): StateRow {
  const key = Buffer.concat([Buffer.from([prefix, kinds.metadata]), Buffer.from(name, 'utf8')]);
  const entry = state.metadata.get(name);
  if (entry === undefined) return { key, value: null };
  const version = Buffer.allocUnsafe(8);
  version.writeBigUInt64BE(BigInt(entry.version));
  return { key, value: Buffer.concat([version, entry.value]) };
}

function parse(value: Buffer): unknown {
  return JSON.parse(value.toString('utf8'));
}
