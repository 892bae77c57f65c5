import pLimit from 'p-limit';
import { must } from '../../../src/base/assert.js';
import { storeMigration } from '../../../src/migration/shards/index.js';
import { decodeRow } from '../../../src/net/wire/row_codec.js';
import { partitioningRange, toMapKey } from '../../../src/model/encoded_key.js';
import type { Engine } from '../../../src/storage/engine.js';
import { locksRange, replicaKey, readSessionId, sessionRange } from '../../../src/storage/keys.js';
import { AdminCommand, SessionRecord } from '../../../src/gen/skerry/v1/kv.js';
import type { ReplicaRecord, SplitCommand } from '../../../src/gen/skerry/v1/kv.js';
import { ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { Readiness } from '../../../src/consensus/host/host.js';
import { type Command, plainStamp } from '../../../src/net/wire/entry_codec.js';
import { ApplyPass } from '../../../src/consensus/host/turn/apply_pass.js';
import type { ConfChange } from '../../../src/raft/confchange/conf_change.js';
import type { ConfState } from '../../../src/raft/message.js';
import type { Mutation, WriteCommand } from '../../../src/net/wire/kv_codec.js';
import { encodeWriteCommand } from '../../../src/net/wire/kv_codec.js';
import { TtlIndex } from '../../../store/expiry/ttl_index.js';
import type { ShardMigration } from '../../../store/shard/apply_rules.js';
import type { ChecksumRequest } from '../../../store/shard/checksums.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import type { MergeHost, ShardHost, SplitChild } from '../../../store/shard/shard_host.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { LockTable } from '../../../store/transactions/lock_table.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { initialPosition } from '../../../src/model/initial_position.js';

/** Shard 1 of keyspace 1 by range ['', ''), with replicas 11, 12, 13 on stores 1, 2, 3. */
export function testShard(change: Partial<Shard> = {}): Shard {
  return {
    ...Shard.create(),
    shardId: 1,
    keyspaceId: 1,
    partitioning: partitioningRange,
    epoch: { confVer: 1, version: 1 },
    replicas: [1, 2, 3].map((storeId) => ({ replicaId: 10 + storeId, storeId, role: ReplicaRole.VOTER })),
    ...change,
  };
}

/** A fake store that records the state machine's callbacks. */
export class TestShardHost implements ShardHost<ShardStateMachine> {
  readonly storeId = 1;
  readonly engine: Engine;
  migration: ShardMigration | undefined = storeMigration;
  readonly ttlIndex = new TtlIndex();
  readonly loading = pLimit(1);
  readonly children: SplitChild[] = [];
  readonly merges = new TestMergeHost();
  readonly repairs = { isPrepared: () => true, takeRows: () => [] };
  readonly time = {
    runtime: { nowMs: () => 0 },
    clock: { isVerified: true, nowMs: () => 0 },
    clusterVersion: { current: { active: supportedVersions.max } },
  };
  onChecksum: (request: ChecksumRequest) => void = () => undefined;
  allowChildren = true;

  constructor(engine: Engine) {
    this.engine = engine;
  }

  reserveChild(): boolean {
    return this.allowChildren;
  }

  splitDone(child: SplitChild): void {
    this.children.push(child);
  }

  descriptorChanged(): void {
    // Nothing here depends on it.
  }

  takeChecksum(request: ChecksumRequest): void {
    this.onChecksum(request);
  }

  readonly leaderRanks = { rank: () => 0 };
  readonly giveUp = (): void => undefined;
  readonly historyChanged = (): void => undefined;
  locksChanged(): void {
    // Nothing here depends on it.
  }

  leaderChanged(): void {
    // Nothing here depends on it.
  }
}

/** Returns the merge source that the test has set. */
export class TestMergeHost implements MergeHost<ShardStateMachine> {
  source: ShardStateMachine | null = null;
  readonly ended: number[] = [];

  readiness(): Readiness {
    return this.source === null ? 'never' : 'ownPass';
  }

  takeSource(): ShardStateMachine {
    const source = must(this.source, 'a source');
    source.markRemoved();
    return source;
  }

  done(_targetShardId: number, source: ShardStateMachine): void {
    this.ended.push(source.shardId);
  }

  takeMerged(): readonly ShardStateMachine[] {
    return [];
  }

  installed(): void {
    // No replica was absorbed.
  }
}

export const set = (key: string, value: string): Mutation => ({
  kind: 'set',
  key: Buffer.from(key),
  value: Buffer.from(value),
});
export const del = (key: string): Mutation => ({ kind: 'delete', key: Buffer.from(key) });
/** Both bounds are encoded keys; an empty end is the end of the keyspace. */
export const delRange = (start: string, end: string): Mutation => ({
  kind: 'deleteRange',
  key: Buffer.from(start),
  end: Buffer.from(end),
});
export const swap = (key: string, expected: string | null, value: string | null): Mutation => ({
  kind: 'swap',
  key: Buffer.from(key),
  expected: expected === null ? null : Buffer.from(expected),
  value: value === null ? null : Buffer.from(value),
});

export function write(mutations: readonly Mutation[], session: Partial<WriteCommand> = {}): Command {
  const command = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations, ...session };
  return { kind: 'write', bytes: encodeWriteCommand(command) };
}

