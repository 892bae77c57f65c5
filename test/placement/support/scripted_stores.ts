import { must } from '../../../src/base/assert.js';
import type { RaftTiming } from '../../../src/model/raft_timing.js';
import type { Runtime, TimerHandle } from '../../../src/base/runtime.js';
import type { Epoch, Replica, Shard } from '../../../src/gen/skerry/v1/meta.js';
import { ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import type {
  CancelMerge,
  ChangeReplicas,
  ForceReplica,
  HeldReplica,
  MergeShard,
  ShardReport,
  SplitShard,
  StoreCommand,
  StoreSessionResponse,
  VerifyShard,
} from '../../../src/gen/skerry/v1/placement.js';
import {
  PlacementService,
  ReplicaChecksum,
  StoreReport,
  StoreSessionRequest,
} from '../../../src/gen/skerry/v1/placement.js';
import type { RpcChannel, RpcStream } from '../../../src/net/rpc/channel.js';
import { initialClusterVersion, supportedVersions, type VersionRange } from '../../../src/model/cluster_version.js';

interface Led {
  shard: Shard;
  leaderStoreId: number;
  term: number;
}

/** The state that scripted stores share. */
export interface World {
  readonly clusterId: number;
  readonly runtime: Runtime;
  readonly shards: Map<number, Led>;
  readonly stores: Map<number, ScriptedStore>;
}

const beatMs = 250;

/**
 * A fake store that implements only the protocol with placement. It keeps a session and applies commands to a
 * shared table of shards. Tests can make it misbehave. The cluster tests use real stores.
 */
export class ScriptedStore {
  supportedVersions: VersionRange | undefined = supportedVersions;
  clusterVersion = initialClusterVersion;
  /** If false, the store ignores the cluster versions that placement announces. */
  recordsVersion = true;
  readonly storeId: number;
  readonly commands: StoreCommand[] = [];
  readonly responses: StoreSessionResponse[] = [];
  /** Commands of these kinds are received but not executed. */
  readonly ignored = new Set<string>();
  /** The checksum that every replica on this store reports. */
  checksum = 7;
  /** The replicas that its heartbeats report as corrupt. */
  quarantined: HeldReplica[] = [];
  /** The member list version that it reports. If undefined, it acts like a release that reports none. */
  membersVersion: number | undefined = undefined;
  raftTiming: RaftTiming | undefined = undefined;
  /** Fields that replace those of its heartbeats. */
  reportChanges: Partial<StoreReport> = {};
  ended = false;
  readonly #world: World;
  readonly #address: string;
  #stream: RpcStream<StoreSessionRequest> | null = null;
  #beat: TimerHandle | null = null;

  /** The store must already be registered with placement. */
  constructor(world: World, storeId: number, address: string) {
    this.#address = address;
    this.#world = world;
    this.storeId = storeId;
    world.stores.set(storeId, this);
  }

  connect(member: RpcChannel, held: StoreSessionRequest['held'] = []): void {
    this.disconnect();
    this.ended = false;
    this.#stream = member.duplex(PlacementService.storeSession, {
      frame: (frame) => this.#receive(frame),
      closed: () => void (this.ended = true),
    });
    this.send({ store: this.#storeReport(), held });
    const led = [...this.#world.shards.values()].filter((s) => s.leaderStoreId === this.storeId);
    this.send({ shards: led.map((s) => this.#reportOf(s.shard.shardId)) });
    this.#beat = this.#world.runtime.every(beatMs, () => this.send({ store: this.#storeReport() }));
  }

  /** The version of the newest member list that it has received. */
  get listSent(): number {
    return Math.max(0, ...this.responses.map(({ memberList }) => memberList?.version ?? 0));
  }

  disconnect(): void {
    this.#beat?.cancel();
    this.#beat = null;
    this.#stream?.cancel();
    this.#stream = null;
  }

  send(part: Partial<StoreSessionRequest>): void {
    const { storeId } = this;
    const world = this.#world;
    this.#stream?.write({ ...StoreSessionRequest.create(), clusterId: world.clusterId, storeId, ...part });
  }

  #storeReport(): StoreReport {
    const { quarantined, raftTiming, membersVersion, supportedVersions, clusterVersion } = this;
    const address = this.#address;
    const quarantinedCount = quarantined.length;
    const told = membersVersion === undefined ? {} : { membersVersion };
    const report = { address, capacityBytes: 1_000_000, incarnation: 1, reportIntervalMs: beatMs, raftTiming, ...told };
    const own = { ...report, quarantined, quarantinedCount, supportedVersions, clusterVersion };
    return StoreReport.create({ ...own, ...this.reportChanges });
  }

  #receive(frame: StoreSessionResponse): void {
    this.responses.push(frame);
    if (this.recordsVersion) this.clusterVersion = frame.clusterVersion ?? this.clusterVersion;
    for (const command of frame.commands) {
      this.commands.push(command);
      if (command.command !== undefined && !this.ignored.has(command.command.$case)) this.#execute(command);
    }
  }

  #execute({ command, commandId }: StoreCommand): void {
    switch (command?.$case) {
      case 'createShards':
        command.value.shards.forEach((shard, i) => {
          const first = shard.replicas.find((r) => r.replicaId === command.value.firstLeaders[i]);
          if (first?.storeId !== this.storeId || this.#world.shards.has(shard.shardId)) return;
          this.lead({ ...shard }, 6);
        });
        return;
      case 'transferLeader': {
        const at = this.#ledHere(command.value.shardId);
        const successor = at?.shard.replicas.find((r) => r.replicaId === command.value.toReplicaId);
        if (at === null || successor === undefined) return;
        this.#world.stores.get(successor.storeId)?.lead(at.shard, at.term + 1);
        this.send({ noLongerLed: [command.value.shardId] });
        return;
      }
      case 'changeReplicas':
        this.#change(command.value);
        return;
      case 'splitShard':
        this.#split(command.value);
        return;
      case 'verifyShard':
        this.#verify(command.value);
        return;
      case 'mergeShard':
        this.#merge(command.value);
        return;
      case 'cancelMerge':
        this.#cancelMerge(command.value);
        return;
      case 'surveyReplicas':
        this.#survey(command.value.surveyId);
        return;
      case 'forceReplica':
        this.#forceSoleVoter(command.value);
        return;
      case 'restartReplica':
        for (const part of command.value.parts) this.lead(part, command.value.term + 1);
        return;
      case 'dropKeyspace':
        this.send({ results: [{ commandId, error: undefined }] });
        return;
      case 'renewShard':
      case 'discardReplica':
      case 'destroyReplica':
      case 'repairTime':
      case 'dropRemnants':
      case 'keepFences':
      case 'replicaVerdicts':
      case undefined:
        return;
    }
  }

  /**
   * Returns the shard if this store leads it and the epoch matches, and otherwise null. As with real stores,
   * a command can arrive late: placement resends a command after a few seconds without a response, possibly
   * just as the first one is executed.
   */
  #ledHere(shardId: number, epoch?: Epoch): Led | null {
    const at = this.#world.shards.get(shardId);
    if (at?.leaderStoreId !== this.storeId) return null;
    const { confVer, version } = must(at.shard.epoch, 'an epoch');
    return epoch === undefined || (confVer === epoch.confVer && version === epoch.version) ? at : null;
  }

  /** Every connected store reports the checksum of its replica. */
  #verify({ shardId, checkId }: VerifyShard): void {
    for (const { replicaId, storeId } of this.#world.shards.get(shardId)?.shard.replicas ?? []) {
      const store = must(this.#world.stores.get(storeId), 'the store');
      const { checksum } = store;
      store.send({ checksums: [{ ...ReplicaChecksum.create(), checkId, shardId, replicaId, index: 9, checksum }] });
    }
  }

  /** Makes this store the leader of a shard, and reports that. */
  lead(shard: Shard, term: number): void {
    this.#world.shards.set(shard.shardId, { shard, leaderStoreId: this.storeId, term });
    this.send({ shards: [this.#reportOf(shard.shardId)] });
  }

  #change({ shardId, epoch, changes, joint }: ChangeReplicas): void {
    const at = this.#ledHere(shardId);
    if (at === null || at.shard.epoch?.confVer !== epoch?.confVer) return;
    let replicas: Replica[] = at.shard.replicas.map((r) => ({ ...r }));
    for (const { role, replicaId, storeId } of changes) {
      const present = replicas.find((r) => r.replicaId === replicaId);
      if (role === ReplicaRole.UNSPECIFIED && joint && present !== undefined) present.role = ReplicaRole.OUTGOING_VOTER;
      else if (role === ReplicaRole.UNSPECIFIED) replicas = replicas.filter((r) => r !== present);
      else if (present === undefined) replicas.push({ replicaId, storeId, role });
      else present.role = joint ? ReplicaRole.INCOMING_VOTER : role;
    }
    if (changes.length === 0) {
      replicas = replicas.filter((r) => r.role !== ReplicaRole.OUTGOING_VOTER);
      for (const replica of replicas) {
        if (replica.role === ReplicaRole.INCOMING_VOTER) replica.role = ReplicaRole.VOTER;
      }
    }
    const { confVer, version } = must(at.shard.epoch, 'an epoch');
    this.lead({ ...at.shard, replicas, epoch: { confVer: confVer + 1, version } }, at.term);
  }

  #split({ shardId, epoch: asked, splitKey, into }: SplitShard): void {
    const at = this.#ledHere(shardId, asked);
    if (at === null) return;
    const { confVer, version } = must(at.shard.epoch, 'an epoch');
    const epoch = { confVer, version: version + 1 };
    const ids = into?.replicaIds ?? [];
    const replicas = at.shard.replicas.map((r, i) => ({ ...r, replicaId: ids[i] ?? 0 }));
    this.lead({ ...at.shard, shardId: into?.shardId ?? 0, startKey: splitKey, epoch, replicas }, 6);
    this.lead({ ...at.shard, endKey: splitKey, epoch }, at.term);
  }

  /** Reports every replica on this store as up to date. */
  #survey(surveyId: number): void {
    const replicas = [...this.#world.shards.values()].flatMap(({ shard, term }) => {
      const own = shard.replicas.find((r) => r.storeId === this.storeId);
      const at = { term, lastTerm: term, lastIndex: 9, commitIndex: 9, appliedIndex: 9 };
      return own === undefined ? [] : [{ replicaId: own.replicaId, shard, unusable: false, ...at }];
    });
    this.send({ surveys: [{ surveyId, replicas, last: true }] });
  }

  #forceSoleVoter({ shardId, replicaId, epoch, term }: ForceReplica): void {
    const { shard } = must(this.#world.shards.get(shardId), 'the shard');
    this.lead({ ...shard, epoch, replicas: [{ replicaId, storeId: this.storeId, role: ReplicaRole.VOTER }] }, term + 1);
  }

  /** Merges instantly, unlike real stores. */
  #merge({ shardId, epoch, targetShardId }: MergeShard): void {
    const { shards } = this.#world;
    const source = this.#ledHere(shardId, epoch);
    const at = this.#ledHere(targetShardId);
    if (source === null || at === null) return;
    const { confVer, version: own } = must(at.shard.epoch, 'an epoch');
    const version = Math.max(own, source.shard.epoch?.version ?? 0) + 1;
    const below = Buffer.compare(source.shard.startKey, at.shard.startKey) < 0;
    const [startKey, endKey] = below
      ? [source.shard.startKey, at.shard.endKey]
      : [at.shard.startKey, source.shard.endKey];
    shards.delete(shardId);
    this.send({ noLongerLed: [shardId] });
    const merge = { into: undefined, merged: [{ shardId, version }] };
    this.lead({ ...at.shard, startKey, endKey, epoch: { confVer, version }, merge }, at.term);
  }

  /** Merges are instant here, so none is in progress. This only advances the version. */
  #cancelMerge({ shardId, epoch }: CancelMerge): void {
    const at = this.#world.shards.get(shardId);
    if (at?.leaderStoreId !== this.storeId || at.shard.epoch?.version !== epoch?.version) return;
    const { confVer, version } = must(at.shard.epoch, 'an epoch');
    this.lead({ ...at.shard, epoch: { confVer, version: version + 1 } }, at.term);
  }

  #reportOf(shardId: number): ShardReport {
    const { shard, term } = must(this.#world.shards.get(shardId), 'the shard');
    const own = must(
      shard.replicas.find((r) => r.storeId === this.storeId),
      'a replica of its own',
    );
    const progress = shard.replicas.map((r) => ({
      replicaId: r.replicaId,
      down: false,
      pending: false,
      matchIndex: 9,
    }));
    return {
      shard,
      leaderReplicaId: own.replicaId,
      term,
      progress,
      approximateBytes: 100,
      approximateKeys: 10,
      sizeKnown: true,
      readsPerS: 0,
      writesPerS: 0,
    };
  }
}
