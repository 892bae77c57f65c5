import { must } from '../../src/base/assert.js';
import type { Prng } from '../../src/base/prng.js';
import { toError } from '../../src/base/thrown.js';
import type { SkerryClient } from '../../src/client/index.js';
import { Partitioning, type Replica, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { encodeKey, inRange, keyAfter, rangesOverlap } from '../../src/model/encoded_key.js';
import { replicaOn } from '../../src/model/shard_rules.js';
import { initialPosition } from '../../src/model/initial_position.js';
import type { Machine } from '../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { preparesMerge } from '../../store/replicas/displacements.js';
import { getEpoch, sameEpoch, toConfState } from '../../store/shard/descriptor.js';
import type { ShardStateMachine } from '../../store/shard/shard_state_machine.js';
import { describeShard, type SimCluster } from './cluster.js';
import { createSource, pick } from './draws.js';
import { findOwner, type LifecycleOracle } from './lifecycle_oracle.js';
import type { Plan } from './plan.js';
import { orNull } from './scenarios/stage.js';
import { LivenessError } from './verdict.js';
import type { SimClient, Workload } from './workload.js';

/** It allows for an abandoned snapshot claim, the removal of a stale replica and several elections. */
const progressMs = 60_000;
const pollMs = 100;
/** The servers are drawn again if most keys would lose their majority, because little would be checked. */
const serverDrawsMax = 8;
/** The narrowest hash shard has one of 16,384 slots. */
const probeCandidatesMax = 1_000_000;

interface Probe {
  readonly key: Buffer;
  /** Reads and writes the key. It rejects if either fails. */
  readonly access: (skerry: SkerryClient) => Promise<void>;
}

/**
 * Checks that a majority suffices. At the instant at which the other faults end, some servers fail, and they
 * stay down for as long as the check lasts. A new client must then read and write every key whose shard has a
 * majority: the keys of the workload, and one key in each shard that has none of them.
 *
 * A voter counts if its store is up, even if the replica lags, is empty or does not exist yet. Only an
 * injected disk fault disqualifies it. Placement keeps its majority, because a new client needs routes.
 *
 * The exceptions to rule 6 are exempt, and counted apart (docs/guarantees.md): a store that has missed a split
 * waits for a parent without a majority if it has also missed a merge, or if the new half has committed nothing.
 */
export class ProgressCheck {
  /** The number of keys that were served while servers were down, and of those that were exempt. */
  readonly counts = { served: 0, withoutMajority: 0, blockedByParent: 0 };
  readonly #cluster: SimCluster;
  readonly #plan: Plan;
  readonly #workload: Workload;
  readonly #history: LifecycleOracle;
  readonly #prng: Prng;
  #down = new Set<Machine>();

  constructor(cluster: SimCluster, plan: Plan, workload: Workload, history: LifecycleOracle, seed: number) {
    this.#cluster = cluster;
    this.#plan = plan;
    this.#workload = workload;
    this.#history = history;
    this.#prng = createSource(seed, 'progress');
  }

  /** Call it directly after the faults were repaired. @throws LivenessError */
  async run(observe: () => void): Promise<void> {
    const { net, environment } = this.#cluster;
    const client = this.#workload.newClient();
    const probes = this.#listProbes(client);
    for (let draw = 0; draw < serverDrawsMax; draw++) {
      this.#down = this.#chooseServers();
      if (2 * probes.filter(({ key }) => this.#findExemption(key) === null).length > probes.length) break;
    }
    for (const machine of this.#down) this.#takeDown(machine);
    await this.#awaitProbes(client, probes, observe);
    client.kill();
    environment.log('the progress check ends');
    net.healAll();
    for (const machine of this.#down) {
      machine.isSwitchedOff = false;
      machine.resume();
      machine.boot();
    }
  }

  #chooseServers(): Set<Machine> {
    const { stores, placements } = this.#cluster;
    const { rates, placementLosses } = this.#plan;
    // A server that runs on a copy of its disk must be able to learn that, and to return on the latest one.
    const isOriginal = ({ onRefused }: Machine): boolean => onRefused === null;
    const chosen = new Set<Machine>([pick(this.#prng, stores.filter(isOriginal))]);
    if (stores.length > 3 && this.#prng.chance(0.3)) chosen.add(pick(this.#prng, stores.filter(isOriginal)));
    const hasFixedMembers = rates.addMember + rates.removeMember + placementLosses === 0;
    if (hasFixedMembers && placements.length >= 3 && placements.every(isOriginal))
      chosen.add(pick(this.#prng, placements));
    return chosen;
  }

  #takeDown(machine: Machine): void {
    const { net, machines, environment } = this.#cluster;
    const how = pick(this.#prng, ['off', 'off', 'paused', 'isolated'] as const);
    environment.log(`${machine.name} stays ${how} during the progress check`);
    switch (how) {
      case 'off':
        machine.powerCut();
        machine.isSwitchedOff = true;
        return;
      case 'paused':
        machine.pause();
        return;
      case 'isolated':
        // Clients still reach it.
        for (const { name } of machines.filter((other) => other !== machine)) {
          net.cut(name, machine.name);
          net.cut(machine.name, name);
        }
    }
  }

  async #awaitProbes(client: SimClient, probes: readonly Probe[], observe: () => void): Promise<void> {
    const { clock, environment } = this.#cluster;
    /** The probes that have not succeeded, with the time since which their shards have had a majority. */
    const pending = new Map(probes.map((probe) => [probe, clock.nowMs]));
    const connected = client.connect();
    const repeat = async (probe: Probe): Promise<void> => {
      while ((await orNull(probe.access(await connected))) === null) await client.pause(pollMs);
      pending.delete(probe);
      this.counts.served++;
    };
    for (const probe of pending.keys()) repeat(probe).catch((error: unknown) => environment.unexpected(toError(error)));
    for (let isWaiting = true; isWaiting;) {
      await clock.advance(pollMs);
      observe();
      isWaiting = false;
      for (const [probe, sinceMs] of pending) {
        if (this.#findExemption(probe.key) !== null) pending.set(probe, clock.nowMs);
        else if (clock.nowMs - sinceMs < progressMs) isWaiting = true;
        else throw new LivenessError(this.#describeFailure(probe));
      }
    }
    for (const { key } of pending.keys()) this.counts[must(this.#findExemption(key), 'an exemption')]++;
  }

  #listProbes(client: SimClient): Probe[] {
    const probes = this.#workload
      .keys()
      .map((key): Probe => ({ key: Buffer.from(key), access: (skerry) => this.#workload.touch(client, skerry, key) }));
    for (const shard of this.#history.listLiveShards(this.#cluster.keyspaceId)) {
      if (probes.some(({ key }) => this.#contains(shard, key))) continue;
      const key = this.#findKeyIn(shard);
      const access = async (skerry: SkerryClient): Promise<void> => {
        await skerry.get(key);
        // A delete passes through the log like any write, and leaves nothing for other clients to see.
        await skerry.delete(key);
      };
      probes.push({ key, access });
    }
    return probes;
  }

  #findKeyIn(shard: Shard): Buffer {
    if (this.#plan.isOrdered) return keyAfter(shard.startKey);
    for (let number = 0; number < probeCandidatesMax; number++) {
      const key = Buffer.from(`probe-${number}`);
      if (this.#contains(shard, key)) return key;
    }
    throw new Error(`no key hashes into shard ${shard.shardId}`);
  }

  #findExemption(key: Buffer): 'withoutMajority' | 'blockedByParent' | null {
    const needed = this.#listNeededShards(this.#encode(key));
    if (!needed.every((shard) => hasMajority(shard, this.#listAvailable(shard)))) return 'withoutMajority';
    return needed.every((shard) => this.#canCommit(shard, [])) ? null : 'blockedByParent';
  }

  #listNeededShards(key: Buffer): Shard[] {
    const { keyspaceId } = this.#cluster;
    const shards = this.#history.listDescriptors(keyspaceId);
    const reachable = this.#cluster
      .running()
      .flatMap(({ machine, store }) => (this.#down.has(machine) ? [] : [...store.replicas.machines()]))
      .flatMap(({ shard, phase }) => (phase !== 'uninitialized' && shard.keyspaceId === keyspaceId ? [shard] : []));
    // If only the failed stores know that a change is committed, the previous voters must commit it again.
    const owners = [findOwner(shards, key), findOwner(reachable, key)].filter((shard) => shard !== undefined);
    // Only the log of its target decides a prepared merge.
    const targets = owners.flatMap(({ merge }) =>
      [...shards, ...reachable].filter(
        ({ shardId, epoch }) => shardId === merge?.into?.shardId && sameEpoch(epoch, merge.into.epoch),
      ),
    );
    return [...owners, ...targets];
  }

  /** Shards that only wait for each other are not exempt, so those in `waiting` block nothing. */
  #canCommit(shard: Shard, waiting: readonly number[]): boolean {
    if (waiting.includes(shard.shardId)) return true;
    const isUnblocked = (replica: Replica): boolean =>
      [...this.#listBlockers(shard, replica), ...this.#listAwaitedParents(shard, replica)].every((other) =>
        this.#canCommit(other, [...waiting, shard.shardId]),
      );
    return hasMajority(shard, this.#listAvailable(shard).filter(isUnblocked));
  }

  /** Returns the live shards that an empty replica waits for, because rule 6 cannot make room on its store. */
  #listBlockers(shard: Shard, { storeId }: Replica): Shard[] {
    const machine = this.#cluster.stores.find((one) => one.storeId === storeId);
    const replicas = machine?.store?.replicas;
    if (machine === undefined || replicas === undefined || replicas.machine(shard.shardId)?.hasRows === true) return [];
    const outdated = [...replicas.machines()].filter(
      (one) => one.shard.keyspaceId === shard.keyspaceId && getEpoch(one.shard).version < getEpoch(shard).version,
    );
    const overlapped = outdated.filter((one) => one.shardId !== shard.shardId && overlap(one.shard, shard));
    // A source stays for its target, which need not overlap the shard itself.
    const isBehindSource = overlapped.some((one) => mayBeSource(machine, one));
    if (!isBehindSource && this.#hasCommitted(shard)) return [];
    const isBlocker = (descriptor: Shard): boolean =>
      (isBehindSource ? outdated : overlapped).some(
        (one) => replicaOn(descriptor, storeId)?.replicaId === one.replicaId,
      );
    // A removed replica stays until placement knows of its removal, because its vote may be needed until then.
    const recorded = this.#cluster.shards().filter(isBlocker);
    return this.#history
      .listLiveShards(shard.keyspaceId)
      .filter((parent) => isBlocker(parent) || recorded.some(({ shardId }) => shardId === parent.shardId));
  }

  /** Returns the parent of a half that has committed nothing, if it must reach the store first (new_halves.ts). */
  #listAwaitedParents(half: Shard, { storeId }: Replica): Shard[] {
    const replicas = this.#cluster.stores.find((one) => one.storeId === storeId)?.store?.replicas;
    const { version, confVer } = getEpoch(half);
    if (replicas === undefined || version <= 1 || half.startKey.length === 0 || this.#hasCommitted(half)) return [];
    const precedes = (one: Shard): boolean =>
      one.keyspaceId === half.keyspaceId && Buffer.compare(one.endKey, half.startKey) === 0;
    const isPastSplit = (one: Shard): boolean => precedes(one) && getEpoch(one).version >= version;
    const hasArrived = [...replicas.machines()].some(
      ({ hasRows, shard }) => hasRows && (shard.shardId === half.shardId || isPastSplit(shard)),
    );
    const hasChanged = this.#cluster
      .shards()
      .some(
        (record) => isPastSplit(record) && (getEpoch(record).version > version || getEpoch(record).confVer > confVer),
      );
    return hasArrived || hasChanged ? [] : this.#history.listLiveShards(half.keyspaceId).filter(precedes);
  }

  #hasCommitted({ shardId }: Shard): boolean {
    return this.#cluster
      .running()
      .filter(({ machine }) => !this.#down.has(machine))
      .some(({ store }) => (store.replicas.machine(shardId)?.applied.index ?? 0) > initialPosition.index);
  }

  #listAvailable(shard: Shard): Replica[] {
    return shard.replicas.filter((replica) => this.#isAvailable(shard, replica));
  }

  #isAvailable(shard: Shard, { storeId, replicaId }: Replica): boolean {
    const machine = this.#cluster.stores.find((one) => one.storeId === storeId);
    if (machine === undefined || this.#down.has(machine) || this.#history.lostReplicaIds.has(replicaId)) return false;
    // The store's copy of these keys may have been corrupted before a split gave them to this shard.
    return ![...(machine.store?.replicas.quarantined() ?? [])].some((one) => overlap(one.shard, shard));
  }

  #describeFailure({ key }: Probe): string {
    const shards = this.#history.listDescriptors(this.#cluster.keyspaceId);
    const owner = must(findOwner(shards, this.#encode(key)), 'the shard of a key');
    const down = [...this.#down].map(({ name }) => name).join(' and ');
    return (
      `without ${down}, shard ${owner.shardId} has a majority but does not serve ` +
      `${JSON.stringify(key.toString('latin1'))}: ${describeShard(owner)}\n${this.#cluster.describe()}`
    );
  }

  #contains({ startKey, endKey }: Shard, key: Buffer): boolean {
    return inRange(this.#encode(key), startKey, endKey);
  }

  #encode(key: Buffer): Buffer {
    return encodeKey(this.#plan.isOrdered ? Partitioning.RANGE : Partitioning.HASH, key);
  }
}

function hasMajority(shard: Shard, available: readonly Replica[]): boolean {
  const { voters, votersOutgoing } = toConfState(shard);
  const isMajorityOf = (ids: readonly number[]): boolean =>
    2 * available.filter(({ replicaId }) => ids.includes(replicaId)).length > ids.length;
  return isMajorityOf(voters) && (votersOutgoing.length === 0 || isMajorityOf(votersOutgoing));
}

function mayBeSource({ raftLog }: StoreMachine, { shardId, applied, isMerging }: ShardStateMachine): boolean {
  const log = raftLog?.group(shardId);
  if (isMerging || log === undefined || log.lastIndex() <= applied.index) return isMerging;
  const tail = log.entries(applied.index + 1, log.lastIndex() + 1, Infinity);
  return typeof tail !== 'string' && tail.some(preparesMerge);
}

function overlap(a: Shard, b: Shard): boolean {
  return a.keyspaceId === b.keyspaceId && rangesOverlap(a.startKey, a.endKey, b.startKey, b.endKey);
}
