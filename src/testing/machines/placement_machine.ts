import { silentLogger } from '../../base/logger.js';
import { AccessService } from '../../gen/skerry/v1/access.js';
import { AdminService } from '../../gen/skerry/v1/admin.js';
import { DashboardService } from '../../gen/skerry/v1/dashboard.js';
import { type MemberAddress, MembersService } from '../../gen/skerry/v1/members.js';
import { MetadataService } from '../../gen/skerry/v1/metadata.js';
import { PlacementService } from '../../gen/skerry/v1/placement.js';
import { RecoverService } from '../../gen/skerry/v1/recover.js';
import type { RaftLog } from '../../raftlog/raft_log.js';
import { MemberDirectories } from '../../../placement/group/member_directories.js';
import { findCluster } from '../../../placement/group/join_cluster.js';
import { MemberConnections } from '../../../placement/members/member_connections.js';
import type { AuditEntry } from '../../../placement/audit_log.js';
import type { LeaderWorkSettings } from '../../../placement/leader/leader_work.js';
import { moveLimitsDefault, shardSizesDefault } from '../../../placement/planning/planning_settings.js';
import { PlacementMember } from '../../../placement/group/placement_member.js';
import { dashboardService } from '../../../placement/dashboard/dashboard_service.js';
import { accessService } from '../../../placement/services/access_service.js';
import { adminService } from '../../../placement/services/admin_service.js';
import { membersService } from '../../../placement/services/members_service.js';
import { metadataService } from '../../../placement/services/metadata_service.js';
import { placementService } from '../../../placement/services/placement_service.js';
import { recoverService } from '../../../placement/services/recover_service.js';
import type { VirtualRuntime } from '../simulated/virtual_runtime.js';
import { Machine } from './machine.js';

const transportClusterId = 4_711;

const settingsDefault: LeaderWorkSettings = {
  times: { storeDisconnectMs: 3_000, storeDownMs: 8_000 },
  limits: moveLimitsDefault,
  patrolIntervalMs: 250,
  scheduleIntervalMs: 500,
  balanceObstacle: () => null,
  sizes: shardSizesDefault,
  scrub: { bytesPerSecond: 1_000_000, isDue: () => false },
};

export class PlacementMachine extends Machine {
  member: PlacementMember | null = null;
  raftLog: RaftLog | null = null;
  settings = settingsDefault;
  readonly audited: AuditEntry[] = [];
  private incarnation = 0;

  /** 0 until a member that joins a running group has learned its id. */
  memberId = this.around.placementAddresses.indexOf(this.name) + 1;
  /** The addresses at which a joining member looks for the group. */
  joinAddresses: () => readonly string[] = () => this.around.placementAddresses;
  /** True once the group has removed this member. */
  wasRemoved = false;
  /** The contents of the identity file of a member that has joined. */
  private joined: { readonly clusterId: number } | null = null;
  /** The simulation never loses a placement disk, so the members skip the handshake of their directories. */
  private readonly directories = new MemberDirectories(
    { kind: 'placement', format: 1, memberId: 0, directoryId: this.name, takesPart: true, firstDirectories: [] },
    () => Promise.resolve(),
  );

  protected async startProcess(runtime: VirtualRuntime): Promise<void> {
    const { net, placementAddresses } = this.around;
    let members: readonly MemberAddress[] = placementAddresses.map((address, at) => ({ memberId: at + 1, address }));
    if (!placementAddresses.includes(this.name)) members = await this.join(runtime);
    const { memberId, joined } = this;
    const host = { hostId: memberId, clusterId: transportClusterId, incarnation: ++this.incarnation };
    const parts = await this.raftParts(runtime, net.placementRaft, host);
    const member = await PlacementMember.open({
      runtime,
      logger: silentLogger,
      memberId,
      members,
      transportId: transportClusterId,
      directories: this.directories,
      joined,
      settings: this.settings,
      lines: new MemberConnections(members, net.rpc.dial(this.name, runtime)),
      ...parts,
      engine: this.engine,
      fatal: this.fatal(runtime),
      removed: () => this.removed(runtime),
      audit: (entry) => void this.audited.push(entry),
    });
    net.rpc.listen(this.name, runtime, [
      { definition: PlacementService, implementation: placementService(member) },
      { definition: AccessService, implementation: accessService(member) },
      { definition: AdminService, implementation: adminService(member) },
      { definition: DashboardService, implementation: dashboardService(member, net.rpc.dial(this.name, runtime)) },
      { definition: MembersService, implementation: membersService(member) },
      { definition: MetadataService, implementation: metadataService(member) },
      { definition: RecoverService, implementation: recoverService(member) },
    ]);
    member.start();
    this.excuses.delete('joining');
    this.raftLog = parts.log;
    this.member = member;
  }

  /** Learns the member's identity on the first start. Returns the member list that the group reports. */
  private async join(runtime: VirtualRuntime): Promise<readonly MemberAddress[]> {
    const dial = this.around.net.rpc.dial(this.name, runtime);
    const cluster = await findCluster(dial, this.joinAddresses(), this.name, runtime);
    if (this.joined === null) {
      if (cluster === null || cluster.memberId === 0)
        throw new Error('this placement member has not been added to the cluster');
      this.memberId = cluster.memberId;
      this.joined = { clusterId: cluster.clusterId };
    }
    return cluster?.members ?? [];
  }

  /** Handles the removal of this member from the group: the process exits and the machine stays down. */
  private removed(runtime: VirtualRuntime): void {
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
