import { EventEmitter } from 'node:events';
import { Metadata } from '@grpc/grpc-js';
import { must } from '../../../src/base/assert.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import {
  type PlacementServer,
  StoreReport,
  StoreSessionRequest,
  type StoreSessionResponse,
} from '../../../src/gen/skerry/v1/placement.js';
import type { PlacementMember } from '../../../placement/group/placement_member.js';
import type { LeaderWork } from '../../../placement/leader/leader_work.js';
import { placementService } from '../../../placement/services/placement_service.js';
import type { ShardRecord } from '../../../placement/state/state_records.js';
import { ScriptedCluster } from './scripted_cluster.js';

/** The server's end of a store's stream. Frames reach its handler directly, without being encoded. */
export class DirectSession extends EventEmitter {
  readonly responses: StoreSessionResponse[] = [];
  readonly metadata = new Metadata();
  readonly #ids: { readonly clusterId: number; readonly storeId: number };
  isPaused = false;

  constructor(clusterId: number, storeId: number) {
    super();
    this.#ids = { clusterId, storeId };
  }

  send(part: Partial<StoreSessionRequest>): void {
    this.emit('data', { ...StoreSessionRequest.create(), ...this.#ids, ...part });
  }

  heartbeat(part: Partial<StoreReport> = {}, frame: Partial<StoreSessionRequest> = {}): void {
    const report = { capacityBytes: 2 ** 44, reportIntervalMs: 60_000, supportedVersions, ...part };
    this.send({ store: StoreReport.fromPartial(report), ...frame });
  }

  write(response: StoreSessionResponse): boolean {
    return this.responses.push(response) > 0;
  }

  end(): void {
    this.emit('close');
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
  }

  getAuthContext(): object {
    return {};
  }
}

/** A real placement member on a virtual clock, whose stores and shards are put into its memory directly. */
export class SeededCluster {
  readonly scripted: ScriptedCluster;
  readonly storeIds: readonly number[];
  readonly #service: PlacementServer;

  private constructor(scripted: ScriptedCluster, stores: number) {
    this.scripted = scripted;
    this.storeIds = Array.from({ length: stores }, (_, at) => at + 1);
    this.#service = placementService(this.member);
    const { state } = this.member;
    for (const storeId of this.storeIds) {
      const labels = ['zone', 'machine'].map((key) => ({ key, value: `${storeId % 5}` }));
      const names = { address: `store-${storeId}:1`, directoryId: `${storeId}`, version: '', engine: '' };
      state.stores.put({ storeId, labels, state: 'up', ...names });
    }
    state.restoreMeta({ ...state.metaRecord, nextStoreId: stores + 1 });
  }

  static async start(stores: number): Promise<SeededCluster> {
    const times = { storeDisconnectMs: 10_000, storeDownMs: 3_600_000 };
    const settings = { times, patrolIntervalMs: 250, scheduleIntervalMs: 500 };
    return new SeededCluster(await ScriptedCluster.start(0, settings), stores);
  }

  get member(): PlacementMember {
    return this.scripted.group.memberOf(this.scripted.group.leader);
  }

  get work(): LeaderWork {
    return must(this.member.leading, 'the work of the leader');
  }

  /** Adds a hash keyspace whose shards are dealt out to the stores in turn. */
  addKeyspace(name: string, shards: number, requestsPerSecond = 0): ShardRecord[] {
    const { state } = this.member;
    const { nextId, nextKeyspaceId: keyspaceId } = state.metaRecord;
    const partitioning = Partitioning.HASH;
    const limits = requestsPerSecond === 0 ? undefined : { storageBytes: 0, requestsPerSecond };
    const shape = { partitioning, replicaCount: 3, initialShards: shards, limits };
    state.keyspaces.put({ keyspaceId, name, phase: 'ready', ...shape });
    state.restoreMeta({ ...state.metaRecord, nextId: nextId + 4 * shards, nextKeyspaceId: keyspaceId + 1 });
    const bound = (at: number): Buffer => Buffer.from(at % shards === 0 ? [] : [at >> 8, at & 255]);
    return Array.from({ length: shards }, (_, at) => {
      const shardId = nextId + 4 * at;
      const replicas = [0, 1, 2].map((n) => {
        return { replicaId: shardId + 1 + n, storeId: 1 + ((at + n) % this.storeIds.length), role: ReplicaRole.VOTER };
      });
      const range = { keyspaceId, partitioning, startKey: bound(at), endKey: bound(at + 1) };
      const shard = { shardId, ...range, epoch: { confVer: 1, version: 1 }, replicas, merge: undefined };
      state.shards.put(shard);
      return shard;
    });
  }

  /** Opens the session of a store with its first heartbeat. */
  connect(storeId: number, frame: Partial<StoreSessionRequest> = {}): DirectSession {
    const session = new DirectSession(this.scripted.clusterId, storeId);
    this.#service.storeSession(session as unknown as Parameters<PlacementServer['storeSession']>[0]);
    session.heartbeat({}, frame);
    return session;
  }
}

/** The frames in which a store reports the shards whose first replica it has. */
export function reportFrames(shards: readonly ShardRecord[], storeId: number): Partial<StoreSessionRequest>[] {
  const size = { approximateBytes: 2 ** 27, approximateKeys: 1_000, sizeKnown: true, readsPerS: 0, writesPerS: 0 };
  const reports = shards
    .filter(({ replicas }) => replicas[0]?.storeId === storeId)
    .map((shard) => {
      const progress = shard.replicas.map(({ replicaId }) => ({
        replicaId,
        down: false,
        pending: false,
        matchIndex: 9,
      }));
      return { shard, leaderReplicaId: shard.shardId + 1, term: 6, progress, ...size };
    });
  return Array.from({ length: Math.ceil(reports.length / 256) }, (_, at) => ({
    shards: reports.slice(256 * at, 256 * (at + 1)),
  }));
}
