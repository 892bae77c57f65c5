import { Prng } from '../../src/base/prng.js';
import type { AdminClient } from '../../src/client/index.js';
import { SkerryError } from '../../src/client/index.js';
import type { SimCluster } from './cluster.js';
import type { PlacementMachine } from '../../src/testing/machines/placement_machine.js';

/** The maximum size of the placement group. */
const membersMax = 5;
/** The delay between attempts to add or remove a member. */
const askAgainMs = 200;

/**
 * Adds and removes placement members, and kills the leader while it is working. Like an administrator, it
 * retries each membership change until it succeeds, which may be after the fault phase.
 */
export class PlacementChanges {
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #leaving = new Set<PlacementMachine>();
  /** The number of committed membership changes. */
  agreed = 0;

  constructor(cluster: SimCluster, seed: number) {
    this.#cluster = cluster;
    this.#prng = new Prng(seed);
  }

  chance(probability: number): boolean {
    return this.#prng.chance(probability);
  }

  add(): boolean {
    if (this.#cluster.placementMachines().length >= membersMax) return false;
    const machine = this.#cluster.newPlacement();
    machine.expectedFaults.add('joining');
    void this.#persist(`placement member ${machine.name} is added`, (admin) => admin.addMember(machine.name)).then(() =>
      machine.boot(),
    );
    return true;
  }

  /** Removes a random member, unless it is the last remaining one. */
  remove(): boolean {
    const staying = this.#cluster.placementMachines().filter((m) => m.memberId !== 0 && !this.#leaving.has(m));
    const machine = staying[this.#prng.int(0, Math.max(0, staying.length - 1))];
    if (machine === undefined || staying.length < 2) return false;
    this.#leaving.add(machine);
    void this.#persist(`placement member ${machine.name} is removed`, (admin) => admin.removeMember(machine.memberId));
    return true;
  }

  /** Kills the leader if it is running an operator. Returns its machine, which the caller must restart. */
  killLeader(): PlacementMachine | null {
    const leader = this.#cluster.placementLeader();
    const machine = this.#cluster.placements.find((m) => m.member !== null && m.member === leader);
    const [operator] = leader?.leading?.planner.table.running() ?? [];
    if (machine === undefined || operator === undefined) return null;
    this.#cluster.environment.log(`${machine.name} leads placement through operator ${operator.operatorId}`);
    if (this.#prng.chance(0.5)) machine.kill();
    else machine.powerCut();
    return machine;
  }

  restartMs(): number {
    return this.#prng.int(10, 4_000);
  }

  async #persist(what: string, call: (admin: AdminClient) => Promise<unknown>): Promise<void> {
    const { clock, environment } = this.#cluster;
    environment.log(`asked for: ${what}`);
    for (;;) {
      try {
        const admin = await this.#cluster.admin();
        await call(admin).finally(() => admin.close());
        environment.log(`begun: ${what}`);
        this.agreed++;
        return;
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        environment.log(`not yet: ${what}: ${error.code} ${error.message}`);
        await new Promise<void>((resolve) => void clock.addTimer(askAgainMs, resolve));
      }
    }
  }
}
