import { adminRole, Authenticator, firstAdmin } from '../../src/access/authenticator.js';
import type { SeenCertificates } from '../../src/access/seen_certificates.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { AssertionError, must } from '../../src/base/assert.js';
import { markReached } from '../../src/base/coverage_marks.js';
import type { Disk } from '../../src/base/disk.js';
import type { Logger } from '../../src/base/logger.js';
import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import type { Engine } from '../../src/storage/engine.js';
import type { MemberAddress, MemberList } from '../../src/gen/skerry/v1/members.js';
import type { Group, GroupStatus } from '../../src/consensus/host/host.js';
import { MultiRaft } from '../../src/consensus/host/multiraft.js';
import type { MultiRaftOptionsInput } from '../../src/consensus/host/options.js';
import type { AncestryTracker } from '../../src/consensus/log/ancestry/ancestry_tracker.js';
import type { RaftLog } from '../../src/consensus/log/raft_log.js';
import type { ConfState } from '../../src/raft/message.js';
import type { Dial } from '../../src/net/rpc/channel.js';
import type { StreamTransport } from '../../src/net/transport/stream_transport.js';
import type { Audit } from '../audit_log.js';
import { PeerAddresses } from '../members/peer_addresses.js';
import { describeContradiction, type MemberDirectories } from './member_directories.js';
import { LeaderSubscription } from '../view/leader_subscription.js';
import { DroppedShards } from '../view/dropped_shards.js';
import { ForeignStores } from '../view/foreign_stores.js';
import { LeaderTable } from '../view/leader_table.js';
import { FenceReview } from '../leader/fence_review.js';
import { removeKeyspace } from '../leader/keyspace_drops.js';
import { LeaderWork, type LeaderWorkSettings } from '../leader/leader_work.js';
import { RequestExpiry } from '../leader/request_expiry.js';
import { proposeSkip, VersionUpgrade } from '../leader/version_upgrade.js';
import { leaderInitRetryMs } from '../limits.js';
import type { MemberChange } from '../members/member_changes.js';
import { GenerationCheck } from '../members/generation_check.js';
import { MemberNotices } from '../members/member_notices.js';
import type { MemberConnections } from '../members/member_connections.js';
import { Membership } from '../members/placement_membership.js';
import { PacedWork } from '../paced_work.js';
import { PlacementStateMachine } from './placement_state_machine.js';
import { CatalogSpace } from './catalog_space.js';
import { Proposer } from './proposer.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { RemovalWatch } from '../members/removal_watch.js';
import { RouteFeed } from '../leader/route_feed.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { CommandOutcome } from '../state/commands.js';
import { planSkipAfterRestore } from '../leader/restored_ids.js';
import { slowMarksKey } from '../state/slow_marks.js';
import type { StateChanges } from '../state/state_changes.js';
import { Waiters } from './waiters.js';
import { TypedFailure } from '../typed_failure.js';
import type { StateMigration } from '../state/apply_rules.js';
import { hasAdministrator } from '../state/tables/access_table.js';

/** The only group of a placement host. */
export const placementGroupId = 1;
/** The position at which the log of every initial member begins. */
export const bootstrapPosition = { index: 5, term: 5 };
const clusterIdBits = 52;
export const emptyConfState: ConfState = Object.freeze({
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
});

/** What a member needs for the data of older cluster versions. The entry files pass src/migration/placement. */
export interface PlacementMigration extends StateMigration {
  readonly startLeaderTask: (member: PlacementMember, work: LeaderWork) => MigrationTask;
  readonly startUpgradeGate: (member: PlacementMember, work: LeaderWork) => UpgradeGate;
}

/** Finds the applications that an upgrade would lock out, while this member leads. */
export interface UpgradeGate {
  /** The reasons not to raise the cluster version, one sentence each. */
  listBlockers(): readonly string[];
  listWarnings(): readonly HealthWarning[];
  close(): void;
}

/** Finishes pending work while this member leads. */
interface MigrationTask {
  shardChanged(shardId: number): void;
  close(): void;
}

