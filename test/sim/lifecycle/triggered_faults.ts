import type { Prng } from '../../../src/base/prng.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import type { SimCluster } from '../cluster.js';
import { pick } from '../draws.js';
import type { PlacementLoss } from '../placement_loss.js';
import type { ReplicaEvent } from '../replica_events.js';
import type { Profile, TriggeredFaultName } from './profiles.js';

type Link = readonly [from: Machine, to: Machine];
type Repair = () => void;

/** The probability of a fault after a trigger, and in a step without one. */
const triggerRate = 0.25;
const stepRate = 0.015;
const dataLossRate = 0.15;
/** A fault follows its trigger within an engine write, a sync, a round trip or a tick. */
const delaysMs = [0.1, 2, 20, 150];
/** Nothing happens while all stores or placement are down, so they return soon. */
const outageMsMax = 300;

/** Injects the faults of a profile, most of them directly after a step of a replica and on its store. */
export class TriggeredFaults {
  count = 0;
  readonly #cluster: SimCluster;
  readonly #profile: Profile;
  readonly #placementLoss: PlacementLoss;
  readonly #prng: Prng;
  readonly #repairs = new Map<Repair, { readonly name: TriggeredFaultName; readonly shardId: number }>();
  readonly #cuts = new Set<readonly Link[]>();
  /** A stall without a store affects all replicas of the shard. */
  readonly #stalls = new Set<{ readonly shardId: number; readonly storeId: number | null }>();
  #storeWithLoss: StoreMachine | null = null;
  #isActive = false;

  constructor(cluster: SimCluster, profile: Profile, placementLoss: PlacementLoss, prng: Prng) {
    this.#placementLoss = placementLoss;
    this.#cluster = cluster;
    this.#profile = profile;
    this.#prng = prng;
  }

