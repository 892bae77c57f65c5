import { applyPlacementRecovery, planPlacementRecovery } from '../../placement/rebuild/rebuild_placement.js';
import { PlacementRecoveryError } from '../../placement/rebuild/recovery_error.js';
import type { ClusterState } from '../../placement/state/cluster_state.js';
import { must } from '../../src/base/assert.js';
import { Prng } from '../../src/base/prng.js';
import { sleep } from '../../src/base/runtime.js';
import type { PlacementMachine, Recovery } from '../../src/testing/machines/placement_machine.js';
import type { SimCluster } from './cluster.js';
import { PlacementChanges } from './placement_changes.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { placementMigration } from '../../src/migration/placement/index.js';

type LossPlan = Pick<Plan, 'placementLosses' | 'placementSeed' | 'steps'>;

/** The administrator's pause between attempts to recover. */
const retryMs = 500;
const counters = ['nextId', 'nextStoreId', 'nextKeyspaceId', 'nextMemberId', 'metadataVersion'] as const;

/**
 * Loses the placement majority while all other faults continue, and recovers it as an administrator would:
 * from a survivor or from the stores alone. Some of the lost members later return with their disks, and must
 * stop. It also checks in every run that no id is ever allocated twice.
 */
export class PlacementLoss {
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  /** The steps at which placement is lost, in ascending order. */
  readonly #steps: number[];
  readonly #changes: PlacementChanges;
  /** The highest value of each counter on any member so far. */
  readonly #highest = new Map<string, number>();
  readonly #meanings = new Map<string, string>();
  readonly #returned: PlacementMachine[] = [];
  #isRecovering = false;

  constructor(cluster: SimCluster, { placementLosses, placementSeed, steps }: LossPlan) {
    this.#cluster = cluster;
    this.#prng = new Prng(placementSeed + 1);
    this.#changes = new PlacementChanges(cluster, placementSeed + 2);
    const span = Math.floor(steps / Math.max(1, placementLosses));
    this.#steps = Array.from({ length: placementLosses }, (_, i) => i * span + this.#prng.int(0, span >> 1));
  }

  step(step: number): void {
    if (step >= (this.#steps[0] ?? Infinity) && this.lose({ acceptsGaps: false })) this.#steps.shift();
  }

  /** Returns false if placement cannot be lost now. `acceptsGaps` rebuilds it even if keys would be missing. */
  lose({ acceptsGaps }: { readonly acceptsGaps: boolean }): boolean {
    const machines = this.#cluster.placementMachines();
    const isJoining = machines.some(({ expectedFaults }) => expectedFaults.has('joining'));
    // No member would know of the members that have returned from an earlier loss.
    if (isJoining || this.pending() !== null) return false;
    this.#isRecovering = true;
    const target = must(machines[this.#prng.int(0, machines.length - 1)], 'a member to recover');
    const lost = machines.filter((machine) => machine !== target);
    this.#cluster.environment.log(`placement loses its majority, and ${target.name} is recovered`);
    for (const machine of lost) {
      machine.powerCut();
      Object.assign(machine, { wasRemoved: true, isLost: true, isSwitchedOff: true });
    }
    if (lost.length === 0 || this.#prng.chance(0.4)) target.loseDisk();
    else target.powerCut();
    target.recovery = this.#recovery(target, lost, acceptsGaps);
    this.#cluster.clock.addTimer(this.#prng.int(100, 4_000), () => target.boot());
    return true;
  }

  /** Returns what the run is still waiting for, or null. */
  pending(): string | null {
    if (this.#isRecovering) return 'placement is not recovered';
    const running = this.#returned.find(({ state, isSwitchedOff }) => state !== 'down' && !isSwitchedOff);
    return running === undefined ? null : `${running.name} of an old placement group is running`;
  }

  observe(): void {
    for (const { member, isLost } of this.#cluster.placements) {
      if (member === null || isLost) continue;
      const { metaRecord, keyspaces, stores } = member.state;
      for (const name of counters) this.#highest.set(name, Math.max(this.#highest.get(name) ?? 0, metaRecord[name]));
      for (const { keyspaceId, name } of keyspaces.all()) {
        if (!name.startsWith('recovered-')) this.#define(`keyspace id ${keyspaceId}`, name);
      }
      for (const { storeId, directoryId } of stores.all()) this.#define(`store id ${storeId}`, directoryId);
    }
    for (const { store } of this.#cluster.running()) {
      for (const { shard, phase } of store.replicas.machines()) {
        if (phase !== 'normal') continue;
        this.#define(`id ${shard.shardId}`, `a shard of keyspace ${shard.keyspaceId}`);
        for (const { replicaId, storeId } of shard.replicas) {
          this.#define(`id ${replicaId}`, `the replica of shard ${shard.shardId} on store ${storeId}`);
        }
      }
    }
  }

  #define(id: string, meaning: string): void {
    const before = this.#meanings.get(id) ?? meaning;
    if (before !== meaning) throw new SafetyError(`${id} was used for ${before}, and again for ${meaning}`);
    this.#meanings.set(id, meaning);
  }

  #recovery(target: PlacementMachine, lost: readonly PlacementMachine[], acceptsGaps: boolean): Recovery {
    const { net, stores, environment } = this.#cluster;
    return {
      run: async (runtime, found) => {
        const dial = net.rpc.dial(target.name, runtime);
        const member = { memberId: target.memberId, address: target.address };
        for (;;) {
          const seed = must(stores[this.#prng.int(0, stores.length - 1)], 'a store');
          const options = { runtime, migration: placementMigration, dial, seeds: [seed.address], found, member };
          try {
            const plan = await planPlacementRecovery(options);
            // The administrator accepts absent stores, but waits for them if keys would be missing.
            if (acceptsGaps || plan.keyspaces.every(({ gaps }) => gaps === 0))
              return await applyPlacementRecovery(options, plan.planId);
          } catch (error) {
            if (!(error instanceof PlacementRecoveryError)) throw error;
            environment.log(`placement cannot be recovered yet: ${error.message}`);
          }
          await sleep(runtime, retryMs);
        }
      },
      done: ({ state, plan }) => {
        environment.log(`placement is recovered: ${JSON.stringify(plan)}`);
        this.#checkCounters(state);
        this.#isRecovering = false;
        // A store that has never registered may know only lost members, so the administrator reconfigures it.
        for (const machine of stores.filter(({ storeId, state }) => storeId === 0 && state === 'booting')) {
          machine.kill();
          machine.boot();
        }
        this.#cluster.placementRecoveries++;
        if (this.#prng.chance(0.7)) for (let i = 0; i < 2; i++) this.#changes.add();
        if (this.#prng.chance(0.7)) this.#reviveMember(lost);
      },
    };
  }

  /** The counters cover the ids that appear in no descriptor, such as those of sessions. */
  #checkCounters({ metaRecord }: ClusterState): void {
    for (const name of counters) {
      const highest = this.#highest.get(name) ?? 0;
      if (metaRecord[name] < highest) throw new SafetyError(`${name} went back from ${highest} to ${metaRecord[name]}`);
    }
  }

  #reviveMember(lost: readonly PlacementMachine[]): void {
    this.#cluster.clock.addTimer(this.#prng.int(0, 3_000), () => {
      // A further loss would leave no member that knows of these.
      if (this.#steps.length > 0 || this.#isRecovering) return;
      for (const machine of lost) {
        machine.isSwitchedOff = false;
        machine.boot();
        this.#returned.push(machine);
      }
    });
  }
}