export function split(command: SplitCommand): Command {
  return {
    kind: 'admin',
    bytes: Buffer.from(AdminCommand.encode({ command: { $case: 'split', value: command } }).finish()),
  };
}

/** Applies entries to one machine the way the host does: read, evaluate, one batch, effects. */
export class MachineDriver {
  readonly engine: Engine;
  readonly host: TestShardHost;
  machine: ShardStateMachine;
  /** The clock of the leader that proposes, in milliseconds. */
  stampMs = 0;
  /** The cluster version that the leader puts on its entries. */
  clusterVersion = supportedVersions.max;
  #index: number = initialPosition.index;
  readonly #term: number = 6;

  constructor(engine: Engine, shard: Shard = testShard()) {
    this.engine = engine;
    this.host = new TestShardHost(engine);
    this.machine = new ShardStateMachine(this.host, {
      replicaId: 11,
      shard,
      phase: 'normal',
      applied: initialPosition,
      state: new ShardState(),
    });
  }

  /** Applies one entry in its own batch. */
  async entry(...commands: Command[]): Promise<WriteOutcome[]> {
    return (await this.batch([commands])).flat();
  }

  /** Several entries in one engine batch. */
  async batch(entries: readonly (readonly Command[])[]): Promise<WriteOutcome[][]> {
    const keys = entries.flatMap((commands) => this.machine.keysToRead(commands) ?? []);
    const values = await this.engine.getMany(keys);
    const overlay = new Map(keys.map((key, at) => [toMapKey(key), values[at] ?? null]));
    const batch = this.engine.newBatch();
    const pass = new ApplyPass(batch, keys.length === 0 ? null : overlay);
    pass.stamp = { ...plainStamp(this.stampMs), clusterVersion: this.clusterVersion };
    const results = entries.map((commands) => [...this.machine.apply(++this.#index, this.#term, commands, pass)]);
    this.machine.finishBatch(pass);
    await this.engine.write(batch);
    pass.runEffects();
    return results;
  }

  async confChange(change: ConfChange, confState: ConfState): Promise<WriteOutcome | 'refused'> {
    if (!this.machine.acceptConfChange(change)) return 'refused';
    const batch = this.engine.newBatch();
    const pass = new ApplyPass(batch, null);
    const result = this.machine.applyConfChange(++this.#index, this.#term, change, confState);
    this.machine.finishBatch(pass);
    await this.engine.write(batch);
    pass.runEffects();
    return result;
  }

  async get(key: string): Promise<string | null> {
    const [value] = await this.engine.getMany([this.machine.shardKeys.engineKey(Buffer.from(key))]);
    return value === null || value === undefined ? null : decodeRow(value).value.toString();
  }

  /** Loads the state machine from the engine, as a restarted store would. */
  async restarted(engine: Engine = this.engine): Promise<MachineDriver> {
    const record = must(await recordOf(engine, this.machine.shardId), 'a replica record');
    const driver = new MachineDriver(engine);
    driver.#index = record.appliedIndex;
    driver.machine = new ShardStateMachine(driver.host, {
      replicaId: record.replicaId,
      shard: must(record.shard, 'a descriptor'),
      phase: 'normal',
      applied: { index: record.appliedIndex, term: record.appliedTerm },
      state: await stateOf(engine, this.machine.shardId),
    });
    return driver;
  }
}

export async function recordOf(engine: Engine, shardId: number): Promise<ReplicaRecord | null> {
  const [row] = await engine.getMany([replicaKey(shardId)]);
  return row === null || row === undefined ? null : decodeReplicaRecord(row);
}

/** All locks in an engine. */
export async function locksOf(engine: Engine): Promise<LockTable> {
  const page = await engine.scan({
    ...locksRange(),
    limit: 10_000,
    maxBytes: 1 << 20,
    reverse: false,
  });
  return LockTable.load(page.rows);
}

export async function stateOf(engine: Engine, shardId: number): Promise<ShardState> {
  const { start, end } = sessionRange(shardId);
  const page = await engine.scan({ start, end, limit: 10_000, maxBytes: 1 << 20, reverse: false });
  const rows = page.rows.map(({ key, value }) => [readSessionId(key), SessionRecord.decode(value)] as const);
  return new ShardState(rows, await locksOf(engine));
}
