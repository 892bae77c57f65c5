import { must } from '../../src/base/assert.js';
import { randomInt } from '../../src/base/runtime.js';
import type { GroupSpec } from '../../src/consensus/host/host.js';
import type { MultiRaft } from '../../src/consensus/host/multiraft.js';
import { ReplicaState } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { timelineIdEnd } from '../../src/model/timeline.js';
import { initialPosition } from '../../src/model/initial_position.js';
import type { EngineBatch, Row } from '../../src/storage/engine.js';
import { dataKey, keyedRanges, lockKey, replicaKey, sessionKey } from '../../src/storage/keys.js';
import { rebuildTtlIndex } from '../expiry/ttl_index.js';
import { applyHistoryCommand } from '../history/shard_history.js';
import { markDamaged } from '../mirror/shard_mirror.js';
import { readPosition, startTimeline, type TimelineTarget } from '../shard/apply_timeline.js';
import { dropRows, encodeReplicaRecord, encodeSessionRecord, tombstoneReplica } from '../shard/replica_records.js';
import { ShardState } from '../shard/shard_state.js';
import { ShardStateMachine } from '../shard/shard_state_machine.js';
import { rowsIn } from '../snapshots/shard_snapshot.js';
import type { StoreParts } from '../store_parts.js';
import { LockTable } from '../transactions/lock_table.js';
import type { LogTailOptions } from './log_tail.js';
import { decodeRemnantState } from './remnants.js';

export interface RestartOptions extends LogTailOptions, Pick<StoreParts, 'logger'> {
  readonly multi: Pick<MultiRaft, 'stopGroup'>;
}

/**
 * Replaces a replica with shards of one member each, in one engine batch (replica_recovery.ts, INV-47). The
 * part that keeps the shard's id continues at `position`. The others start like the new half of a split.
 * `retainMs` replaces the retention of their history.
 */
export async function restartReplica(
  options: RestartOptions,
  machine: ShardStateMachine,
  parts: readonly Shard[],
  position: GroupSpec['applied'],
  retainMs?: number,
): Promise<void> {
  const { replicas, multi, logger } = options;
  const { shardId } = machine;
  const fields = { shardId, replicaId: machine.replicaId, ...position, parts: parts.map((part) => part.shardId) };
  logger.warn(fields, 'recovering a shard that lost its quorum from this replica alone');
  replicas.giveUp(machine, { kind: 'recovered', shardIds: fields.parts });
  const batch = replicas.engine.newBatch();
  const successors = divideState(batch, machine, parts).map(({ shard, state }) => {
    const applied = shard.shardId === shardId ? position : initialPosition;
    return addPart(options, batch, { shard, state, applied }, retainMs);
  });
  const keepsId = parts.some((part) => part.shardId === shardId);
  if (!keepsId) tombstoneReplica(batch, machine.shard, machine.replicaId);
  await replicas.engine.write(batch);
  await replicas.engine.sync();
  await (keepsId ? multi.stopGroup(shardId) : replicas.forget(machine));
  for (const next of successors) {
    await replicas.start(next, { campaign: true, ...(next.shardId !== shardId && { bootstrap: initialPosition }) });
  }
}

/** Starts a shard of one member from the rows that a replica has left behind. Returns false without them. */
export async function restartRemnant(
  options: RestartOptions,
  replicaId: number,
  shard: Shard,
  retainMs?: number,
): Promise<boolean> {
  const { replicas, logger } = options;
  const { engine, remnants } = replicas;
  const remnant = remnants.find(shard);
  if (remnant?.replicaId !== replicaId) return false;
  const { keyspaceId, startKey, endKey } = shard;
  const [, lockRange] = keyedRanges(keyspaceId, startKey, endKey);
  const locks: Row[] = [];
  for await (const row of rowsIn(engine, lockRange)) locks.push(row);
  if (remnants.find(shard)?.state !== remnant.state) return false;
  logger.warn({ shardId: shard.shardId, replicaId }, 'recovering keys from the rows that a replica has left behind');
  const rest = new ShardState(decodeRemnantState(remnant), LockTable.load(locks));
  const batch = engine.newBatch();
  remnants.cede(batch, shard);
  // The keys beyond the end may belong to a replica, so only the rows before it are written.
  if (endKey.length > 0) splitState(batch, rest, remnant.shard, endKey);
  const state = splitState(batch, rest, remnant.shard, startKey).right;
  const machine = addPart(options, batch, { shard, state, applied: initialPosition }, retainMs);
  await engine.write(batch);
  await engine.sync();
  await replicas.start(machine, { campaign: true, bootstrap: initialPosition });
  // The sweeper deletes the index entries of keys that no replica has.
  if (machine.mayExpire) await rebuildTtlIndex(engine, replicas.ttlIndex, shard);
  return true;
}