export interface PlacementMemberOptions {
  readonly migration: PlacementMigration;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly memberId: number;
  /** The initial members, or the list received when joining. Records in the state take precedence. */
  readonly members: readonly MemberAddress[];
  /** The addresses of members in the configuration. */
  readonly seeds: readonly string[];
  /** The cluster id that the members use among themselves. */
  readonly transportId: number;
  /** The data directory ids of the members. */
  readonly directories: MemberDirectories;
  /** Set if this member joined a running cluster, and null for an initial member. */
  readonly joined: { readonly clusterId: number } | null;
  readonly settings: LeaderWorkSettings;
  readonly connections: MemberConnections;
  readonly dialStore: Dial;
  readonly log: RaftLog;
  readonly ancestry: AncestryTracker;
  readonly engine: Engine;
  readonly transport: StreamTransport;
  readonly disk: Disk;
  readonly stagingDirectory: string;
  readonly raft?: MultiRaftOptionsInput;
  /** Receives administrative calls. If it is absent, there is no audit log. */
  readonly audit?: Audit;
  /** Present if the member has TLS. Otherwise, server-only calls are open to any caller. */
  readonly seenCertificates?: SeenCertificates | undefined;
  /** True if other machines can connect although TLS is off. */
  readonly insecure?: boolean;
  /** Returns the expiry of this server's certificate (Unix time in ms) if its renewal is overdue, or 0. */
  readonly certificateExpiresAtMs?: () => number;
  /** Whether the process can serve more than the least number of watchers. The default is false. */
  readonly hasSpareCapacity?: () => boolean;
  /** Called when the disk or engine fails or an invariant is violated. The process must exit. */
  readonly fatal: (error: Error) => void;
  /** Called when this member has been permanently removed from the group. The process must exit. */
  readonly removed: () => void;
}

/** One member of the placement group, without its gRPC server. It runs LeaderWork while it is the leader. */
export class PlacementMember {
  readonly leaders = new LeaderTable();
  readonly droppedShards = new DroppedShards();
  readonly foreignStores = new ForeignStores();
  readonly feed: RouteFeed;
  readonly waiters: Waiters;
  /** Runs the requests whose work grows with the cluster. */
  readonly paced: PacedWork;
  readonly proposer: Proposer;
  readonly catalogSpace: CatalogSpace = new CatalogSpace(() => this.state);
  readonly generationCheck: GenerationCheck;
  readonly options: PlacementMemberOptions;
  /** The address on which this member actually listens, if the configuration did not fix the port. */
  ownAddress = '';
  readonly #authenticator: Authenticator;
  /** The Raft host of the group. It is public so that invariant checks can inspect it. */
  readonly multi: MultiRaft<CommandOutcome>;
  readonly #group: Group<CommandOutcome>;
  readonly #machine: PlacementStateMachine;
  readonly #leaderSubscription: LeaderSubscription;
  #work: LeaderWork | null = null;
  #membership: Membership | null = null;
  #upgradeGate: UpgradeGate | null = null;
  #upgrade: VersionUpgrade | null = null;
  #migrationTask: MigrationTask | null = null;
  #fenceReview: FenceReview | null = null;
  #requestExpiry: RequestExpiry | null = null;
  /** Runs even before start(), because members can be removed while this one still waits to participate. */
  readonly #removalWatch: RemovalWatch;
  #notices: MemberNotices | null = null;
  readonly #peerAddresses: PeerAddresses;
  #retry: TimerHandle | null = null;
  #closed = false;
  #isSuperseded = false;
  #hasSkippedIds = false;
  /** Members that are not recorded yet. On a joining member, this is all members until its first snapshot. */
  #firstMembers: readonly MemberAddress[];
  #firstMembersVersion = 0;
  /** A member list received from another member that is newer than the state's, or null. */
  #newerList: MemberList | null = null;

