import { decodeAdmin } from '../../../store/shard/own_proposals.js';
import type { ShardStateRow } from '../../../store/shard/session_table.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { rowsIn } from '../../../store/snapshots/shard_snapshot.js';
import { must } from '../../base/assert.js';
import { isLeftNeighbour } from '../../model/shard_rules.js';
import { initialPosition } from '../../model/initial_position.js';
import type { Engine } from '../../storage/engine.js';
import { toEncodedKey, readSessionId, sessionRange } from '../../storage/keys.js';
import type { ApplyContext, StagedSnapshot } from '../../consensus/host/host.js';
import type { LogEntry } from '../../raft/message.js';
import { type Command, noStamp } from '../../net/wire/entry_codec.js';
import { encodeRowHeader } from '../../net/wire/row_codec.js';
import type { DecodedPayload, StoreFormat } from '../../tools/salvage/directory_format.js';
import { decodeFormat1Entry, decodeFormat1Session, decodeFormat1Write, type Format1Write } from './codec.js';
import { Format1Sessions } from './sessions.js';
import { format1StagedSnapshot } from './staged_snapshot.js';

/** The tag and revision of a migrated value. Format 1 has neither: its values are plain bytes. */
const bytesTag = 0;
const firstRevision = 1;

/**
 * The stores of directory format 1. Their engine keys, replica records, splits, merges and membership changes
 * are the same as today, so the current state machine applies those. Rows, writes and sessions differ, and
 * are handled here.
 */
export class Format1Store implements StoreFormat {
  /** The session tables, by shard id. */
  readonly #sessions = new Map<number, Format1Sessions>();

  async loadSessions(engine: Engine, shardId: number): Promise<Iterable<ShardStateRow>> {
    const rows = [];
    for await (const { key, value } of rowsIn(engine, sessionRange(shardId)))
      rows.push([readSessionId(key), decodeFormat1Session(value)] as const);
    this.#sessions.set(shardId, new Format1Sessions(rows));
    return [];
  }

  openStaged(path: string): Promise<StagedSnapshot> {
    return Promise.resolve(format1StagedSnapshot(path));
  }

  decode(data: Buffer): DecodedPayload {
    return { commands: decodeFormat1Entry(data), stamp: noStamp };
  }

  keysToRead({ shardKeys }: ShardStateMachine, commands: readonly Command[]): readonly Buffer[] {
    return commands
      .flatMap(({ kind, bytes }) => (kind === 'write' ? decodeFormat1Write(bytes).mutations : []))
      .filter(({ expected }) => expected !== undefined)
      .map(({ key }) => shardKeys.engineKey(key));
  }

  apply(machine: ShardStateMachine, entry: LogEntry, commands: readonly Command[], ctx: ApplyContext): void {
    // This advances the applied position even if the entry has only writes.
    machine.apply(entry.index, entry.term, [], ctx);
    for (const command of commands) {
      if (command.kind === 'write') this.#applyWrite(machine, decodeFormat1Write(command.bytes), ctx);
      else this.#applyAdmin(machine, command, ctx);
    }
  }

  toRow(value: Buffer): Buffer {
    return Buffer.concat([encodeRowHeader(bytesTag, firstRevision, 0), value]);
  }

  #applyWrite(machine: ShardStateMachine, write: Format1Write, ctx: ApplyContext): void {
    const { shardKeys, applied } = machine;
    const mutations = write.mutations.map((mutation) => ({ ...mutation, key: shardKeys.engineKey(mutation.key) }));
    if (mutations.some(({ key }) => machine.isMerging || !shardKeys.contains(key))) return;
    const sessions = this.#getSessions(machine.shardId);
    const keys = mutations.map(({ key }) => toEncodedKey(key));
    const verdict = sessions.check(write, keys);
    if (verdict === 'skip') return;
    if (mutations.some(({ key, expected }) => expected !== undefined && !isEqual(ctx.read(key), expected))) {
      sessions.record(write, applied.index, 'refused', keys);
      return;
    }
    if (verdict === 'refused') return;
    for (const { key, value } of mutations) {
      if (value === null) ctx.batch.delete(key);
      else ctx.batch.put(key, value);
    }
    sessions.record(write, applied.index, 'applied', keys);
  }

  #applyAdmin(machine: ShardStateMachine, command: Command, ctx: ApplyContext): void {
    const { shard: before, applied } = machine;
    const [outcome] = machine.apply(applied.index, applied.term, [command], ctx);
    const sessions = this.#getSessions(before.shardId);
    if (outcome?.kind === 'split' && !this.#sessions.has(outcome.right.shardId))
      this.#sessions.set(outcome.right.shardId, sessions.copyFor(initialPosition.index));
    const admin = decodeAdmin(command.bytes);
    if (outcome?.kind !== 'changed' || admin.$case !== 'commitMerge') return;
    const source = must(admin.value.source, 'the source of a merge');
    const isSourceAbove = !isLeftNeighbour(source, before);
    const boundary = Buffer.from(isSourceAbove ? source.startKey : before.startKey);
    const merged = sessions.mergedWith(this.#getSessions(source.shardId), boundary, isSourceAbove, applied.index);
    this.#sessions.set(before.shardId, merged);
  }

  #getSessions(shardId: number): Format1Sessions {
    return must(this.#sessions.get(shardId), 'the sessions of a replica that is replayed');
  }
}

function isEqual(a: Buffer | null, b: Buffer | null): boolean {
  return a === null || b === null ? a === b : a.equals(b);
}
