import { Prng } from '../../src/base/prng.js';
import { sleep } from '../../src/base/runtime.js';
import type { Machine, Storage } from '../../src/testing/machines/machine.js';
import { PlacementMachine } from '../../src/testing/machines/placement_machine.js';
import { StoreMachine } from '../../src/testing/machines/store_machine.js';
import type { SimCluster } from './cluster.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';

type Server = StoreMachine | PlacementMachine;

/** A copy is detectable once the witnesses know that its original has written this many more batches. */
const batchesAheadMin = 3;
/** Above the id of any store. */
const firstAlias = 10_000;

/** The clone of a removed store stays down, instead of coming back as a new store. */
class CloneMachine extends StoreMachine {
  override retire(): void {
    this.kill();
  }
}

/** Creates a stopped clone of a store's machine, with its current data and an address of its own. */
export function cloneStore(
  cluster: Pick<SimCluster, 'environment'>,
  original: StoreMachine,
  number: number,
): StoreMachine {
  const clone = new CloneMachine(`clone-${number}:1`, cluster.environment, number);
  clone.networkAlias = firstAlias + number;
  clone.copyIdentity(original);
  clone.restoreStorage(original.copyStorage());
  return clone;
}

/**
 * - `isolated`: no server learns of the starts, as in a crash loop.
 * - `accepted`: each run is recorded as accepted, as by a server that the simulation does not contain.
 */
export type StartKind = 'isolated' | 'accepted';

/**
 * Makes the next boot of a machine begin that many runs first, each of which writes to the log. They skip the rest
 * of a start. If the machine crashes meanwhile, its next boot continues with them.
 */
export function addStarts(machine: Machine, count: number, kind: StartKind): void {
  let remaining = count;
  machine.beforeRun = async (beginRun, log, runtime) => {
    for (; remaining > 0 && machine.beforeRun !== null; remaining--) {
      const tracker = await beginRun();
      if (kind === 'accepted') tracker.reportPosition();
      log.advance();
      await tracker.close();
      while (log.pendingSinceMs !== null) await sleep(runtime, 1);
    }
  };
}

export function hostIdOf(machine: Server): number {
  return machine instanceof StoreMachine ? machine.storeId : machine.memberId;
}

interface Copy {
  readonly original: Server;
  /** The process of the original when the copy was taken, and the position of its log. */
  readonly runtime: Machine['runtime'];
  readonly sequence: number;
  /** Whether the copy knows that its run was accepted. Otherwise many starts make it forget where it forked. */
  readonly wasAccepted: boolean;
  /** Identifies the servers of the original's kind, to notice when one is added or loses its disk. */
  readonly servers: string;
  /** Starts a process on the copy. Returns its machine, and a function that undoes the start. */
  readonly start: (earlierStarts: StartKind | null) => Started;
  /** Identifies the placement members, if the copy relies on their records. */
  members?: string;
  phase: 'taken' | 'saving' | 'saved' | Started;
}

interface Started {
  readonly machine: Machine;
  readonly undo: () => void;
}

/**
 * Restores old copies of disks and starts clones, one at a time and amid all other faults.
 *
 * A copy starts only when every peer has durably seen its original in a later state, because nothing can be
 * promised otherwise. No peer may then accept it, and it must exit. After a restore, the latest disk returns.
 * Placement may not know the original, and so follow the copy for a while. The original must survive that:
 * a machine reports every refusal of a directory that is not a copy.
 *
 * Some copies and some originals first start hundreds of times.
 */
export class DirectoryCopies {
  readonly #cluster: SimCluster;
  readonly #prng: Prng;
  readonly #startsPrng: Prng;
  readonly #mayRestoreMembers: boolean;
  #copy: Copy | null = null;
  #clones = 0;
  /** The machines of which a placement member may still follow a copy. */
  readonly #displaced = new Set<Server>();

  constructor(cluster: SimCluster, plan: Plan) {
    this.#cluster = cluster;
    this.#prng = new Prng(plan.copySeed);
    this.#startsPrng = new Prng(plan.copySeed + 1);
    // A recovery from an old copy of a member would lose what only that member's latest disk has.
    this.#mayRestoreMembers = plan.placementLosses === 0;
  }

  chance(probability: number): boolean {
    return this.#prng.chance(probability);
  }

  /** True while a process may run on a copy. No disk may be lost then. */
  get isRunning(): boolean {
    return typeof this.#copy?.phase === 'object';
  }

