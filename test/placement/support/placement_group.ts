import { must } from '../../../src/base/assert.js';
import { MetaClient } from '../../../src/client/meta_client.js';
import { AdminClient } from '../../../src/client/admin_client.js';
import type { LeaderWorkSettings } from '../../../placement/leader/leader_work.js';
import type { PlacementMember } from '../../../placement/group/placement_member.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import type { SimNet } from '../../../src/testing/machines/net.js';
import { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimClock } from '../../sim/sim_clock.js';

/**
 * The simulated cluster with placement members only. The test fails if a process exits
 * on a fatal error.
 */
export class PlacementGroup {
  readonly clock = new SimClock();
  readonly #cluster: MachineCluster;
  readonly #callers = new VirtualRuntime(this.clock, 99);

  /** Called when a process exits on a fatal error. */
  onUnexpected: (error: Error) => void = (error) => {
    throw error;
  };

  constructor(members: number, settings: Partial<LeaderWorkSettings> = {}) {
    const shape = { stores: 0, placements: members, clockDrift: 0, syncMs: 1 };
    const hooks = { log: () => undefined, unexpected: (error: Error) => this.onUnexpected(error) };
    this.#cluster = new MachineCluster(this.clock, shape, 7, hooks);
    for (const machine of this.machines) machine.settings = { ...machine.settings, ...settings };
  }

  /** Resolves when a member leads a cluster that serves, because it has had a store. */
  static async start(members: number, settings: Partial<LeaderWorkSettings> = {}): Promise<PlacementGroup> {
    const group = await PlacementGroup.startEmpty(members, settings);
    const { proposer } = group.memberOf(group.leader);
    const store = { storeId: 0, address: 'first:1', labels: [], version: '', engine: '', directoryId: 'first' };
    const storeId = await group.clock.resolve(proposer.propose({ kind: 'registerStore', ...store }));
    await group.clock.resolve(proposer.propose({ kind: 'removeStore', storeId }));
    return group;
  }

  /** Resolves when a member leads a cluster that has its id. */
  static async startEmpty(members: number, settings: Partial<LeaderWorkSettings> = {}): Promise<PlacementGroup> {
    const group = new PlacementGroup(members, settings);
    for (const machine of group.machines) machine.boot();
    await group.untilLed();
    return group;
  }

  get net(): SimNet {
    return this.#cluster.net;
  }

  get machines(): PlacementMachine[] {
    return this.#cluster.placements;
  }

  async untilLed(): Promise<PlacementMachine> {
    await this.clock.until(() => this.#leaderOrNull() !== null, 'a member leads a cluster with an id');
    return must(this.#leaderOrNull(), 'a leader');
  }

  get leader(): PlacementMachine {
    return must(this.#leaderOrNull(), 'a leader');
  }

  get others(): PlacementMachine[] {
    return this.running.filter((machine) => machine !== this.leader);
  }

  get running(): PlacementMachine[] {
    return this.machines.filter((machine) => machine.member !== null);
  }

  /** Creates a machine for a joining member, without starting it. */
  newMachine(): PlacementMachine {
    const number = this.machines.length + 1;
    const machine = new PlacementMachine(`placement-${number}:1`, this.#cluster.environment, number);
    machine.joinAddresses = () => this.machines.filter((m) => m !== machine).map((m) => m.name);
    this.machines.push(machine);
    return machine;
  }

  /** Waits until each of these members sees exactly these members as voters. */
  async untilVoters(machines: readonly PlacementMachine[]): Promise<void> {
    const wanted = machines.map((machine) => machine.memberId).sort((a, b) => a - b);
    const agrees = (machine: PlacementMachine): boolean => {
      const { voters, learners } = this.memberOf(machine).groupStatus().confState;
      const ids = [...voters].sort((a, b) => a - b);
      return learners.length === 0 && ids.join() === wanted.join();
    };
    await this.clock.until(() => machines.every(agrees), `voters are ${wanted.join(', ')}`);
  }

  memberOf(machine: PlacementMachine): PlacementMember {
    return must(machine.member, 'a running member');
  }

  /** A client of one member, or of all of them. */
  meta(machine?: PlacementMachine): Promise<MetaClient> {
    return this.clock.resolve(MetaClient.connect(this.clientOptions(machine)));
  }

  admin(machine?: PlacementMachine): Promise<AdminClient> {
    return this.clock.resolve(AdminClient.connect(this.clientOptions(machine)));
  }

  clientOptions(machine?: PlacementMachine) {
    const placement = machine === undefined ? this.#cluster.environment.placementAddresses : [machine.name];
    return { placement, timeoutMs: 5_000, runtime: this.#callers, dial: this.net.rpc.dial('caller', this.#callers) };
  }

  #leaderOrNull(): PlacementMachine | null {
    const leads = ({ member }: PlacementMachine): boolean =>
      member !== null && member.leading !== null && member.state.clusterId !== 0;
    return this.running.sort((a, b) => this.memberOf(b).term - this.memberOf(a).term).find(leads) ?? null;
  }
}
