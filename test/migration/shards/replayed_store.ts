import { createHash } from 'node:crypto';
import pLimit from 'p-limit';
import { must } from '../../../src/base/assert.js';
import type { ApplyPass } from '../../../src/consensus/host/turn/apply_pass.js';
import { ReplicaRecord, SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { noKey, toMapKey } from '../../../src/model/encoded_key.js';
import { initialPosition } from '../../../src/model/initial_position.js';
import { decodeEntryPayload, decodeEntryStamp, hasAdminCommand } from '../../../src/net/wire/entry_codec.js';
import type { Row } from '../../../src/storage/engine.js';
import * as keys from '../../../src/storage/keys.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import type { TtlIndex } from '../../../store/expiry/ttl_index.js';
import type { ShardMigration } from '../../../store/shard/apply_rules.js';
import { addReplica } from '../../../store/shard/replica_records.js';
import type { ShardHost } from '../../../store/shard/shard_host.js';
import { historyRowId, type ShardState } from '../../../store/shard/shard_state.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import type { LockTable } from '../../../store/transactions/lock_table.js';
import type { Digests, LogEvent } from './recorded_log.js';

/** The code under test: that of a release for the recorder, and the current one for the test. */
export interface Build {
  readonly ApplyPass: typeof ApplyPass;
  readonly LockTable: typeof LockTable;
  readonly ShardState: typeof ShardState;
  readonly ShardStateMachine: typeof ShardStateMachine;
  readonly TtlIndex: typeof TtlIndex;
  /** A release has the old rules built in. */
  readonly migration?: ShardMigration;
  readonly isMergeAborted: (source: Shard, evidence: Shard) => boolean;
}

const storeId = 1;
const term = initialPosition.term + 1;
const ignore = (): undefined => undefined;

/** The replicas of one store, which apply recorded events to an engine in memory. */
export class ReplayedStore {
  readonly machines = new Map<number, ShardStateMachine>();
  readonly #build: Build;
  readonly #engine = new MemoryEngine();
  readonly #host: ShardHost<ShardStateMachine>;
  readonly #descriptors: Shard[] = [];
  #results = createHash('sha256');

  constructor(build: Build) {
    this.#build = build;
    this.#host = {
      storeId,
      migration: build.migration,
      engine: this.#engine,
      ttlIndex: new build.TtlIndex(),
      loading: pLimit(1),
      reserveChild: () => true,
      splitDone: (child) => this.#start(child.shard, initialPosition, child.state),
      merges: {
        readiness: () => 'ownPass',
        takeSource: ({ shardId }) => this.getMachine(shardId),
        done: (_targetId, { shardId }) => this.machines.delete(shardId),
        takeMerged: () => [],
        installed: ignore,
      },
      repairs: { isPrepared: () => true, takeRows: () => [] },
      // Only a leader reads the time.
      time: {
        runtime: { nowMs: () => 0 },
        clock: { isVerified: false, nowMs: () => 0 },
        clusterVersion: { current: { active: 0 } },
      },
      leaderRanks: { rank: () => 0 },
      descriptorChanged: ({ shard }) => this.#descriptors.push(shard),
      giveUp: ignore,
      leaderChanged: ignore,
      locksChanged: ignore,
      historyChanged: ignore,
      takeChecksum: ignore,
    };
  }

  getMachine(shardId: number): ShardStateMachine {
    return must(this.machines.get(shardId), `a replica of shard ${shardId}`);
  }

  async addShard(shard: Shard, history?: SessionRecord): Promise<void> {
    const rows = history === undefined ? [] : [[historyRowId, history] as const];
    const batch = this.#engine.newBatch();
    addReplica(batch, shard, findReplicaId(shard), rows);
    await this.#engine.write(batch);
    this.#start(shard, initialPosition, new this.#build.ShardState(rows));
  }

  /** Applies entries of one shard in one engine batch. */
  async apply(shardId: number, entries: readonly Buffer[]): Promise<WriteOutcome[]> {
    const machine = this.getMachine(shardId);
    const decoded = entries.map((data) => ({ stamp: decodeEntryStamp(data), commands: decodeEntryPayload(data) }));
    const named = decoded.flatMap(({ commands }) => machine.keysToRead(commands) ?? []);
    const declared = [...new Map(named.map((key) => [toMapKey(key), key])).values()];
    const values = await this.#engine.getMany(declared);
    const batch = this.#engine.newBatch();
    const overlay = new Map(declared.map((key, at) => [toMapKey(key), values[at] ?? null]));
    const pass = new this.#build.ApplyPass(batch, overlay);
    const outcomes = decoded.flatMap(({ stamp, commands }) => {
      pass.stamp = stamp;
      return machine.apply(machine.applied.index + 1, term, commands, pass);
    });
    machine.finishBatch(pass);
    await this.#engine.write(batch);
    pass.runEffects();
    for (const outcome of outcomes) this.#results.update(describe(outcome));
    return outcomes;
  }

  /** Replaces every replica with one that is loaded from the engine. */
  async restart(): Promise<void> {
    for (const shardId of [...this.machines.keys()]) {
      const [row] = await this.#engine.getMany([keys.replicaKey(shardId)]);
      const record = ReplicaRecord.decode(must(row, 'a replica record'));
      const shard = must(record.shard, 'a descriptor');
      const sessions = await this.#scan(keys.sessionRange(shardId));
      const [, locks] = keys.keyedRanges(shard.keyspaceId, shard.startKey, shard.endKey);
      const state = new this.#build.ShardState(
        sessions.map(({ key, value }) => [keys.readSessionId(key), SessionRecord.decode(value)] as const),
        this.#build.LockTable.load(await this.#scan(locks)),
      );
      this.#start(shard, { index: record.appliedIndex, term: record.appliedTerm }, state);
    }
  }

  async takeDigests(): Promise<Digests> {
    const state = createHash('sha256');
    // The TTL index is not replicated.
    const unreplicated = keys.ttlIndexRange(0, keys.ttlIndexEndSecond);
    const before = await this.#scan({ start: keys.firstKey, end: unreplicated.start });
    const after = await this.#scan({ start: unreplicated.end, end: noKey });
    for (const { key, value } of [...before, ...after])
      state.update(`${key.length} ${value.length} `).update(key).update(value);
    const sources = this.#descriptors.filter(({ merge }) => merge?.into !== undefined);
    const proofs = sources.map((source) => this.#descriptors.map((one) => +this.#build.isMergeAborted(source, one)));
    const aborts = createHash('sha256').update(proofs.join());
    const results = this.#results;
    this.#results = createHash('sha256');
    const shorten = (hash: typeof state): string => hash.digest('hex').slice(0, 16);
    return { state: shorten(state), results: shorten(results), aborts: shorten(aborts) };
  }

  async #scan(range: keys.RowRange): Promise<readonly Row[]> {
    const page = await this.#engine.scan({ ...range, limit: 1 << 20, maxBytes: 1 << 28, reverse: false });
    return page.rows;
  }

  #start(shard: Shard, applied: ShardStateMachine['applied'], state: ShardState): void {
    const spec = { replicaId: findReplicaId(shard), shard, phase: 'normal', applied, state } as const;
    this.machines.set(shard.shardId, new this.#build.ShardStateMachine(this.#host, spec));
  }
}

