import { hostLimits } from '../../src/consensus/host/limits.js';
import { ApplyPass, type Overlay } from '../../src/consensus/host/turn/apply_pass.js';
import { readHeads } from '../../src/consensus/host/turn/prefetch.js';
import type { SplitCommand } from '../../src/gen/skerry/v1/kv.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { toMapKey } from '../../src/model/encoded_key.js';
import { type Command, decodeEntryPayload, decodeEntryStamp } from '../../src/net/wire/entry_codec.js';
import { EntryType, type LogEntry } from '../../src/raft/message.js';
import type { EngineBatch } from '../../src/storage/engine.js';
import { lockKey } from '../../src/storage/keys.js';
import { type TtlIndex, TtlIndexer } from '../expiry/ttl_index.js';
import { AppliedChanges } from '../shard/applied_changes.js';
import type { ApplyRules } from '../shard/apply_rules.js';
import { applyWrite, type WriteTarget } from '../shard/apply_write.js';
import { decodeAdmin } from '../shard/own_proposals.js';
import { ShardKeys } from '../shard/shard_keys.js';
import type { ShardState } from '../shard/shard_state.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import { ShardWrite } from '../shard/shard_write.js';
import { splitShard } from '../shard/split_shard.js';
import type { FormerReplica } from '../snapshots/install_snapshot.js';
import type { StoreParts } from '../store_parts.js';

interface TailHost extends Pick<StoreParts, 'engine' | 'runtime'> {
  readonly ttlIndex: TtlIndex;
}

interface TailEntry extends LogEntry {
  readonly commands: readonly Command[];
}

/** Leaders propose these commands periodically. They change neither the keys nor the descriptor of a shard. */
const skippedCommands: ReadonlySet<string> = new Set([
  'checksum',
  'history',
  'archiveSessions',
  'expireSessions',
  'ageEvictions',
]);

/**
 * Applies the unapplied end of a log to rows that are about to become a remnant (displacements.ts). That end may hold
 * acknowledged writes, which a recovery keeps (INV-47). It cannot apply them later, because a write can depend on keys
 * that a snapshot has overwritten by then.
 *
 * The entries may never be committed, so nothing but a recovery may see their effects. A split creates no replica,
 * the change log gets no rows, and the remnants keep the epoch of the applied descriptor. Their position is that of
 * the last entry, so a recovery compares them with other copies as it would have compared the log.
 */
export class TailWrites implements WriteTarget {
  shard: Shard;
  shardKeys: ShardKeys;
  readonly isMerging = false;
  readonly state: ShardState;
  readonly changes = new AppliedChanges();
  readonly #machine: ShardStateMachine;
  readonly #entries: readonly TailEntry[];
  readonly #rows: Overlay | null;
  readonly #halves: Pick<FormerReplica, 'shard' | 'state'>[] = [];

  /** Reads the rows that the entries after the applied position need. It changes nothing. */
  static async prepare(host: TailHost, machine: ShardStateMachine, tail: readonly LogEntry[]): Promise<TailWrites> {
    const entries = selectEntries(tail);
    const writes = entries.flatMap(({ commands }) => commands.filter(({ kind }) => kind === 'write'));
    const keys = machine.keysToRead(writes);
    const whole = new Set(machine.keysToRead(writes, true)?.map(toMapKey));
    const rows = keys === null ? null : await readHeads(host, keys, hostLimits.applyReadBytes, whole);
    return new TailWrites(host, machine, entries, rows);
  }

  private constructor(host: TailHost, machine: ShardStateMachine, entries: readonly TailEntry[], rows: Overlay | null) {
    this.shard = machine.shard;
    this.shardKeys = machine.shardKeys;
    this.state = machine.state;
    this.#machine = machine;
    this.#entries = entries;
    this.#rows = rows;
    this.changes.subscribe(new TtlIndexer(host.ttlIndex, this));
  }

  /** Takes over the state of the replica, which must have been given up. Returns the parts that splits leave. */
  apply(batch: EngineBatch): FormerReplica[] {
    const pass = new ApplyPass(batch, this.#rows);
    for (const { index, data, commands } of this.#entries) {
      if (commands.length === 0) continue;
      pass.stamp = decodeEntryStamp(data);
      const rules = this.#machine.selectRules(pass.stamp);
      for (const command of commands) {
        const write = ShardWrite.fromCommand(command, this.shardKeys);
        const admin = write === null ? decodeAdmin(command.bytes) : null;
        if (write !== null) applyWrite(this, index, write, rules, pass);
        else if (admin?.$case === 'split') this.#split(admin.value, rules, batch);
      }
    }
    const { replicaId, isDamaged, shard: whole } = this.#machine;
    const { index, term } = this.#entries.at(-1) ?? this.#machine.applied;
    return [this, ...this.#halves].map(({ shard: { startKey, endKey }, state }) => ({
      replicaId,
      shard: { ...whole, startKey, endKey },
      applied: { index, term },
      state,
      isDamaged,
    }));
  }

  /** No request waits for the locks of a remnant. */
  readonly locksChanged = (): undefined => undefined;

  #split(command: SplitCommand, rules: ApplyRules, batch: EngineBatch): void {
    const split = splitShard(this.shard, command);
    if (split.kind === 'refused') return;
    this.shard = split.left;
    this.shardKeys = new ShardKeys(split.left);
    const { end } = this.shardKeys;
    const { right, leftRows, boundaryRow } = this.state.split(split.left.shardId, end, rules);
    for (const { key, row } of leftRows) this.changes.apply({ kind: 'internal', key: lockKey(key), value: row }, batch);
    if (boundaryRow !== null) batch.put(lockKey(end), boundaryRow);
    this.#halves.push({ shard: split.right, state: right });
  }
}

/** Returns the entries up to the first one that needs more than this replica's rows, such as a merge. */
function selectEntries(tail: readonly LogEntry[]): TailEntry[] {
  const entries: TailEntry[] = [];
  // A membership change is not applied, so the epoch that a later split requires is unknown.
  let isEpochKnown = true;
  for (const entry of tail) {
    const isNormal = entry.type === EntryType.EntryNormal;
    isEpochKnown &&= isNormal;
    const commands = isNormal ? decodeEntryPayload(entry.data) : [];
    const names = commands.filter(({ kind }) => kind === 'admin').map(({ bytes }) => decodeAdmin(bytes).$case);
    if (!names.every((name) => skippedCommands.has(name) || (name === 'split' && isEpochKnown))) break;
    entries.push({ ...entry, commands });
  }
  return entries;
}