  step(): void {
    this.#isActive = true;
    const shards = this.#cluster.shards();
    if (shards.length === 0) return;
    // The stall of a shard that was merged away would only keep other faults from starting.
    for (const [repair, { name, shardId }] of this.#repairs) {
      if (name === 'stallShard' && !shards.some((shard) => shard.shardId === shardId)) repair();
    }
    if (this.#prng.chance(stepRate))
      this.#inject(pick(this.#prng, this.#cluster.stores), pick(this.#prng, shards).shardId);
  }

  /** Ends all faults. No other one begins before the next step. */
  repair(): void {
    this.#isActive = false;
    for (const repair of this.#repairs.keys()) repair();
  }

  onEvent({ name, storeId, shardId, shard }: ReplicaEvent): void {
    const prng = this.#prng;
    if (!this.#isActive || !this.#profile.triggers.includes(name) || !prng.chance(triggerRate)) return;
    const { stores, clock } = this.#cluster;
    const victim = prng.chance(0.7) ? stores.find((one) => one.storeId === storeId) : pick(prng, stores);
    const targetId = shard?.merge?.into?.shardId;
    const affectedId = targetId !== undefined && prng.chance(0.4) ? targetId : shardId;
    const delayMs = prng.random() * pick(prng, delaysMs);
    if (victim !== undefined) clock.addTimer(delayMs, () => this.#inject(victim, affectedId));
  }

  isStalled(shardId: number, storeId: number): boolean {
    for (const stall of this.#stalls) {
      if (stall.shardId === shardId && (stall.storeId ?? storeId) === storeId) return true;
    }
    return false;
  }

  #inject(victim: StoreMachine, shardId: number): void {
    if (!this.#isActive || victim.state === 'down') return;
    if (victim.state === 'running' && this.#prng.chance(dataLossRate)) this.#loseData(victim, shardId);
    const { faults, concurrentFaultsMax, faultMsMax } = this.#profile;
    if (this.#repairs.size >= concurrentFaultsMax) return;
    const { clock, environment } = this.#cluster;
    const name = pick(this.#prng, faults);
    const isOutage = name === 'outage' || name === 'killPlacement';
    const durationMs = this.#prng.int(10, isOutage ? outageMsMax : faultMsMax);
    environment.log(
      `fault ${name} of ${victim.name} (store ${victim.storeId}) at shard ${shardId} for ${durationMs} ms`,
    );
    this.count++;
    const undo = this.#begin(name, victim, shardId);
    const repair = (): void => {
      if (this.#repairs.delete(repair)) undo();
    };
    this.#repairs.set(repair, { name, shardId });
    clock.addTimer(durationMs, repair);
  }

  /** Three replicas must survive the loss of any data on one store, at any time. */
  #loseData(victim: StoreMachine, shardId: number): void {
    const { dataLoss } = this.#profile;
    if (dataLoss === 'disk' && this.#storeWithLoss === null) victim.retire();
    this.#storeWithLoss ??= victim;
    if (dataLoss !== 'rows' || this.#storeWithLoss !== victim) return;
    const { name, store, storeId, runtime } = victim;
    const replica = store?.replicas.machine(shardId);
    if (replica?.phase !== 'normal' || runtime?.isPaused !== false) return;
    this.#cluster.environment.log(`${name} finds corrupt rows in shard ${shardId}`);
    this.#cluster.corruptedStoreIds.add(storeId);
    store?.replicas.reportCorruption(shardId, replica.replicaId);
  }

  #begin(name: TriggeredFaultName, victim: StoreMachine, shardId: number): Repair {
    const { stores, placements, machines } = this.#cluster;
    switch (name) {
      case 'kill':
      case 'powerCut':
        return stopMachines([victim], name);
      case 'outage':
        return stopMachines(stores, 'powerCut');
      case 'killPlacement':
        return stopMachines(
          placements.filter(({ member }) => member?.leading),
          'kill',
        );
      case 'losePlacement':
      case 'losePlacementInOutage': {
        // In an outage, the rebuild sees only the victim, which may be ahead of all other stores.
        const isOutage = name === 'losePlacementInOutage';
        this.#placementLoss.lose({ acceptsGaps: isOutage });
        return stopMachines(isOutage ? stores.filter((one) => one !== victim) : [], 'powerCut');
      }
      case 'pause':
        victim.pause();
        return () => victim.resume();
      case 'slowSync':
        return this.#slowDown(victim);
      case 'tornSync': {
        // Unsynced writes accumulate before the power fails.
        const speedUp = this.#slowDown(victim);
        return () => {
          speedUp();
          victim.powerCut();
          victim.boot();
        };
      }
      case 'stallShard':
      case 'stallReplica': {
        const stall = { shardId, storeId: name === 'stallShard' ? null : victim.storeId };
        this.#stalls.add(stall);
        return () => void this.#stalls.delete(stall);
      }
      case 'isolate':
        return this.#separate(victim, machines);
      case 'cutFromStores':
        return this.#separate(victim, stores);
      case 'cutFromPlacement':
        return this.#separate(victim, placements);
      case 'cutPair':
        return this.#separate(victim, [pick(this.#prng, stores)]);
      case 'cutInbound':
        return this.#cut(stores.map((other) => [other, victim]));
    }
  }

  #slowDown(victim: Machine): Repair {
    victim.slowSyncMs = pick(this.#prng, [30, 300, 1_500]);
    victim.slowReadMs = victim.slowSyncMs / 10;
    return () => {
      victim.slowSyncMs = 0;
      victim.slowReadMs = 0;
    };
  }

  #separate(victim: Machine, others: readonly Machine[]): Repair {
    return this.#cut(
      others.flatMap((other): Link[] => [
        [victim, other],
        [other, victim],
      ]),
    );
  }

  #cut(links: readonly Link[]): Repair {
    const { net } = this.#cluster;
    const applyCuts = (): void => {
      for (const [from, to] of [...this.#cuts].flat()) if (from !== to) net.cut(from.name, to.name);
    };
    this.#cuts.add(links);
    applyCuts();
    return () => {
      this.#cuts.delete(links);
      net.healAll();
      applyCuts();
    };
  }
}

function stopMachines(machines: readonly Machine[], how: 'kill' | 'powerCut'): Repair {
  for (const machine of machines) machine[how]();
  return () => {
    for (const machine of machines) machine.boot();
  };
}
