import { silentLogger } from '../../base/logger.js';
import { AccessService } from '../../gen/skerry/v1/access.js';
import { DashboardService } from '../../gen/skerry/v1/dashboard.js';
import { type MemberAddress, MembersService } from '../../gen/skerry/v1/members.js';
import { MetadataService } from '../../gen/skerry/v1/metadata.js';
import { PlacementService } from '../../gen/skerry/v1/placement.js';
import { RecoverService } from '../../gen/skerry/v1/recover.js';
import type { RaftLog } from '../../consensus/log/raft_log.js';
import { MemberDirectories } from '../../../placement/group/member_directories.js';
import { findCluster } from '../../../placement/group/join_cluster.js';
import { MemberConnections } from '../../../placement/members/member_connections.js';
import type { AuditEntry } from '../../../placement/audit_log.js';
import type { LeaderWorkSettings } from '../../../placement/leader/leader_work.js';
import { moveLimitsDefault, shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { PlacementMember } from '../../../placement/group/placement_member.js';
import { readSurvivor, type Survivor, writeSingleVoterGroup } from '../../../placement/rebuild/member_storage.js';
import type { RecoveredGroup } from '../../../placement/rebuild/rebuild_placement.js';
import { dashboardService } from '../../../placement/dashboard/dashboard_service.js';
import { accessService } from '../../../placement/services/access_service.js';
import { adminService } from '../../../placement/services/admin_service.js';
import { membersService } from '../../../placement/services/members_service.js';
import { metadataService } from '../../../placement/services/metadata_service.js';
import { placementService } from '../../../placement/services/placement_service.js';
import { recoverService } from '../../../placement/services/recover_service.js';
import type { VirtualRuntime } from '../simulated/virtual_runtime.js';
import { logDirectory, Machine } from './machine.js';
import { adminMethods } from '../../../placement/policies/encoded_ranges.js';
import { placementMigration } from '../../migration/placement/index.js';

const firstTransportId = 4_711;

/** A placement recovery that a machine runs before it starts its member. */
export interface Recovery {
  /** It is called again if the machine fails before the new group is durable. */
  run(runtime: VirtualRuntime, found: Survivor | null): Promise<RecoveredGroup>;
  done(group: RecoveredGroup): void;
}

const settingsDefault: LeaderWorkSettings = {
  times: { storeDisconnectMs: 3_000, storeDownMs: 8_000 },
  limits: moveLimitsDefault,
  patrolIntervalMs: 250,
  scheduleIntervalMs: 500,
  balanceBlocker: () => null,
  sizes: shardSizesDefault,
  scrub: { bytesPerSecond: 1_000_000, isDue: () => false },
};

export class PlacementMachine extends Machine {
  member: PlacementMember | null = null;
  raftLog: RaftLog | null = null;
  settings = settingsDefault;
  readonly audited: AuditEntry[] = [];
  #incarnation = 0;

  /** 0 until a member that joins a running group has learned its id. */
  memberId = this.environment.placementAddresses.indexOf(this.name) + 1;
  /** The addresses of members in the configuration. */
  joinAddresses: () => readonly string[] = () => this.environment.placementAddresses;
  /** True once the group has removed this member. */
  wasRemoved = false;
  /** True if a recovery has replaced, or is replacing, this member's group. */
  isLost = false;
  recovery: Recovery | null = null;
  transportId = firstTransportId;
  /** The generation that a recovery on this machine began. */
  #recoveredGeneration: number | undefined;
  /** The contents of the identity file of a member that has joined. */
  #joined: { readonly clusterId: number } | null = null;
  /**
   * In the simulation, a lost disk is always followed by a recovery, so members do not register their
   * directories.
   */
  readonly #directories = new MemberDirectories(
    { kind: 'placement', format: 1, memberId: 0, directoryId: this.name, takesPart: true, firstDirectories: [] },
    () => Promise.resolve(),
  );

  protected async startProcess(runtime: VirtualRuntime): Promise<void> {
    if (this.recovery !== null) await this.#recover(runtime, this.recovery);
    const { net, placementAddresses } = this.environment;
    let members: readonly MemberAddress[] = placementAddresses.map((address, at) => ({ memberId: at + 1, address }));
    const generation = this.#recoveredGeneration;
    if (generation !== undefined) members = [{ memberId: this.memberId, address: this.address }];
    else if (!placementAddresses.includes(this.name)) members = await this.#join(runtime);
    const { memberId, transportId } = this;
    const joined = this.#joined;
    const host = { hostId: memberId, clusterId: transportId, incarnation: ++this.#incarnation };
    const parts = await this.raftParts(runtime, net.placementRaft, host, { generation });
    const member = await PlacementMember.open({
      migration: placementMigration,
      runtime,
      logger: silentLogger,
      memberId,
      members,
      seeds: this.joinAddresses(),
      transportId,
      directories: this.#directories,
      joined,
      settings: this.settings,
      raft: { leases: this.usesLeases },
      connections: new MemberConnections(members, net.rpc.dial(this.name, runtime)),
      dialStore: net.rpc.dial(this.name, runtime),
      ...parts,
      engine: this.engine,
      fatal: this.fatal(runtime),
      removed: () => this.#removed(runtime),
      audit: (entry) => void this.audited.push(entry),
    });
    member.ownAddress = this.address;
    const services = [
      { definition: PlacementService, implementation: placementService(member) },
      { definition: AccessService, implementation: accessService(member) },
      { definition: adminMethods, implementation: adminService(member) },
      { definition: DashboardService, implementation: dashboardService(member, net.rpc.dial(this.name, runtime)) },
      { definition: MembersService, implementation: membersService(member) },
      { definition: MetadataService, implementation: metadataService(member) },
      { definition: RecoverService, implementation: recoverService(member) },
    ];
    net.rpc.listen(this.address, runtime, services, this.name);
    member.start();
    this.expectedFaults.delete('joining');
    this.raftLog = parts.log;
    this.member = member;
  }

  /** Like the command, this writes a new engine and log, and switches to them when they are durable. */
  async #recover(runtime: VirtualRuntime, recovery: Recovery): Promise<void> {
    const old = await this.openLog(runtime, this.logPath);
    const group = await recovery.run(
      runtime,
      await readSurvivor({ engine: this.engine, log: old.log }, placementMigration),
    );
    await old.log.close();
    const { state, memberId, transportId } = group;
    const logPath = `${logDirectory}-${state.generation}`;
    const { log } = await this.openLog(runtime, logPath);
    const engine = this.newEngine();
    await writeSingleVoterGroup({ engine, log }, state, memberId);
    await log.close();
    this.engine = engine;
    this.logPath = logPath;
    this.transportId = transportId;
    this.#joined = { clusterId: state.clusterId };
    this.#recoveredGeneration = state.generation;
    this.recovery = null;
    recovery.done(group);
  }

  /** Learns the member's identity on the first start. Returns the member list that the group reports. */
  async #join(runtime: VirtualRuntime): Promise<readonly MemberAddress[]> {
    const dial = this.environment.net.rpc.dial(this.name, runtime);
    const cluster = await findCluster(dial, this.joinAddresses(), this.address, runtime, this.#joined !== null);
    if (this.#joined === null) {
      if (cluster === null || cluster.memberId === 0)
        throw new Error('this placement member has not been added to the cluster');
      this.memberId = cluster.memberId;
      this.#joined = { clusterId: cluster.clusterId };
      this.transportId = cluster.transportId;
    }
    return cluster?.members ?? [];
  }

  /** Handles the removal of this member from the group: the process exits and the machine stays down. */
  #removed(runtime: VirtualRuntime): void {
    runtime.nextTurn(() => {
      if (this.runtime !== runtime) return;
      this.wasRemoved = true;
      this.kill();
    });
  }

  protected forgetProcess(): void {
    this.member = null;
    this.raftLog = null;
  }
}
