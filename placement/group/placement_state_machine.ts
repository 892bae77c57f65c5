import { assert, must } from '../../src/base/assert.js';
import { readableVersions, versionConflict } from '../../src/model/cluster_version.js';
import type { RangePage, Engine, EngineView } from '../../src/storage/engine.js';
import { cutChunks } from '../../src/storage/packed_rows.js';
import { pagesIn, valueIn } from '../../src/storage/scan_options.js';
import type { ApplyContext, StagedSnapshot, StateMachine, StateSnapshot } from '../../src/consensus/host/host.js';
import type { Command } from '../../src/net/wire/entry_codec.js';
import type { ConfChange } from '../../src/raft/confchange/conf_change.js';
import type { ConfState, SnapshotMeta } from '../../src/raft/message.js';
import type { AppliedRows } from '../leader/catalog_feed.js';
import { snapshotChunkBytesMax, snapshotChunkRowsMax } from '../limits.js';
import { MemberDirectoryError } from './member_directory.js';
import { encodeSnapshotRows, SnapshotRowReader } from './placement_snapshot.js';
import { ClusterState } from '../state/cluster_state.js';
import { decodeCommand } from '../state/command_codec.js';
import type { CommandOutcome } from '../state/commands.js';
import { appliedKey, changedRows, isAppliedKey, restoreRow, rowRange, rowsWithoutOperators } from '../state/rows.js';
import type { StateChanges } from '../state/state_changes.js';
import type { StateMigration } from '../state/apply_rules.js';

/** Administrative commands are the only kind in the placement group. */
export const placementCommandKind = 'admin';
const snapshotFormatVersion = 1;

/**
 * The applied position as it is stored. `format` is the required cluster version, which makes every older
 * binary reject the rows, because the binary of version 1 opens only format 1.
 */
interface AppliedRecord extends SnapshotMeta {
  readonly format: number;
}

/**
 * Connects the in-memory ClusterState to the Raft host. Changed rows are written in the same engine batch as
 * the applied position, so the rows on disk are exactly the state at that position.
 */
export class PlacementStateMachine implements StateMachine<CommandOutcome> {
  /** Called after every batch, and with null when a snapshot has replaced the whole state. */
  onChange: (changes: StateChanges | null) => void = () => undefined;
  /** Called after every batch, before onChange. */
  onRows: (written: AppliedRows) => void = () => undefined;
  /** Called when the group's leader or this member's role has changed. */
  onLeader: () => void = () => undefined;
  #current: ClusterState;
  #appliedRecord: SnapshotMeta | null;
  readonly #engine: Engine;

  private constructor(engine: Engine, state: ClusterState, applied: SnapshotMeta | null) {
    this.#engine = engine;
    this.#current = state;
    this.#appliedRecord = applied;
  }

  /** Restores the state from the rows in the engine. */
  static async load(engine: Engine, migration: StateMigration): Promise<PlacementStateMachine> {
    const state = new ClusterState(migration);
    let applied: SnapshotMeta | null = null;
    for await (const { rows } of readSnapshotPages(engine)) {
      for (const { key, value } of rows) {
        if (isAppliedKey(key)) applied = parseApplied(value);
        else restoreRow(state, Buffer.from(key), Buffer.from(value));
      }
    }
    return new PlacementStateMachine(engine, state, applied);
  }

  /** A snapshot replaces this object, so do not keep a reference across an await. */
  get state(): ClusterState {
    return this.#current;
  }

  /** The applied position, or null if nothing has ever been applied. */
  get applied(): SnapshotMeta | null {
    return this.#appliedRecord;
  }

