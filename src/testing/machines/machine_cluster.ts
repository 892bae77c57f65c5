import { Prng } from '../../base/prng.js';
import { AdminClient, type CreateKeyspaceOptions, SkerryError } from '../../client/index.js';
import type { Store } from '../../../store/store.js';
import { type VirtualClock, VirtualRuntime } from '../simulated/virtual_runtime.js';
import type { MachineEnvironment } from './machine.js';
import { SimNet } from './net.js';
import { PlacementMachine } from './placement_machine.js';
import { StoreMachine } from './store_machine.js';

interface ClusterShape {
  readonly stores: number;
  readonly placements: number;
  /** The maximum deviation of a process's clock rate from true time, as a fraction. */
  readonly clockDrift: number;
  /** The maximum duration of a sync without injected faults, in ms. */
  readonly syncMs: number;
  /** The disk size of each machine. The default is small, so that faults can fill the disk. */
  readonly diskBytes?: number;
}

/** Machines that run stores and placement members on one simulated network. */
export class MachineCluster {
  readonly clock: VirtualClock;
  readonly net: SimNet;
  readonly environment: MachineEnvironment;
  readonly stores: readonly StoreMachine[];
  /** Includes the members that were removed. */
  readonly placements: PlacementMachine[];
  protected readonly adminRuntime: VirtualRuntime;
  protected readonly prng: Prng;

  constructor(
    clock: VirtualClock,
    { stores, placements, clockDrift, syncMs, diskBytes }: ClusterShape,
    seed: number,
    hooks: Pick<MachineEnvironment, 'log' | 'unexpected'>,
  ) {
    this.prng = new Prng(seed);
    this.clock = clock;
    this.net = new SimNet(clock, this.prng.nextU32());
    const named = (kind: string, count: number): string[] =>
      Array.from({ length: count }, (_, i) => `${kind}-${i + 1}:1`);
    this.environment = {
      clock,
      net: this.net,
      placementAddresses: named('placement', placements),
      placementSeeds: () => this.placementSeeds(),
      clockDrift,
      syncMs,
      diskBytes,
      ...hooks,
    };
    const { environment } = this;
    this.placements = environment.placementAddresses.map(
      (n) => new PlacementMachine(n, environment, this.prng.nextU32()),
    );
    this.stores = named('store', stores).map((n) => new StoreMachine(n, environment, this.prng.nextU32()));
    this.adminRuntime = new VirtualRuntime(clock, this.prng.nextU32());
  }

  /** Returns the machines of the members that are in the group, joining it or leaving it. */
  placementMachines(): PlacementMachine[] {
    return this.placements.filter((machine) => !machine.wasRemoved);
  }

  /** Returns the placement addresses that an administrator would configure for a process that starts now. */
  protected placementSeeds(): string[] {
    return this.placementMachines().map((machine) => machine.address);
  }

  /** Retries until enough stores have reported to placement. */
  async createKeyspace(name: string, keyspace: CreateKeyspaceOptions): Promise<void> {
    const admin = await this.clock.resolve(this.admin());
    try {
      for (;;) {
        try {
          await this.clock.resolve(admin.createKeyspace(name, { ...keyspace, wait: true }));
          return;
        } catch (error) {
          if (!(error instanceof SkerryError) || !error.retryable) throw error;
          await this.clock.advance(100);
        }
      }
    } finally {
      admin.close();
    }
  }

  admin(token = this.environment.token, waitMs?: number): Promise<AdminClient> {
    const dial = this.net.rpc.dial('admin', this.adminRuntime);
    return AdminClient.connect({ placement: this.placementSeeds(), runtime: this.adminRuntime, dial, token, waitMs });
  }

  running(): { readonly machine: StoreMachine; readonly store: Store }[] {
    return this.stores.flatMap((machine) => (machine.store === null ? [] : [{ machine, store: machine.store }]));
  }
}
