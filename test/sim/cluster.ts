import { inspect } from 'node:util';
import { hashToken } from '../../src/access/token.js';
import { assert, must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import type { CreateKeyspaceOptions } from '../../src/client/index.js';
import type { AdminClient } from '../../src/client/index.js';
import type { Replica, Shard } from '../../src/gen/skerry/v1/meta.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { RpcError } from '../../src/net/rpc/channel.js';
import type { PlacementMember } from '../../placement/group/placement_member.js';
import { RpcPlacementConnector } from '../../store/placement/placement_calls.js';
import { MachineCluster } from '../../src/testing/machines/machine_cluster.js';
import { PlacementMachine } from '../../src/testing/machines/placement_machine.js';
import { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { keyspaceName } from './workload.js';
import { supportedVersions } from '../../src/model/cluster_version.js';
import { toShardRecord } from '../../placement/state/state_records.js';

/** The directory ids of the stores that register once and never return begin with this. */
const foreignPrefix = 'stranger-';

/** All machines of a simulated cluster, with checks of the cluster's overall state. */
export class SimCluster extends MachineCluster {
  readonly #placementPrng = new Prng(this.prng.nextU32());
  #foreignStores = 0;
  #outdatedSeeds: string[] | null = null;
  /** How often placement has been recovered. */
  placementRecoveries = 0;
  /** The id of the keyspace that begin() has created. */
  keyspaceId = 0;
  /** The stores whose data a fault has corrupted. Only they may quarantine a replica. */
  readonly corruptedStoreIds = new Set<number>();

  /** The machines that faults can affect. Removed placement members are excluded. */
  get machines(): (StoreMachine | PlacementMachine)[] {
    return [...this.placementMachines(), ...this.stores];
  }

  /** Creates a machine for another placement member without starting it. */
  newPlacement(): PlacementMachine {
    const name = `placement-${this.placements.length + 1}:1`;
    const machine = new PlacementMachine(name, this.environment, this.#placementPrng.nextU32());
    machine.joinAddresses = () => this.placementSeeds().filter((address) => address !== machine.address);
    this.placements.push(machine);
    return machine;
  }

  /** Replaces the initial members with stopped machines that have empty disks. Returns the stopped originals. */
  unmountPlacement(): PlacementMachine[] {
    const originals = this.placements.splice(0);
    for (const machine of originals) {
      machine.kill();
      this.placements.push(new PlacementMachine(machine.name, this.environment, this.#placementPrng.nextU32()));
    }
    return originals;
  }

  /** Creates a machine for a further store. The caller starts and stops it, and no fault affects it. */
  newStore(name: string): StoreMachine {
    return new StoreMachine(name, this.environment, this.prng.nextU32());
  }

  /** Starts a store whose configuration names these placement addresses instead of the current ones. */
  bootWithSeeds(machine: StoreMachine, seeds: string[]): void {
    this.#outdatedSeeds = seeds;
    machine.boot();
    this.#outdatedSeeds = null;
  }

  protected override placementSeeds(): string[] {
    return this.#outdatedSeeds ?? super.placementSeeds();
  }

  /** Starts all machines and creates the keyspace. */
  async begin(keyspace: CreateKeyspaceOptions): Promise<void> {
    for (const machine of this.machines) machine.boot();
    await this.clock.until(() => this.machines.every((m) => m.state === 'running'), 'the cluster starts');
    await this.createKeyspace(keyspaceName, { replicas: 3, ...keyspace });
    this.keyspaceId = must(this.shards()[0], 'a shard of the new keyspace').keyspaceId;
  }

  /** Enables authentication. Afterwards every store must always require the token. */
  async requireAccess(): Promise<void> {
    const token = 'token';
    const change = async (
      by: string | undefined,
      ...changes: Parameters<AdminClient['changeAccess']>[]
    ): Promise<void> => {
      const admin = await this.admin(by);
      for (const [one] of changes) {
        const { storesBehind } = await admin.changeAccess(one);
        assert(storesBehind.length === 0, 'all stores are running and have reported');
      }
      admin.close();
    };
    const about = { tokenId: 0, user: 'root', hash: hashToken(token), expiresAtMs: 0, createdAtMs: 0 };
    const user = { name: 'root', roles: ['admin'], number: 0 };
    await this.clock.resolve(
      change(undefined, [{ $case: 'putUser', value: user }], [{ $case: 'putToken', value: about }]),
    );
    await this.clock.resolve(change(token, [{ $case: 'require', value: true }]));
    this.environment.token = token;
  }

  /**
   * Registers a store that never contacts placement again. Returns null on success, or the reason for
   * failure.
   */
  async registerForeignStore(address: string): Promise<string | null> {
    const leader = this.placementLeader();
    const machine = this.placements.find((m) => m.member !== null && m.member === leader);
    if (leader === null || machine === undefined) return 'nobody to ask';
    const connector = new RpcPlacementConnector(this.net.rpc.dial('stranger', this.adminRuntime));
    const { clusterId } = leader.state;
    const directoryId = `${foreignPrefix}${++this.#foreignStores}`;
    const store = { clusterId, storeId: 0, address, labels: [], version: 'sim', engine: 'memory', directoryId };
    try {
      const { error } = await connector.registerStore(machine.address, { ...store, supportedVersions });
      return error?.message ?? null;
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      return error.message;
    } finally {
      connector.close();
    }
  }

  /** Removes the stores that no machine runs any more, as an administrator must before a drop can succeed. */
  async removeLostStores(): Promise<void> {
    const admin = await this.clock.resolve(this.admin());
    for (const { storeId, state } of await this.clock.resolve(admin.listStores())) {
      if (state !== 'tombstone' && !this.stores.some((machine) => machine.storeId === storeId))
        await this.clock.resolve(admin.removeStore(storeId));
    }
    admin.close();
  }

  /** Returns the active placement leader, or null if there is none. */
  placementLeader(): PlacementMember | null {
    const leaders = this.placements.flatMap((m) =>
      m.member !== null && m.member.leading !== null && !m.isLost ? [m.member] : [],
    );
    return leaders.sort((a, b) => b.term - a.term)[0] ?? null;
  }

  /** Returns the shards of all keyspaces in key order, according to the most up-to-date placement member. */
  shards(): Shard[] {
    const members = this.placements.flatMap((m) => (m.member === null || m.isLost ? [] : [m.member]));
    const best = members.sort((a, b) => b.appliedIndex - a.appliedIndex)[0];
    if (best === undefined) return [];
    // No store knows about a keyspace that is still being planned.
    const begun = [...best.state.keyspaces.all()].filter(({ phase }) => phase !== 'planning');
    return begun.flatMap(({ keyspaceId }) => [...best.state.shards.in(keyspaceId, Buffer.alloc(0), Buffer.alloc(0))]);
  }

  /**
   * Returns why the cluster has not converged, or null if every shard has exactly its intended replicas and
   * all of them are healthy and caught up.
   */
  convergenceProblem(): string | null {
    const leader = this.placementLeader();
    if (leader === null) return 'placement has no leader';
    const problem = this.#placementProblem(leader);
    if (problem !== null) return problem;
    for (const { name, address, store, storeId } of this.stores) {
      if (store === null) return `${name} is down`;
      if (leader.state.stores.get(storeId)?.address !== address) return `placement does not know where ${name} is`;
    }
    const held = new Map<string, number>();
    for (const { store, machine } of this.running()) {
      if (store.replicas.quarantinedCount > 0) return `${machine.name} holds quarantined replicas`;
      for (const { shardId } of store.replicas.machines()) held.set(`${machine.storeId}/${shardId}`, 1);
    }
    for (const shard of this.shards()) {
      const problem = this.#shardProblem(shard);
      if (problem !== null) return `shard ${shard.shardId}: ${problem}`;
      for (const { storeId } of shard.replicas) held.delete(`${storeId}/${shard.shardId}`);
    }
    // An operator that was requested during the faults may still be running.
    const running = leader.leading?.planner.table.running() ?? [];
    const asked = [...running].find(({ plan }) => plan.source === 'admin');
    if (asked !== undefined) return `operator ${asked.operatorId} runs: ${asked.plan.kind}`;
    const [left] = held.keys();
    return left === undefined ? null : `a replica is left behind: store/shard ${left}`;
  }

  /** Checks that the placement voters are exactly the members on the machines, and that all have caught up. */
  #placementProblem(leader: PlacementMember): string | null {
    const { commit, confState } = leader.groupStatus();
    const { voters, learners, votersOutgoing } = confState;
    if (leader.memberChange !== null || learners.length + votersOutgoing.length > 0) return 'placement members change';
    const machines = this.placementMachines();
    if (machines.length !== voters.length) return `${voters.length} of ${machines.length} placement members vote`;
    for (const { name, address, member, memberId } of machines) {
      if (member === null) return `${name} is down`;
      if (!voters.includes(memberId)) return `${name} does not vote`;
      if (leader.state.members.get(memberId)?.address !== address) return `placement does not know where ${name} is`;
      if (member.appliedIndex < commit) return `${name} is behind`;
    }
    return null;
  }

  /** Describes the unconverged shards as each store and placement see them. */
  describe(): string {
    const lines: string[] = [];
    for (const shard of this.shards()) {
      const problem = this.#shardProblem(shard);
      if (problem === null) continue;
      lines.push(`shard ${shard.shardId}: ${problem}; placement: ${describeShard(shard)}`);
      for (const { machine, store } of this.running()) {
        const held = store.replicas.machine(shard.shardId);
        const status = store.multi.group(shard.shardId)?.status();
        if (held === undefined) continue;
        lines.push(`  ${machine.name} (store ${machine.storeId}) ${held.phase}: ${describeShard(held.shard)}`);
        if (status === undefined) continue;
        const { role, term, leaderId, commit, applied, firstIndex, lastIndex, progress } = status;
        lines.push(
          `    ${role} term ${term} leader ${leaderId} commit ${commit} applied ${applied} log ${firstIndex}..${lastIndex}`,
        );
        for (const p of progress) lines.push(`    ${JSON.stringify(p)}`);
      }
    }
    const known = new Set(this.shards().map(({ shardId }) => shardId));
    for (const { machine, store } of this.running()) {
      for (const { shardId, phase, shard } of store.replicas.machines()) {
        if (known.has(shardId)) continue;
        lines.push(`${machine.name} holds unknown shard ${shardId}, ${phase}: ${describeShard(shard)}`);
      }
    }
    for (const a of this.stores) {
      const to = this.stores.map((b) => `${b.storeId}: ${this.net.storeRaft.connectionCount(a.storeId, b.storeId)}`);
      const session = a.store?.session.connected === true ? 'open' : 'closed';
      lines.push(`store ${a.storeId}: connections to ${to.join(', ')}; session ${session}`);
    }
    for (const { name, memberId, state, wasRemoved, member } of this.placements) {
      const status = member?.groupStatus();
      const voters = status?.confState.voters.join(' ') ?? '';
      const about = `${status?.role ?? ''} term ${status?.term ?? 0} voters ${voters}`;
      lines.push(`${name} (member ${memberId}) ${state}${wasRemoved ? ', removed' : ''}: ${about}`);
    }
    const work = this.placementLeader()?.leading;
    if (work !== undefined && work !== null) {
      for (const operator of work.planner.table.running()) lines.push(`operator ${inspect(operator, { depth: 4 })}`);
    }
    return lines.join('\n');
  }

  #shardProblem(shard: Shard): string | null {
    if (shard.merge?.into !== undefined) return 'a merge is under way';
    // Manually moving a leftover learner makes it an intended learner.
    const policy = this.placementLeader()?.leading?.view.policyOf(must(toShardRecord(shard), 'an epoch'));
    const wanted = policy?.override?.learnerStoreIds ?? [];
    const isWanted = (r: Replica): boolean => r.role === ReplicaRole.LEARNER && wanted.includes(r.storeId);
    if (shard.replicas.some((r) => r.role !== ReplicaRole.VOTER && !isWanted(r))) return 'a change is under way';
    const voters = shard.replicas.filter((r) => r.role === ReplicaRole.VOTER);
    if (voters.length !== 3) return `${voters.length} voters`;
    const statuses = shard.replicas.map(({ storeId, replicaId }) => {
      const machine = this.stores.find((m) => m.storeId === storeId);
      const status = machine?.store?.multi.group(shard.shardId)?.status();
      return status?.replicaId === replicaId ? status : null;
    });
    if (statuses.some((s) => s === null)) return 'a replica does not run';
    const found = statuses.map((s) => must(s, 'a status'));
    if (!found.some((s) => s.role === 'leader')) return 'no leader';
    const commit = Math.max(...found.map((s) => s.commit));
    if (found.some((s) => s.applied < commit)) return 'a replica is behind';
    return null;
  }
}

export function describeShard({ epoch, replicas, startKey, endKey, merge }: Shard): string {
  const held = replicas.map((r) => `${r.replicaId}@${r.storeId}:${r.role}`).join(' ');
  const range = [startKey, endKey].map((key) => JSON.stringify(Buffer.from(key).toString('latin1'))).join('..');
  const into = merge?.into;
  const waits = into === undefined ? '' : `, waits for shard ${into.shardId} at ${describeEpoch(into.epoch)}`;
  return `${range} ${describeEpoch(epoch)} [${held}]${waits}`;
}

function describeEpoch(epoch: Shard['epoch']): string {
  return `epoch ${epoch?.version ?? 0}/${epoch?.confVer ?? 0}`;
}