  restore(): boolean {
    const members = this.#cluster.placementMachines().filter(({ member }) => {
      // A sole voter needs no peer to lead, so its copy runs until a store reaches it.
      return this.#mayRestoreMembers && (member?.groupStatus().confState.voters.length ?? 0) >= 3;
    });
    const original = this.#choose([...this.#cluster.stores, ...members]);
    if (original === null) return false;
    if (this.#startsPrng.chance(0.2)) {
      original.powerCut();
      const isAccepted = this.#startsPrng.chance(0.5) && !this.#displaced.has(original);
      this.#addStarts(original, isAccepted ? 'accepted' : 'isolated');
      original.boot();
      return true;
    }
    const old = original.copyStorage();
    const hostId = hostIdOf(original);
    const swap = (storage: Storage, kind: StartKind | null): void => {
      original.restoreStorage(storage);
      original.beforeRun = null;
      if (kind !== null) this.#addStarts(original, kind);
      original.boot();
    };
    return this.#take(original, (kind) => {
      original.powerCut();
      const latest = original.copyStorage();
      swap(old, kind);
      const undo = (): void => {
        // A server that was removed meanwhile has no use for its disk.
        if (hostIdOf(original) !== hostId || (original instanceof PlacementMachine && original.wasRemoved)) return;
        original.kill();
        swap(latest, this.#startsPrng.chance(0.3) ? 'isolated' : null);
      };
      return { machine: original, undo };
    });
  }

  clone(): boolean {
    const original = this.#choose(this.#cluster.stores);
    if (original === null) return false;
    const clone = cloneStore(this.#cluster, original, ++this.#clones);
    if (this.#prng.chance(0.5)) clone.advertiseAddress = original.address;
    return this.#take(original, (kind) => {
      if (kind !== null) this.#addStarts(clone, kind);
      clone.boot();
      return { machine: clone, undo: () => clone.kill() };
    });
  }

  /** Moves the current copy on to its next phase, if it is due. @throws SafetyError */
  observe(): void {
    const copy = this.#copy;
    if (copy === null) return;
    const { original, phase } = copy;
    const hasOtherMembers = copy.members !== undefined && copy.members !== this.#listMembers();
    if (this.#listServers(original) !== copy.servers || hasOtherMembers) this.#finish();
    else if (typeof phase === 'object') {
      const { machine } = phase;
      const accepted = machine.ancestry?.present().acceptedSequence ?? 0;
      if (accepted > 0) throw new SafetyError(`a peer has accepted the copy of ${original.name}`);
      if (machine !== original && machine.state === 'down') this.#finish();
    } else if (original.expectedFaults.has('corruption')) this.#finish();
    else if (phase === 'taken') this.#awaitWitnesses(copy);
    else if (phase === 'saved' && this.#prng.chance(0.2)) this.#start(copy);
  }

  /** Discards a copy that has not started, and the remaining added starts. A copy that runs must still be refused. */
  end(): void {
    if (!this.isRunning) this.#copy = null;
    for (const machine of this.#cluster.machines) machine.beforeRun = null;
  }

  /** Returns what the end of the run still waits for, or null. */
  pending(): string | null {
    return this.#copy === null ? null : `the copy of ${this.#copy.original.name} is not refused`;
  }

  #choose<T extends Server>(machines: readonly T[]): T | null {
    const machine = machines[this.#prng.int(0, machines.length - 1)];
    const isFit = machine?.state === 'running' && !machine.expectedFaults.has('corruption');
    return this.#copy === null && isFit ? machine : null;
  }

  #take(original: Server, start: Copy['start']): true {
    const { runtime, raftLog } = original;
    const sequence = raftLog?.syncedSequence ?? 0;
    const wasAccepted = this.#serversLike(original).some((one) => original.ancestry?.isAnchored('peer', hostIdOf(one)));
    const servers = this.#listServers(original);
    this.#copy = { original, runtime, sequence, wasAccepted, servers, start, phase: 'taken' };
    this.#cluster.environment.log(`the disk of ${original.name} is copied`);
    return true;
  }

  #awaitWitnesses(copy: Copy): void {
    const { original } = copy;
    if (original.runtime !== copy.runtime) {
      this.#finish();
      return;
    }
    const trackers = this.#serversLike(original).flatMap((one) => (one === original ? [] : [one.ancestry]));
    const positions = trackers.map((tracker) => tracker?.peers.recall(hostIdOf(original))?.anchored?.sequence ?? 0);
    const known = copy.sequence + batchesAheadMin;
    if (Math.min(...positions) < known) return;
    const members = this.#cluster.placementMachines().map(({ ancestry }) => ancestry);
    const doMembersKnow = members.every(
      (one) => (one?.stores.recall(hostIdOf(original))?.anchored?.sequence ?? 0) >= known,
    );
    if (
      original instanceof StoreMachine &&
      this.#mayRestoreMembers &&
      !this.#displaced.has(original) &&
      doMembersKnow
    ) {
      copy.members = this.#listMembers();
      trackers.push(...members);
    }
    copy.phase = 'saving';
    // A witness that crashes while it saves may never complete the call.
    this.#cluster.clock.addTimer(3_000, () => {
      if (this.#copy === copy && copy.phase === 'saving') this.#finish();
    });
    void Promise.all(trackers.map(async (tracker) => tracker?.save())).then((results) => {
      if (results.every((isSaved) => isSaved === true)) copy.phase = 'saved';
    });
  }

  #start(copy: Copy): void {
    this.#cluster.environment.log(`the copy of ${copy.original.name} starts`);
    if (copy.original instanceof StoreMachine && copy.members === undefined) this.#displaced.add(copy.original);
    const started = copy.start(this.#chooseStarts(copy));
    copy.phase = started;
    started.machine.onRefused = () => this.#finish();
  }

  /** A witness that admits a copy with hundreds of accepted runs can no longer recognize the original. */
  #chooseStarts(copy: Copy): StartKind | null {
    if (!copy.wasAccepted || this.#startsPrng.chance(0.5)) return null;
    // Stores hear of a member's copy only from a leader that has admitted it.
    return copy.original instanceof PlacementMachine || copy.members !== undefined ? 'accepted' : 'isolated';
  }

  #addStarts(machine: Machine, kind: StartKind): void {
    const count = this.#startsPrng.int(100, 300);
    this.#cluster.environment.log(`${machine.name} starts ${count} times, ${kind}`);
    addStarts(machine, count, kind);
  }

  #listMembers(): string {
    return this.#cluster.placementMachines().map(hostIdOf).join();
  }

  #finish(): void {
    const phase = this.#copy?.phase;
    this.#copy = null;
    if (typeof phase !== 'object') return;
    this.#cluster.environment.log(`the copy on ${phase.machine.name} is discarded`);
    phase.machine.onRefused = null;
    phase.undo();
  }

  #serversLike(server: Server): readonly Server[] {
    return server instanceof StoreMachine ? this.#cluster.stores : this.#cluster.placementMachines();
  }

  #listServers(server: Server): string {
    return this.#serversLike(server).map(hostIdOf).join();
  }
}
