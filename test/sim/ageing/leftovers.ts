import { ReplicaState } from '../../../src/gen/skerry/v1/kv.js';
import { cacheOf } from '../../../src/storage/cached_engine.js';
import { afterAllKeys, firstKey, readSessionId, readShardId } from '../../../src/storage/keys.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { clusterRecordPrefix } from '../../../placement/state/cluster_records.js';
import { IdMap } from '../../../placement/state/id_map.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { headerRowId, historyRowId } from '../../../store/shard/shard_state.js';
import type { Store } from '../../../store/store.js';
import type { SimCluster } from '../cluster.js';

/*
 * What may remain of a cluster whose data is deleted, once every retention period has passed. Each shard that
 * still exists also keeps its descriptor, its Raft log, and the header and history rows of its replicas.
 */

/** The metadata rows of a store. The catalog is its copy of placement's records. */
const lastingStoreRows =
  /^x(access_rules|catalog(\/.*)?|leader_rankings|peer_addresses|placement_members|restored|tombstone-watermark)$/s;
/** The kinds of placement's rows (placement/state/rows.ts) that need no shard. */
const lastingPlacementRows = new Map([
  ['a', 'the applied position'],
  ['m', 'the counters'],
  ['c', 'the access rules'],
  ['s', 'the stores'],
  ['p', 'the members'],
  ['o', 'the bounded history of operators'],
  ['q', 'the bounded history of administrative requests'],
]);
/** The histories and caches in memory that may name a shard that no longer exists. Each has a limit. */
const lastingTables: readonly string[] = [
  'EventLog.#pages',
  'OperatorRecords.#endedById',
  'SlowRequestLog.#kept',
  'SlowRequests.#logs',
  'Replicas.droppedKeyspaces',
  'RepeatFilter.#loggedAtMs',
  // It has the ids of keyspaces, which can equal those of shards if both counters start near 2^31.
  'KeyColumns.all',
  // Its sequence numbers can equal the ids of shards.
  'RequestTable.#bySequence',
  // So can the log indexes and the read rounds of placement's own group.
  'PeerTable.#matchScratch',
  'PeerTable.#roundScratch',
];

const kindNames: Readonly<Record<string, string>> = {
  a: 'an archived session',
  c: 'a row of the change log',
  d: 'a value',
  e: 'an entry of the TTL index',
  l: 'a lock',
  s: 'a session',
};

/** Returns a row, replica or log that should be gone, or null. */
export function findStoredLeftover(cluster: SimCluster): string | null {
  const shards = cluster.shards();
  for (const { machine, store } of cluster.running()) {
    const own = shards.filter(({ replicas }) => replicas.some(({ storeId }) => storeId === machine.storeId));
    const leftover = findStoreLeftover(machine, store, new Set(own.map(({ shardId }) => shardId)));
    if (leftover !== null) return `${machine.name} keeps ${leftover}`;
  }
  if (shards.length > 0) return null;
  for (const machine of cluster.placementMachines()) {
    const isLasting = (key: string): boolean =>
      lastingPlacementRows.has(key.charAt(1)) || key.startsWith(`pv${clusterRecordPrefix}`);
    const row = readRows(machine).find(({ key }) => !isLasting(key.toString('latin1')));
    if (row !== undefined) return `${machine.name} keeps the row ${show(row.key)}`;
  }
  return null;
}

function findStoreLeftover(machine: StoreMachine, store: Store, shardIds: ReadonlySet<number>): string | null {
  cacheOf(store.replicas.engine).writeHeld();
  for (const { key, value } of readRows(machine)) {
    const kind = key.toString('latin1', 0, 1);
    if (lastingStoreRows.test(key.toString('latin1'))) continue;
    if (kind === 'm' && decodeReplicaRecord(value).state === ReplicaState.TOMBSTONE) {
      return `a tombstone of shard ${readShardId(key)}`;
    }
    if (kind === 'm' && !shardIds.has(readShardId(key))) return `a replica of shard ${readShardId(key)}`;
    const isOfReplica = kind === 'm' || (kind === 's' && [headerRowId, historyRowId].includes(readSessionId(key)));
    if (!isOfReplica || !shardIds.has(readShardId(key))) return `${kindNames[kind] ?? 'a row'}: ${show(key)}`;
  }
  const running = [...store.replicas.machines(), ...store.replicas.quarantined()].map(({ shardId }) => shardId);
  const shardId = [...running, ...(machine.raftLog?.groupIds() ?? [])].find((id) => !shardIds.has(id));
  return shardId === undefined ? null : `a replica or the log of shard ${shardId}`;
}

/** Returns the tables in the memory of the servers that have an entry for one of these shards, or null. */
export function findTableLeftover(cluster: SimCluster, shardIds: ReadonlySet<number>): string | null {
  const servers = [
    ...cluster.stores.map(({ store }) => store),
    ...cluster.placementMachines().map(({ member }) => member),
  ];
  const tables = listTablesWith(servers, shardIds).filter((table) => !lastingTables.includes(table));
  return tables.length === 0 ? null : `these tables have entries for shards that are gone: ${tables.join(', ')}`;
}

/** Follows all fields, including the private ones (load_hook.ts). A table is named `Class.field`. */
function listTablesWith(roots: readonly unknown[], shardIds: ReadonlySet<number>): string[] {
  const found = new Set<string>();
  const seen = new Set<unknown>();
  const pending = roots.map((root): [unknown, string] => [root, '']);
  for (const [value, table] of pending) {
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || seen.has(value)) continue;
    seen.add(value);
    if (value instanceof Map || value instanceof Set || Array.isArray(value)) {
      const items: unknown[] = value instanceof Map ? [...value.keys(), ...value.values()] : [...value];
      if (items.some((item) => shardIds.has(toShardId(item)))) found.add(table);
      for (const item of items) pending.push([item, table]);
      if (value.constructor === Map || value.constructor === Set || Array.isArray(value)) continue;
    }
    const isPart = [null, Object.prototype, IdMap.prototype].includes(Object.getPrototypeOf(value) as object | null);
    for (const field of listFields(value)) {
      pending.push([Reflect.get(value, field), isPart ? table : `${value.constructor.name}.${field}`]);
    }
  }
  return [...found].sort();
}

/** An entry is an id, a text that begins with one, or an object that names one. */
function toShardId(item: unknown): number {
  if (typeof item === 'string') return Number.parseInt(item, 10);
  if (typeof item === 'object' && item !== null) return Number(Reflect.get(item, 'shardId'));
  return Number(item);
}

function listFields(value: object): string[] {
  const fields = Object.keys(value);
  for (let type: unknown = Object.getPrototypeOf(value); type !== null; type = Object.getPrototypeOf(type)) {
    fields.push(...Object.getOwnPropertyNames(type).filter((name) => name.startsWith('#')));
  }
  return fields;
}

function readRows({ engine }: Machine): readonly { key: Buffer; value: Buffer }[] {
  return engine.contents.page({ start: firstKey, end: afterAllKeys, limit: 1e6, maxBytes: 2 ** 30, reverse: false })
    .rows;
}

function show(key: Buffer): string {
  return JSON.stringify(key.toString('latin1'));
}
