import { toHexSpan } from '../../../placement/state/hex_spans.js';
import type { OperatorRecord } from '../../../placement/state/operator_records.js';
import { setRecord } from '../../../placement/state/cluster_records.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { restoreMarkerPrefix } from '../../../src/model/backup_report.js';
import type { LogAuthor } from './log_author.js';

const storeIds = [1, 2, 3, 4, 5, 6];
const restoredNames = ['a', 'b', 'c', 'd'];
const userNames = ['ann', 'bob', 'eve', 'joe', 'kim', 'sam'];
const open = Buffer.alloc(0);

/** Random commands. It sends those of later versions too, because a leader can propose one just before a raise. */
export class MixedLoad {
  readonly #log: LogAuthor;
  readonly #prng: Prng;
  /** The shards of the first keyspace as its stores have them, in key order. */
  readonly #shards: ShardRecord[];
  /** Descriptors that have yet to reach placement. */
  readonly #reports: ShardRecord[] = [];

  constructor(log: LogAuthor, seed: number) {
    this.#log = log;
    this.#prng = new Prng(seed);
    for (const id of storeIds) {
      const names = { address: `store-${id}:1`, directoryId: `directory-${id}`, version: '', engine: 'memory' };
      log.add({ kind: 'registerStore', storeId: 0, labels: [], ...names });
    }
    this.#shards = [...log.state.shards.in(this.#createKeyspace('default', false))];
  }

  run(rounds: number): void {
    for (let round = 0; round < rounds; round++) {
      this.#log.wallMs += this.#below(2_000);
      for (let changes = 0; changes < 2; changes++) this.#splitOrMerge();
      this.#report();
      this.#startOperator();
      this.#recordOperator();
      this.#restore();
      this.#allocate();
      this.#request();
      this.#drain();
      this.#recover();
    }
    this.#log.checkpoint();
  }

  removeStore(): void {
    this.#log.add({ kind: 'removeStore', storeId: 6 });
    this.#log.add({ kind: 'buryStores', storeIds: [5] });
  }

  #splitOrMerge(): void {
    const at = this.#below(this.#shards.length);
    const [left, right] = [must(this.#shards[at], 'a shard'), this.#shards[at + 1]];
    const [start, end] = [left.startKey[0] ?? 0, left.endKey[0] ?? 256];
    const epoch = { confVer: 1, version: Math.max(left.epoch.version, right?.epoch.version ?? 0) + 1 };
    if (right !== undefined && this.#below(10) < this.#shards.length - 2) {
      const [target, source] = this.#below(2) === 0 ? [left, right] : [right, left];
      // The list has forgotten all earlier merges.
      const merge = { into: undefined, merged: [{ shardId: source.shardId, version: source.epoch.version }] };
      this.#replace(at, 2, [{ ...target, startKey: left.startKey, endKey: right.endKey, epoch, merge }]);
    } else if (end - start > 1) {
      const key = Buffer.of((start + end) >> 1);
      const shardId = this.#log.add({ kind: 'allocateIds', count: 4 });
      const replicas = left.replicas.map((replica, i) => ({ ...replica, replicaId: shardId + 1 + i }));
      const half = { ...left, shardId, replicas, startKey: key, epoch, merge: undefined };
      this.#replace(at, 1, [{ ...left, endKey: key, epoch }, half]);
    }
  }

  #replace(at: number, count: number, shards: ShardRecord[]): void {
    this.#shards.splice(at, count, ...shards);
    this.#reports.push(...shards.filter(() => this.#below(4) > 0));
  }

  #report(): void {
    const delayed = [0, 1].flatMap(() => this.#reports.splice(this.#below(this.#reports.length + 1), 1));
    this.#log.add({ kind: 'updateShards', shards: [...delayed, this.#pick(this.#shards)] });
  }