  private constructor(
    options: PlacementMemberOptions,
    host: MultiRaft<CommandOutcome>,
    group: Group<CommandOutcome>,
    machine: PlacementStateMachine,
  ) {
    const { runtime, memberId } = options;
    this.options = options;
    this.#authenticator = new Authenticator({ hasTls: options.seenCertificates !== undefined });
    this.#firstMembers = options.members;
    this.multi = host;
    this.#group = group;
    this.#machine = machine;
    this.#peerAddresses = new PeerAddresses(options);
    const paced = (this.paced = new PacedWork(runtime));
    this.feed = new RouteFeed({
      runtime,
      paced,
      state: () => machine.state,
      leaders: this.leaders,
      memberList: () => this.memberList(),
      hasSpareCapacity: options.hasSpareCapacity,
    });
    this.waiters = new Waiters(runtime);
    this.proposer = new Proposer(group, () => this.leaderAddress(), this.catalogSpace);
    this.generationCheck = new GenerationCheck({
      ...options,
      paced,
      state: () => machine.state,
      view: () => this.#work?.view ?? null,
      superseded: () => this.#supersede(),
    });
    this.#leaderSubscription = new LeaderSubscription({
      ...options,
      paced,
      leaders: this.leaders,
      state: () => machine.state,
      routeChanged: (shardId) => this.#routeChanged(shardId),
    });
    this.#removalWatch = new RemovalWatch({
      ...options,
      ownId: memberId,
      clusterId: () => this.clusterId,
      members: () => this.#others(),
      mayBeRemoved: () => this.leaderId() === 0 || !this.#isInGroup(),
      learned: (list) => this.learnMembers(list),
      otherGroup: ({ generation = 0, nextMemberId }) => {
        // A member without a state does not know its generation, but only a later one has allocated its id.
        const isLater = machine.applied === null ? nextMemberId > memberId : generation > this.state.generation;
        if (isLater) this.#supersede();
      },
    });
    machine.onChange = (changes) => this.#stateChanged(changes);
    machine.onRows = (written) => this.#work?.sessions.rowsWritten(written);
    machine.onLeader = () => runtime.nextTurn(() => this.#roleChanged());
  }

  /** Loads the state and creates the Raft peer, which sends nothing before start(). */
  static async open(options: PlacementMemberOptions): Promise<PlacementMember> {
    const { memberId, members, engine, log, transport, runtime, logger, disk, stagingDirectory } = options;
    // A kill can leave an unsynced snapshot, for which the log would discard its entries (INV-27).
    await engine.sync();
    const machine = await PlacementStateMachine.load(engine, options.migration);
    const voters = members.map((m) => m.memberId).sort((a, b) => a - b);
    // A joining member has no state until its first snapshot. If it bootstrapped itself, it would form a
    // separate group.
    if (machine.applied === null && options.joined === null) {
      const { index, term } = bootstrapPosition;
      machine.begin(index, term, { ...emptyConfState, voters });
    }
    const applied = machine.applied ?? { index: 0, term: 0, confState: emptyConfState };
    const host = new MultiRaft<CommandOutcome>({
      hostId: memberId,
      runtime,
      logger,
      log,
      engine,
      transport,
      disk,
      stagingDirectory,
      ...(options.raft === undefined ? {} : { options: options.raft }),
      callbacks: {
        unknownGroup: () => null,
        // Members never send this notice. RemovalWatch detects removals instead.
        onRemoved: () => undefined,
        forwarded: () => Promise.reject(new Error('placement members forward over gRPC')),
        contradicted: (_groupId, _replicaId, cause) =>
          options.fatal(new AssertionError(describeContradiction(memberId, cause), { cause })),
        fatal: options.fatal,
      },
    });
    const group = await host.addGroup({
      groupId: placementGroupId,
      replicaId: memberId,
      stateMachine: machine,
      applied: { index: applied.index, term: applied.term },
      confState: applied.confState,
      ...(options.joined === null ? { bootstrap: bootstrapPosition } : {}),
      campaign: applied.confState.voters.length === 1 && applied.confState.voters[0] === memberId,
    });
    const member = new PlacementMember(options, host, group, machine);
    member.#followMembers();
    return member;
  }

  start(): void {
    this.multi.start();
    const { memberId, transport } = this.options;
    this.#notices = new MemberNotices({
      ...this.options,
      ownId: memberId,
      clusterId: () => this.state.clusterId,
      list: () => this.memberList(),
      former: () => (this.#work === null ? [] : this.state.metaRecord.formerMembers),
      others: () => this.#others().map((member) => this.#peerAddresses.locate(member)),
      ownAddress: () => this.ownAddress,
      checkSettled: () => {
        const others = this.#others();
        this.#peerAddresses.follow(others);
        const recorded = this.state.members.get(memberId)?.address ?? this.ownAddress;
        const hasMoved = this.ownAddress !== '' && recorded !== this.ownAddress;
        return !hasMoved && !this.#peerAddresses.hasClaims && others.every((m) => transport.isConnected(m.memberId));
      },
    });
    this.#roleChanged();
  }

  /**
   * Adopts a member list received from another member.
   *
   * - A member that has no state yet uses the list until it has one.
   * - A member whose state is older than the list also connects to the new members, until they have brought
   *   its state up to date.
   * - The list of another group is never adopted. If that group is a later generation, this member checks
   *   whether it must stop.
   */
  learnMembers(list: MemberList): void {
    const generation = list.generation ?? 0;
    const hasRecovered = generation > 0 || this.state.generation > 0;
    if (hasRecovered && list.transportId !== this.options.transportId) {
      // A member without a state does not know its generation yet.
      if (this.#machine.applied !== null) this.suspectGeneration(generation);
      return;
    }
    if (this.#machine.applied !== null) {
      const known = this.#newerList?.version ?? this.state.metaRecord.membersVersion;
      if (list.version <= known) return;
      this.#newerList = list;
    } else {
      if (list.version <= this.#firstMembersVersion) return;
      markReached('stateless-member-learns-members');
      this.#firstMembersVersion = list.version;
      this.#firstMembers = list.members;
    }
    this.#followMembers();
  }

  /** Handles a notice in which a member of this group says where it is. */
  locateMember(sender: MemberAddress, list: MemberList): void {
    if (sender.memberId === this.options.memberId) return;
    this.#peerAddresses.noteClaim(sender);
    this.#peerAddresses.follow(this.#others());
    this.#notices?.receive(sender, list);
  }

  /**
   * Called when a request names a later generation of the group. A request alone must not stop a member
   * permanently, so the stores are asked to confirm it.
   */
  suspectGeneration(generation: number): void {
    if (generation > this.state.generation) this.generationCheck.repeat();
  }

  /** Stops this member permanently, because a recovery has started a later generation (INV-58). */
  #supersede(): void {
    if (this.#isSuperseded || this.#closed) return;
    const { logger, directories, removed, fatal } = this.options;
    this.#isSuperseded = true;
    logger.error({}, 'placement was recovered without this member, which can never rejoin with its data');
    this.#stopLeading();
    directories.markSuperseded().then(removed, (error: unknown) => fatal(toError(error)));
  }

  #isInGroup(): boolean {
    const { voters, learners } = this.#group.status().confState;
    const { memberId } = this.options;
    return voters.includes(memberId) || learners.includes(memberId);
  }

  get state(): ClusterState {
    return this.#machine.state;
  }

  /** The cluster id, or 0 if it is not known yet. A joining member knows it before it has a state. */
  get clusterId(): number {
    return this.state.clusterId === 0 ? (this.options.joined?.clusterId ?? 0) : this.state.clusterId;
  }

  /** Whether the state has an unsupported version. The member then serves nothing, and a leader upgrades it. */
  get isOutdated(): boolean {
    return this.state.clusterId !== 0 && this.state.clusterVersion.active < supportedVersions.min;
  }

  /** The cluster version that the other members must support. */
  get requiredVersion(): number {
    return Math.max(this.state.clusterVersion.required, this.options.directories.requiredVersion);
  }

  /** The authenticator for the access rules in this member's state. */
  get access(): Authenticator {
    const { rules } = this.state.access;
    if (this.#authenticator.rules !== rules) this.#authenticator.setRules(rules);
    return this.#authenticator;
  }

  /**
   * The leader's tasks, or null unless this member is the leader and has applied all entries of earlier
   * terms.
   */
  get leading(): LeaderWork | null {
    return this.#work;
  }

  get term(): number {
    return this.#group.term();
  }

  get appliedIndex(): number {
    return this.#machine.applied?.index ?? 0;
  }

  /** Returns 0 if no leader is known. */
  leaderId(): number {
    return this.#group.leaderId();
  }

  /** Returns an empty string if no leader is known. */
  leaderAddress(): string {
    const leaderId = this.leaderId();
    return this.members().find((m) => m.memberId === leaderId)?.address ?? '';
  }

  /** The members at their actual addresses, as far as these are known. Their records may be older. */
  members(): readonly MemberAddress[] {
    const { ownAddress: address } = this;
    return this.#listed().map((m) =>
      m.memberId === this.options.memberId && address !== '' ? { ...m, address } : this.#peerAddresses.locate(m),
    );
  }

  #listed(): readonly MemberAddress[] {
    const { members, metaRecord } = this.state;
    const recorded = members.all().map(({ memberId, address }) => ({ memberId, address }));
    // The initial members are recorded one at a time, so some may still be missing from the state.
    const others = this.#firstMembers.filter((m) => m.memberId >= metaRecord.nextMemberId);
    return [...recorded, ...others];
  }

  /** The member list that is sent to stores, clients and other members. */
  memberList(): MemberList {
    const { membersVersion, nextMemberId, generation } = this.state.metaRecord;
    return {
      members: [...this.members()],
      version: membersVersion,
      nextMemberId,
      transportId: this.options.transportId,
      ...(generation === undefined ? {} : { generation }),
    };
  }

  /** The group's Raft status. */
  groupStatus(): GroupStatus {
    return this.#group.status();
  }

  /** The membership change that the leader is making or waiting for. Null if there is none, or on a follower. */
  get memberChange(): MemberChange | null {
    return this.#membership?.change ?? null;
  }

  /** The servers that keep the cluster version from rising. Only the leader knows them. */
  get versionBlockers(): readonly string[] {
    return this.#upgrade?.blockers ?? [];
  }

  get upgradeWarnings(): readonly HealthWarning[] {
    return this.#upgradeGate?.listWarnings() ?? [];
  }

  /** The members to connect to: those in the state, and newer ones that this member has learned about. */
  #others(): readonly MemberAddress[] {
    const { membersVersion } = this.state.metaRecord;
    if (this.#newerList !== null && this.#newerList.version <= membersVersion) this.#newerList = null;
    const newer = this.#newerList?.members ?? [];
    const unlisted = this.#listed().filter(({ memberId }) => !newer.some((m) => m.memberId === memberId));
    return [...unlisted, ...newer].filter(({ memberId }) => memberId !== this.options.memberId);
  }

  /** Updates the transport and the connections after members were added, moved or removed. */
  #followMembers(): void {
    this.#peerAddresses.follow(this.#others());
    this.feed.membersChanged();
    this.#work?.sessions.topicChanged('members');
  }

  /**
   * Waits until all writes acknowledged before this call are applied (ReadIndex). Returns false if no leader
   * confirmed the read index in time.
   */
  async catchUp(timeoutMs: number): Promise<boolean> {
    const responses: boolean[] = [];
    this.#group.readIndex((failure) => {
      responses.push(failure === null);
      this.waiters.notify();
    });
    await this.waiters.wait(() => responses.length > 0, timeoutMs);
    return responses[0] === true;
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#retry?.cancel();
    this.#removalWatch.close();
    this.generationCheck.close();
    this.#notices?.close();
    this.#leaderSubscription.follow(0);
    this.#stopLeading();
    this.feed.endAll();
    this.waiters.close();
    await this.multi.close();
  }

  #stateChanged(changes: StateChanges | null): void {
    if (changes === null) {
      // A snapshot replaced the whole state, so watchers must subscribe again.
      this.#followMembers();
      this.feed.endAll();
      this.waiters.notify();
      return;
    }
    for (const storeId of changes.stores) this.feed.storeChanged(storeId);
    if (changes.metadata.has(slowMarksKey)) {
      for (const { storeId } of this.state.stores.all()) this.feed.storeChanged(storeId);
    }
    for (const shardId of changes.shards) {
      this.feed.routeChanged(shardId);
      this.#migrationTask?.shardChanged(shardId);
    }
    for (const keyspaceId of changes.keyspaces) this.#publishNewShards(keyspaceId);
    if (changes.members.size > 0) this.#followMembers();
    this.droppedShards.add(changes.droppedShards);
    if (changes.access) this.feed.accessChanged();
    this.#work?.stateChanged(changes);
    this.waiters.notify();
  }

  /** The shards of a keyspace are hidden from watchers while it is being planned. */
  #publishNewShards(keyspaceId: number): void {
    if (this.state.keyspaces.get(keyspaceId)?.phase !== 'creating') return;
    for (const shard of this.state.shards.in(keyspaceId)) this.feed.routeChanged(shard.shardId);
  }

  #routeChanged(shardId: number): void {
    this.feed.routeChanged(shardId);
    this.waiters.notify();
  }

  #roleChanged(): void {
    if (this.#closed) return;
    this.waiters.notify();
    if (this.#group.isLeader()) {
      this.#leaderSubscription.follow(0);
      if (this.#work === null) this.#prepareToLead(this.#group.term());
      return;
    }
    this.#stopLeading();
    this.#leaderSubscription.follow(this.leaderId());
  }

  /**
   * A new leader may not have applied all entries of earlier terms. A ReadIndex in its own term waits for
   * them.
   */
  #prepareToLead(term: number): void {
    const isStillLeader = (): boolean => !this.#closed && this.#group.isLeader() && this.#group.term() === term;
    this.#retry?.cancel();
    this.#group.readIndex((failure) => {
      if (!isStillLeader() || this.#work !== null) return;
      if (failure === null && !this.isOutdated) {
        this.#lead();
        return;
      }
      if (failure === null) proposeSkip(this);
      this.#retry = this.options.runtime.after(leaderInitRetryMs, () => isStillLeader() && this.#prepareToLead(term));
    });
  }

  #lead(): void {
    if (this.#isSuperseded) return;
    this.options.logger.info({ term: this.#group.term() }, 'leading the placement group');
    this.#work = new LeaderWork({
      ...this.options,
      paced: this.paced,
      state: () => this.state,
      applied: must(this.#machine.applied, 'the applied position of a leader'),
      leaders: this.leaders,
      proposer: this.proposer,
      catchUp: (timeoutMs) => this.catchUp(timeoutMs),
      routeChanged: (shardId) => this.#routeChanged(shardId),
      notifyWaiters: () => this.waiters.notify(),
      memberList: () => this.memberList(),
    });
    const { memberId, transport } = this.options;
    const { generation = 0 } = this.state.metaRecord;
    const recovered = generation === 0 ? '' : `, in the recovered generation ${generation}`;
    this.#work.events.add('placement', `placement member ${memberId} leads${recovered}`);
    this.#membership = new Membership({
      ...this.options,
      isConnected: (id) => transport.isConnected(id),
      group: this.#group,
      proposer: this.proposer,
      state: () => this.state,
      located: () => this.members(),
      ownId: memberId,
      notifyWaiters: () => this.waiters.notify(),
    });
    this.#requestExpiry = new RequestExpiry({ ...this.options, state: () => this.state, proposer: this.proposer });
    this.#fenceReview = new FenceReview(this, this.#work);
    this.#migrationTask = this.options.migration.startLeaderTask(this, this.#work);
    const gate = (this.#upgradeGate = this.options.migration.startUpgradeGate(this, this.#work));
    this.#upgrade = new VersionUpgrade({
      ...this.options,
      listOtherBlockers: () => gate.listBlockers(),
      view: this.#work.view,
      proposer: this.proposer,
      memberIds: () => this.members().map((member) => member.memberId),
    });
    this.waiters.notify();
    // Collect these now, before a request can start to create a keyspace under this leader.
    const unfinished = [...this.state.keyspaces.all()].filter((k) => k.phase === 'planning').map((k) => k.keyspaceId);
    this.#initializeWithRetry(this.#work, unfinished);
  }

  #initializeWithRetry(work: LeaderWork, unfinished: readonly number[]): void {
    this.#initializeLeader(work, unfinished).catch((error: unknown) => {
      if (!(error instanceof TypedFailure)) {
        this.options.fatal(toError(error));
        return;
      }
      // Leadership was lost or the group is busy. Retry while this member leads; otherwise the next leader
      // does it.
      this.options.logger.warn({ err: error }, 'could not initialize as the new leader; retrying');
      this.#retry = this.options.runtime.after(leaderInitRetryMs, () => {
        if (this.#work === work) this.#initializeWithRetry(work, unfinished);
      });
    });
  }

  /** Initializes a new leader: assigns the cluster id if there is none, and abandons half-planned keyspaces. */
  async #initializeLeader(work: LeaderWork, unfinished: readonly number[]): Promise<void> {
    // This is proposed before any request can allocate an id.
    const skip = this.#hasSkippedIds ? null : planSkipAfterRestore(this.state, this.options.ancestry);
    if (skip !== null) {
      await this.proposer.propose(skip);
      this.#hasSkippedIds = true;
    }
    if (this.state.clusterId === 0) {
      const clusterId = 1 + Math.floor(this.options.runtime.random() * (2 ** clusterIdBits - 1));
      await this.proposer.propose({
        kind: 'createCluster',
        clusterId,
        version: supportedVersions.max,
        hasAdmin: this.access.hasTls,
      });
      this.options.logger.info({ clusterId: this.state.clusterId }, 'cluster bootstrapped');
    }
    await this.#addFirstAdmin();
    if (this.#work === work) this.#membership?.check();
    for (const keyspaceId of unfinished) {
      if (this.#work !== work || this.state.keyspaces.get(keyspaceId)?.phase !== 'planning') continue;
      await removeKeyspace(this, { kind: 'abandonKeyspace', keyspaceId });
    }
  }

  /** A cluster that was upgraded, or has turned TLS on, needs an administrator too. */
  async #addFirstAdmin(): Promise<void> {
    const { hasTls, rules } = this.access;
    const isTaken = rules.users.some(({ name }) => name === firstAdmin);
    if (!hasTls || rules.required || isTaken || hasAdministrator(rules)) return;
    const change = {
      change: { $case: 'putUser' as const, value: { name: firstAdmin, roles: [adminRole], number: 0 } },
    };
    const author = { user: '', tokenId: 0, isServer: true };
    await this.proposer.propose({ kind: 'changeAccess', change, author, wallMs: this.options.runtime.wallMs() });
    this.options.logger.info({ user: firstAdmin }, 'created the first administrator');
  }

  #stopLeading(): void {
    const work = this.#work;
    if (work === null) return;
    this.#work = null;
    this.#membership?.close();
    this.#membership = null;
    for (const task of [this.#upgrade, this.#migrationTask, this.#fenceReview, this.#requestExpiry]) task?.close();
    this.#upgradeGate?.close();
    this.#upgradeGate = null;
    this.#upgrade = null;
    this.#migrationTask = null;
    this.#fenceReview = null;
    this.#requestExpiry = null;
    this.options.logger.info({ term: this.#group.term() }, 'no longer leading the placement group');
    work.close(this.leaderAddress());
    this.feed.endMemberSubscriptions();
    this.waiters.notify();
  }
}