/**
 * Returns the digests at each checkpoint. A `current` replica applies each entry by itself. A `lagging` one applies
 * consecutive writes of a shard in one batch, and restarts at each checkpoint.
 */
export async function replay(
  build: Build,
  events: readonly LogEvent[],
  replica: 'current' | 'lagging',
): Promise<Digests[]> {
  const store = new ReplayedStore(build);
  const digests: Digests[] = [];
  const isWrites = (event?: LogEvent): boolean => event?.kind === 'entry' && !hasAdminCommand(event.data);
  let entries: Buffer[] = [];
  for (const [at, event] of events.entries()) {
    const { kind, shardId, data } = event;
    const next = events[at + 1];
    if (kind === 'shard') await store.addShard(Shard.decode(data));
    else if (kind === 'history') await store.addShard(store.getMachine(shardId).shard, SessionRecord.decode(data));
    else if (kind === 'checkpoint') {
      digests.push(await store.takeDigests());
      if (replica === 'lagging') await store.restart();
    } else {
      entries.push(data);
      if (replica === 'lagging' && next?.shardId === shardId && isWrites(event) && isWrites(next)) continue;
      await store.apply(shardId, entries);
      entries = [];
    }
  }
  return digests;
}

function findReplicaId({ replicas }: Shard): number {
  return must(
    replicas.find((replica) => replica.storeId === storeId),
    'a replica on this store',
  ).replicaId;
}

/** A text that depends neither on the order of properties nor on those that are undefined. */
function describe(value: unknown): string {
  if (value instanceof Uint8Array) return `x${value.toHex()}`;
  if (typeof value !== 'object' || value === null) return String(value);
  const entries = Object.entries(value).filter(([, one]) => one !== undefined);
  return `{${entries
    .map(([name, one]) => `${name}:${describe(one)}`)
    .sort()
    .join()}}`;
}