  #startOperator(): void {
    const shard = this.#pickRecord();
    const operator: OperatorRecord = {
      format: 1,
      operatorId: this.#log.add({ kind: 'allocateIds', count: 1 }),
      shardId: shard.shardId,
      kind: 'split',
      source: 'admin',
      planReason: '',
      steps: [{ kind: 'split', splitKey: this.#pick(['', '6b6579']) }],
      currentStep: 0,
      state: 'running',
      reason: '',
      createdAtWallMs: this.#log.wallMs,
      endedAtWallMs: 0,
    };
    const voters = this.#pick([0, 2, 3, 5]);
    const span = { keyspaceId: shard.keyspaceId, ...toHexSpan(shard) };
    if (this.#log.state.clusterVersion.active >= 10 && this.#below(3) > 0) {
      const override = { ...span, voters, addLearnerOn: this.#pick(storeIds) };
      this.#log.add({ kind: 'startOperator', operator, target: null, override });
      if (this.#below(5) === 0) this.#log.add({ kind: 'removeOverrides', ...span });
    } else {
      const target = { voters, learnerStoreIds: this.#pick([[], [4], [6, 4, 4], [5]]) };
      this.#log.add({ kind: 'startOperator', operator, target: this.#below(5) === 0 ? null : target });
    }
  }

  #recordOperator(): void {
    const record = { ...this.#pick(this.#log.state.operators.running()) };
    // A leader does not send what the state has added.
    delete record.targetBefore;
    delete record.overridesBefore;
    const state = this.#pick(['running', 'success', 'timeout']);
    const endedAtWallMs = state === 'running' ? 0 : this.#log.wallMs;
    this.#log.add({ kind: 'recordOperators', operators: [{ ...record, state, endedAtWallMs }] });
  }

  #restore(): void {
    const name = this.#pick(restoredNames);
    const key = restoreMarkerPrefix + name;
    const existing = this.#log.state.keyspaces.named(name)?.keyspaceId;
    const choice = this.#below(10);
    if (choice < 5) {
      const keyspaceId = this.#pick([0, 0, existing ?? 99]);
      const flags = this.#pick([{}, { flagsCreation: true }]);
      const marker = { keyspaceId, isComplete: choice === 0, owner: this.#pick([-1, 8]), ...flags };
      this.#log.add({ kind: 'setMetadata', key, value: Buffer.from(JSON.stringify(marker)), ifVersion: undefined });
    } else if (choice === 5) this.#log.add({ kind: 'deleteMetadata', key, ifVersion: undefined });
    else if (existing === undefined) this.#createKeyspace(name, choice < 8);
    else if (choice < 8) this.#log.add({ kind: 'dropKeyspace', keyspaceId: existing });
    else this.#log.add({ kind: 'shrinkKeyspace', keyspaceId: existing, count: 1 });
  }

  #createKeyspace(name: string, isRestore: boolean): number {
    const layout = { partitioning: Partitioning.RANGE, replicaCount: 3, initialShards: 2 };
    const keyspaceId = this.#log.add({ kind: 'createKeyspace', name, ...layout, ...(isRestore && { isRestore }) });
    const shards = [
      { startKey: open, endKey: Buffer.of(128), storeIds: [1, 2, 3] },
      { startKey: Buffer.of(128), endKey: open, storeIds: [2, 3, 4] },
    ];
    this.#log.add({ kind: 'addShards', keyspaceId, shards });
    this.#log.add({ kind: 'markKeyspaceReady', keyspaceId });
    return keyspaceId;
  }

  #allocate(): void {
    const { wallMs, state } = this.#log;
    const choice = this.#below(12);
    if (choice < 7) this.#log.add({ kind: 'allocateUserSession', user: this.#pick(userNames), wallMs });
    else if (choice < 10) this.#log.putUser(this.#pick(userNames));
    else if (state.clusterVersion.active < 9) this.#log.add({ kind: 'allocateIds', count: 1 });
    else if (choice === 10) this.#log.add({ kind: 'allocateSession', sessionKind: 'plain', atLeast: this.#below(999) });
    else this.#log.add({ kind: 'skipIds', restoredAtMs: wallMs - this.#below(9_000) });
  }

  #request(): void {
    const { wallMs, state } = this.#log;
    if (state.clusterVersion.active < 12) return;
    const { keyspaceId } = this.#pickRecord();
    const fields = state.clusterVersion.active < 13 ? {} : { atMs: wallMs, keyspaceIds: [keyspaceId] };
    const claim = this.#log.claim(`${this.#below(40)} ${this.#pick(userNames)}`, fields);
    this.#log.add({ kind: 'setKeyspaceLimits', keyspaceId, storageBytes: this.#below(3), requestsPerSecond: 0, claim });
    if (state.clusterVersion.active >= 13 && this.#below(8) === 0)
      this.#log.add({ kind: 'expireRequests', throughSequence: state.requests.lastSequence - this.#below(5), wallMs });
  }

  #drain(): void {
    const storeId = this.#pick([3, 4]);
    const state = this.#pick(['up', 'draining', 'draining'] as const);
    const isForced = state === 'draining' && this.#below(2) === 0;
    const hasFlag = this.#log.state.clusterVersion.active >= 13;
    if (!hasFlag) this.#log.add(setRecord('forced-drains', isForced ? [storeId] : []));
    this.#log.add({ kind: 'setStoreState', storeId, state, ...(isForced && hasFlag && { isDrainForced: true }) });
  }

  /** Starts the recovery of a whole shard. Most remain pending. */
  #recover(): void {
    if (this.#below(4) > 0) return;
    const shard = this.#pickRecord();
    const { replicaId, storeId } = this.#pick(shard.replicas);
    const epoch = { ...shard.epoch, confVer: shard.epoch.confVer + 100 };
    this.#log.add({ kind: 'recoverShards', shards: [{ shardId: shard.shardId, replicaId, storeId, epoch, term: 99 }] });
    if (this.#below(3) === 0) this.#reports.push({ ...shard, epoch });
  }

  #pickRecord(): ShardRecord {
    return this.#pick([...this.#log.state.shards.all()]);
  }

  #pick<T>(choices: readonly T[]): T {
    return must(choices[this.#below(choices.length)], 'a choice');
  }

  #below(bound: number): number {
    return this.#prng.nextU32() % bound;
  }
}
