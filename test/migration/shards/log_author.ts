import { must } from '../../../src/base/assert.js';
import { AdminCommand, type DeepPartial, SessionRecord, TransactionStep } from '../../../src/gen/skerry/v1/kv.js';
import { ReplicaRole, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { inRange, noKey, partitioningRange } from '../../../src/model/encoded_key.js';
import { type Command, encodeEntryPayload, type EntryStamp } from '../../../src/net/wire/entry_codec.js';
import { encodeWriteCommand, type WriteCommand } from '../../../src/net/wire/kv_codec.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import type { LogEvent } from './recorded_log.js';
import { type Build, ReplayedStore } from './replayed_store.js';

export type Write = Partial<WriteCommand>;

export function encodeStep(step: NonNullable<DeepPartial<TransactionStep>['step']>): Buffer {
  return Buffer.from(TransactionStep.encode(TransactionStep.fromPartial({ step })).finish());
}

/** Writes a log as the leaders of a store's shards would. It applies each entry, because later ones depend on it. */
export class LogAuthor {
  readonly events: LogEvent[] = [];
  /** The stamp of the next entries. */
  stamp: EntryStamp = { timeMs: 1_700_000_000_000, clusterVersion: 1, shardTimeMs: 0, timeEpoch: 0 };
  readonly #store: ReplayedStore;
  #lastShardId = 0;

  constructor(build: Build) {
    this.#store = new ReplayedStore(build);
  }

  setVersion(clusterVersion: number): void {
    this.stamp = { ...this.stamp, clusterVersion };
  }

  checkpoint(): void {
    this.events.push({ kind: 'checkpoint', shardId: 1, data: noKey });
  }

  /** Returns the id of a new keyspace, which has one shard. */
  async addKeyspace({ hasLearner = false, history }: { hasLearner?: boolean; history?: SessionRecord } = {}) {
    const shardId = ++this.#lastShardId;
    const roles = [ReplicaRole.VOTER, hasLearner ? ReplicaRole.LEARNER : ReplicaRole.VOTER];
    const shard = Shard.fromPartial({
      shardId,
      keyspaceId: shardId,
      partitioning: partitioningRange,
      epoch: { confVer: 1, version: 1 },
      replicas: roles.map((role, at) => ({ replicaId: shardId * 10 + at, storeId: at + 1, role })),
    });
    this.events.push({ kind: 'shard', shardId, data: Buffer.from(Shard.encode(shard).finish()) });
    if (history !== undefined)
      this.events.push({ kind: 'history', shardId, data: Buffer.from(SessionRecord.encode(history).finish()) });
    await this.#store.addShard(shard, history);
    return shard.keyspaceId;
  }

  findOwner(keyspaceId: number, key: string): ShardStateMachine {
    const owns = ({ shard }: ShardStateMachine): boolean =>
      shard.keyspaceId === keyspaceId && inRange(Buffer.from(key), shard.startKey, shard.endKey);
    return must(this.#store.machines.values().find(owns), 'the shard of a key');
  }

  /** Appends one entry with these writes, and returns the outcome of the last. */
  write(machine: ShardStateMachine, ...writes: readonly Write[]): Promise<WriteOutcome> {
    const blank = { sessionId: 0, sequence: 0, ackedBelow: 0, retry: false, partOf: [], mutations: [] };
    return this.#append(
      machine,
      writes.map((write) => ({ kind: 'write', bytes: encodeWriteCommand({ ...blank, ...write }) })),
    );
  }

  admin(machine: ShardStateMachine, command: NonNullable<DeepPartial<AdminCommand>['command']>): Promise<WriteOutcome> {
    const bytes = Buffer.from(AdminCommand.encode(AdminCommand.fromPartial({ command })).finish());
    return this.#append(machine, [{ kind: 'admin', bytes }]);
  }

  async split(keyspaceId: number, key: string): Promise<void> {
    const machine = this.findOwner(keyspaceId, key);
    const shardId = ++this.#lastShardId;
    const replicas = machine.shard.replicas.map(({ storeId }, at) => ({ storeId, replicaId: shardId * 10 + at }));
    const value = { epoch: machine.shard.epoch, splitKey: Buffer.from(key), newShard: { shardId, replicas } };
    await this.admin(machine, { $case: 'split', value });
  }

  async prepareMerge(source: ShardStateMachine, { shard: target }: ShardStateMachine): Promise<void> {
    await this.admin(source, { $case: 'prepareMerge', value: { epoch: source.shard.epoch, target } });
  }

  /** Ends the merge of a source, if it has one. It rolls back unless the target commits. */
  async endMerge(source: ShardStateMachine, decision: 'commit' | 'forbid'): Promise<void> {
    const into = source.shard.merge?.into;
    if (into === undefined) return;
    const target = this.#store.machines.get(into.shardId);
    if (target !== undefined && decision === 'forbid')
      await this.admin(target, { $case: 'forbidMerge', value: { epoch: into.epoch } });
    if (target !== undefined) await this.admin(target, { $case: 'commitMerge', value: { source: source.shard } });
    if (this.#store.machines.has(source.shardId))
      await this.admin(source, { $case: 'rollbackMerge', value: { epoch: source.shard.epoch } });
  }

  /** Merges the shards of two keys. */
  async merge(keyspaceId: number, sourceKey: string, targetKey: string): Promise<void> {
    const source = this.findOwner(keyspaceId, sourceKey);
    await this.prepareMerge(source, this.findOwner(keyspaceId, targetKey));
    await this.endMerge(source, 'commit');
  }

  async #append({ shardId }: ShardStateMachine, commands: readonly Command[]): Promise<WriteOutcome> {
    const data = encodeEntryPayload(commands, this.stamp);
    this.events.push({ kind: 'entry', shardId, data });
    return must((await this.#store.apply(shardId, [data])).at(-1), 'an outcome');
  }
}