  /** Sets the initial position and configuration of a new member, before its first batch. */
  begin(index: number, term: number, confState: ConfState): void {
    assert(this.#appliedRecord === null, 'a member is initialized once');
    this.#appliedRecord = { index, term, confState };
  }

  apply(index: number, term: number, commands: readonly Command[]): readonly CommandOutcome[] {
    const applied = must(this.#appliedRecord, 'an applied position');
    assert(index > applied.index, 'entries are applied once, in order');
    this.#appliedRecord = { ...applied, index, term };
    return commands.map((command) => {
      assert(command.kind === placementCommandKind, 'the placement group has administrative commands only');
      return this.#current.apply(decodeCommand(command.bytes));
    });
  }

  acceptConfChange(): boolean {
    return true;
  }

  applyConfChange(index: number, term: number, _change: ConfChange | null, confState: ConfState): CommandOutcome {
    this.#appliedRecord = { index, term, confState };
    return { ok: true, value: 0 };
  }

  finishBatch(ctx: ApplyContext): void {
    const changes = this.#current.takeChanges();
    const rows = changedRows(this.#current, changes);
    for (const row of rows) {
      if (row.value === null) ctx.batch.delete(row.key);
      else ctx.batch.put(row.key, row.value);
    }
    const applied = must(this.#appliedRecord, 'an applied position');
    ctx.batch.put(appliedKey, encodeApplied(applied, this.#current));
    const written = { rows, term: applied.term, index: applied.index, meta: this.#current.metaRecord };
    ctx.after(() => {
      this.onRows(written);
      this.onChange(changes);
    });
  }

  /** A member's host id equals its replica id. */
  findHost(replicaId: number): number {
    return replicaId;
  }

  get snapshotFormatVersion(): number {
    return snapshotFormatVersion;
  }

  async openSnapshot(): Promise<StateSnapshot> {
    const view = await this.#engine.openView();
    const applied = parseApplied(must(await valueIn(view, appliedKey), 'the applied position in a view'));
    const chunks = readChunks(view);
    return {
      meta: { index: applied.index, term: applied.term, confState: applied.confState },
      descriptor: Buffer.alloc(0),
      formatVersion: snapshotFormatVersion,
      next: async () => (await chunks.next()).value ?? null,
      close: () => view.close(),
    };
  }

  /** Uses one atomic batch, so a crash leaves either the old or the new state. The state fits in memory. */
  async installSnapshot(meta: SnapshotMeta, _descriptor: Buffer, staged: StagedSnapshot): Promise<void> {
    const state = new ClusterState(this.#current.migration);
    const batch = this.#engine.newBatch();
    const range = rowRange();
    batch.deleteRange(range.start, range.end);
    const reader = new SnapshotRowReader();
    for await (const chunk of staged.read()) {
      for (const row of reader.push(chunk)) {
        restoreRow(state, row.key, row.value);
        batch.put(row.key, row.value);
      }
    }
    reader.finish();
    batch.put(appliedKey, encodeApplied(meta, state));
    await this.#engine.write(batch);
    await this.#engine.sync();
    this.#current = state;
    this.#appliedRecord = meta;
    this.onChange(null);
  }

  leaderChanged(): void {
    this.onLeader();
  }
}

/** Writes a rebuilt state, which has no operators, into an empty engine. Resolves when it is durable. */
export async function writeState(engine: Engine, state: ClusterState, applied: SnapshotMeta): Promise<void> {
  const batch = engine.newBatch();
  for (const { key, value } of rowsWithoutOperators(state)) batch.put(key, must(value, 'the value of an existing row'));
  batch.put(appliedKey, encodeApplied(applied, state));
  await engine.write(batch);
  await engine.sync();
}

/** Scans all rows, one page at a time. */
function readSnapshotPages(source: Pick<Engine, 'scan'>): AsyncIterable<RangePage> {
  return pagesIn(source, { ...rowRange(), limit: snapshotChunkRowsMax, maxBytes: snapshotChunkBytesMax });
}

/** Encodes all rows except the applied position, which is in the snapshot's metadata. */
async function* readChunks(view: EngineView): AsyncGenerator<Buffer, undefined> {
  for await (const page of readSnapshotPages(view)) {
    const rows = page.rows.filter((row) => !isAppliedKey(row.key));
    if (rows.length === 0) continue;
    yield* cutChunks(encodeSnapshotRows(rows), snapshotChunkBytesMax);
  }
}

function encodeApplied({ index, term, confState }: SnapshotMeta, state: ClusterState): Buffer {
  const applied: AppliedRecord = { format: state.clusterVersion.required, index, term, confState };
  return Buffer.from(JSON.stringify(applied), 'utf8');
}

/** @throws MemberDirectoryError if this binary does not support the cluster version of the rows. */
function parseApplied(value: Buffer): SnapshotMeta {
  const { format, ...applied } = JSON.parse(value.toString('utf8')) as AppliedRecord;
  const conflict = versionConflict('this placement member', readableVersions, { active: format, required: format });
  if (conflict !== null) throw new MemberDirectoryError(conflict);
  return applied;
}
