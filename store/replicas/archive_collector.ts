import { markReached } from '../../src/base/coverage_marks.js';
import { RemnantRecord, ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { decodeUnbounded } from '../../src/net/wire/generated_messages.js';
import type { Engine, EngineView, Row } from '../../src/storage/engine.js';
import {
  allArchives,
  archiveRange,
  readArchiveLocation,
  readArchiveShardId,
  readShardId,
  replicaRange,
  type RowRange,
} from '../../src/storage/keys.js';
import { pagesIn } from '../../src/storage/scan_options.js';
import { pageRowsMax, snapshotPageBytesMax } from '../limits.js';
import { decodeReplicaRecord } from '../shard/replica_records.js';
import { listArchiveRanges } from '../shard/session_archive.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { readArchives } from '../snapshots/archive_transfer.js';
import { decodeRemnantState, remnantRows } from './remnants.js';

interface CollectedReplicas {
  readonly engine: Engine;
  machines(): Iterable<Pick<ShardStateMachine, 'shardId' | 'phase' | 'state'>>;
}

/** The locations of archives, by their bytes as text. */
type Locations = Map<string, Buffer>;

/**
 * Deletes the rows of the archived sessions to which no summary refers (../shard/session_archives.ts). Replicas
 * and remnants share those rows, so none of them deletes any, and a crash leaves nothing to repair.
 *
 * The proof comes from one view of the engine, so it includes the replicas that do not run. Rows are written
 * together with their summary, or after the record of an installation. Only a later installation can use a
 * location again, so the running replicas are checked once more when the rows are deleted.
 */
export async function collectArchives(replicas: CollectedReplicas): Promise<void> {
  const { engine } = replicas;
  const unused = await listLocations(engine);
  omitRunning(unused, replicas);
  if (unused.size === 0) return;
  const view = await engine.openView();
  try {
    await omitStored(unused, view);
  } finally {
    await view.close();
  }
  omitRunning(unused, replicas);
  if (unused.size === 0) return;
  markReached('session-archive-collected');
  const batch = engine.newBatch();
  for (const location of unused.values()) {
    const { start, end } = archiveRange(location);
    batch.deleteRange(start, end);
  }
  await engine.write(batch);
}

/** Reads one key of each archive. */
async function listLocations(engine: Engine): Promise<Locations> {
  const locations: Locations = new Map();
  const scan = { end: allArchives.end, limit: 1, maxBytes: 1, valueBytesMax: 0, reverse: false };
  let { start } = allArchives;
  for (;;) {
    const [row] = (await engine.scan({ ...scan, start })).rows;
    if (row === undefined) return locations;
    const location = readArchiveLocation(row.key);
    locations.set(toMapKey(location), location);
    start = archiveRange(location).end;
  }
}

function omitRunning(locations: Locations, replicas: CollectedReplicas): void {
  if (locations.size === 0) return;
  for (const { shardId, phase, state } of replicas.machines()) {
    if (phase === 'installing') omitShard(locations, shardId);
    for (const { location } of state.sessions.archives) locations.delete(toMapKey(location));
  }
}

async function omitStored(locations: Locations, view: EngineView): Promise<void> {
  for await (const { key, value } of rowsInView(view, replicaRange())) {
    const { state } = decodeReplicaRecord(value);
    if (state === ReplicaState.INSTALLING) omitShard(locations, readShardId(key));
    if (state !== ReplicaState.NORMAL) continue;
    for (const { location } of await readArchives(view, readShardId(key))) locations.delete(toMapKey(location));
  }
  for await (const { value } of rowsInView(view, remnantRows)) {
    const rows = decodeRemnantState(decodeUnbounded(RemnantRecord, value));
    for (const { start } of listArchiveRanges(rows)) locations.delete(toMapKey(start));
  }
}

function omitShard(locations: Locations, shardId: number): void {
  for (const [name, location] of locations) if (readArchiveShardId(location) === shardId) locations.delete(name);
}

async function* rowsInView(view: EngineView, range: RowRange): AsyncIterable<Row> {
  for await (const page of pagesIn(view, { ...range, limit: pageRowsMax, maxBytes: snapshotPageBytesMax }))
    yield* page.rows;
}