/** Writes the record and the state of a shard of one member, and reserves its keys. */
function addPart(
  options: RestartOptions,
  batch: EngineBatch,
  { shard, state, applied }: TimelineTarget,
  retainMs: number | undefined,
): ShardStateMachine {
  const { replicas } = options;
  const { replicaId } = must(shard.replicas[0], 'the only member');
  markLostHistory(options, { shard, state, applied });
  if (retainMs !== undefined && retainMs !== (state.history?.retainMs ?? 0)) {
    // The replica has missed a change of the retention. As the only member, it needs no log entry for it.
    const command = { nowMs: state.clock.timeMs, change: { $case: 'setRetention', value: retainMs } } as const;
    const progress = { shardId: shard.shardId, revision: state.clock.revision, locks: state.locks };
    state.setHistory(applyHistoryCommand(state.history, command, progress));
  }
  const record = {
    replicaId,
    state: ReplicaState.NORMAL,
    shard,
    appliedIndex: applied.index,
    appliedTerm: applied.term,
  };
  batch.put(replicaKey(shard.shardId), encodeReplicaRecord(record));
  for (const [id, row] of state.rows()) batch.put(sessionKey(shard.shardId, id), encodeSessionRecord(row));
  replicas.reserve(shard, replicaId);
  replicas.ranges.set(shard);
  return new ShardStateMachine(replicas, { replicaId, shard, phase: 'normal', applied, state });
}

/** Splits off the state from a key onward, and writes the changed locks before that key. */
function splitState(
  batch: EngineBatch,
  rest: ShardState,
  { shardId, keyspaceId }: Shard,
  encodedKey: Uint8Array,
): ReturnType<ShardState['split']> {
  const split = rest.split(shardId, dataKey(keyspaceId, Buffer.from(encodedKey)));
  for (const { key, row } of split.leftRows) {
    if (row === null) batch.delete(lockKey(key));
    else batch.put(lockKey(key), row);
  }
  return split;
}

/** Splits the parts off a copy of the replica's state, from right to left, and deletes the other keys. */
function divideState(
  batch: EngineBatch,
  machine: ShardStateMachine,
  parts: readonly Shard[],
): Omit<TimelineTarget, 'applied'>[] {
  const { shardId, shard: whole } = machine;
  const rest = new ShardState(machine.state.rows());
  rest.locks.take(machine.locks);
  const splitOff = (encodedKey: Uint8Array): ShardState => {
    const boundary = dataKey(whole.keyspaceId, Buffer.from(encodedKey));
    const { right, boundaryRow } = splitState(batch, rest, whole, encodedKey);
    if (boundaryRow !== null) batch.put(lockKey(boundary), boundaryRow);
    return right;
  };
  let { endKey } = whole;
  const divided = [...parts].reverse().map((shard) => {
    if (Buffer.compare(shard.endKey, endKey) !== 0) {
      splitOff(shard.endKey);
      dropRows(batch, { ...whole, startKey: shard.endKey, endKey });
    }
    endKey = shard.startKey;
    return { shard, state: shard.shardId === shardId ? rest : splitOff(shard.startKey) };
  });
  if (Buffer.compare(whole.startKey, endKey) !== 0) dropRows(batch, { ...whole, endKey });
  return divided;
}

/** The lost majority may have delivered changes that this replica lacks, so all cursors must expire. */
function markLostHistory({ replicas: { time }, runtime }: RestartOptions, part: TimelineTarget): void {
  const { state } = part;
  state.clock.advancePast(Math.max(state.clock.revision, Math.floor(time.clock.nowMs()) * 1000));
  state.setMirror(markDamaged(state.mirror));
  startTimeline(part, { id: randomInt(runtime, 1, timelineIdEnd), position: readPosition(part) });
}
