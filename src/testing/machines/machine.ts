import { assert, must } from '../../base/assert.js';
import { silentLogger } from '../../base/logger.js';
import { Prng } from '../../base/prng.js';
import { toError } from '../../base/thrown.js';
import { MemoryEngine } from '../../storage/memory/memory_engine.js';
import { resolveRaftTiming } from '../../consensus/host/options.js';
import { type AncestryOptions, AncestryTracker } from '../../consensus/log/ancestry/ancestry_tracker.js';
import { openRaftLog, type RaftLog } from '../../consensus/log/raft_log.js';
import { type DiskOperation, MemoryDisk } from '../simulated/memory_disk.js';
import { type MemoryNetwork, MemoryTransport } from '../simulated/memory_network/memory_network.js';
import { type VirtualClock, VirtualRuntime } from '../simulated/virtual_runtime.js';
import type { Name, SimNet } from './net.js';

export interface MachineEnvironment {
  readonly clock: VirtualClock;
  readonly net: SimNet;
  /** The addresses of the initial placement members. */
  readonly placementAddresses: readonly string[];
  /** The placement addresses to configure for a process that starts now. */
  placementSeeds(): readonly string[];
  readonly clockDrift: number;
  readonly syncMs: number;
  /** The disk size of each machine. The default is small, so that faults can fill the disk. */
  readonly diskBytes?: number | undefined;
  /** The token of all clients, if the cluster requires authentication. */
  token?: string;
  /** Records an event in the trace. */
  log(event: string): void;
  /** Reports that a process exited although no injected fault explains it. */
  unexpected(error: Error): void;
}

/** A snapshot of what a machine has stored. */
export interface Storage {
  readonly disk: MemoryDisk;
  readonly rows: MemoryEngine['contents'];
}

/** The error with which a simulated server exits if its data directory is a copy. */
export class CopiedDirectoryError extends Error {
  override readonly name = 'CopiedDirectoryError';
}

export const diskBytes = 64 * 1024 * 1024;
/** A store rejects writes if it has less free space than this. */
export const diskReserveBytes = 1024 * 1024;
export const logDirectory = '/raftlog';
const segmentBytes = 64 * 1024;
/** How long the supervisor waits before it restarts a process that has exited. */
const restartAfterMs = 200;
/** The duration of a disk operation other than a sync, in ms. */
const operationMs = 0.05;

/**
 * A simulated machine with a disk, a storage engine, its own clock and at most one process. A supervisor
 * restarts the process when it exits by itself.
 *
 *   down ─boot─▶ booting ─▶ running ─(power cut, kill, fatal error)─▶ down
 *                              └─ pause / resume
 */
export abstract class Machine {
  readonly name: Name;
  /** The address at which the next process listens. Change it only while the machine is down. */
  address: string;
  protected readonly environment: MachineEnvironment;
  protected readonly prng: Prng;
  disk: MemoryDisk;
  engine: MemoryEngine;
  runtime: VirtualRuntime | null = null;
  /** The ancestry tracker of the current process. */
  ancestry: AncestryTracker | null = null;
  /** The setting accept_restore. */
  acceptRestore: string | undefined;
  /** Called instead of the supervisor when the process exits because its directory is a copy. */
  onRefused: (() => void) | null = null;
  /** Runs before each process begins its run, and can use `beginRun` to add starts cheaply. */
  beforeRun:
    ((beginRun: () => Promise<AncestryTracker>, log: RaftLog, runtime: VirtualRuntime) => Promise<void>) | null = null;
  /** If not 0, the id under which the Raft network knows this machine, which is a clone. */
  networkAlias = 0;
  /** The setting `raft.leases`, from the next start on. */
  usesLeases = false;
  state: 'down' | 'booting' | 'running' = 'down';
  /** While true, the machine does not boot. */
  isSwitchedOff = false;
  /** The injected faults that allow the process to exit. */
  readonly expectedFaults = new Set<'failedSync' | 'fullDisk' | 'corruption' | 'joining'>();
  /** The minimum duration of each sync, in ms. */
  slowSyncMs = 0;
  /** The mean delay of the engine's reads, in ms. With a delay, they complete out of order. */
  slowReadMs = 0;
  /** How far the machine's wall clock is ahead. Unlike a step of the runtime's clock, it survives a restart. */
  #clockErrorMs = 0;
  #failSyncs = false;
  protected logPath = logDirectory;
  /** Callbacks for when the process starts serving or exits. */
  readonly #waiting: (() => void)[] = [];

  constructor(name: Name, environment: MachineEnvironment, seed: number) {
    this.name = name;
    this.address = name;
    this.environment = environment;
    this.prng = new Prng(seed);
    this.disk = this.#newDisk();
    this.engine = this.newEngine();
  }

  /** Starts the process without waiting for it. The machine handles a failure to start. */
  boot(): void {
    if (this.state !== 'down' || this.isSwitchedOff) return;
    this.state = 'booting';
    const { clockDrift, clock } = this.environment;
    const rate = 1 + clockDrift * (2 * this.prng.random() - 1);
    const runtime = new VirtualRuntime(clock, this.prng.nextU32(), { rate, offsetMs: this.prng.int(1, 1_000_000) });
    runtime.stepWall(this.#clockErrorMs);
    this.runtime = runtime;
    this.environment.log(`${this.name} boots`);
    this.startProcess(runtime).then(
      () => {
        if (this.runtime !== runtime) return;
        this.#setState('running');
        this.environment.log(`${this.name} is serving`);
      },
      (error: unknown) => this.#onExit(runtime, toError(error)),
    );
  }

  /** Resolves when a booting process has started serving or has exited. */
  async booted(): Promise<void> {
    if (this.state === 'booting') await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  /** Cuts the power. Data that was not synced may be lost. */
  powerCut(): void {
    if (this.state === 'down') return;
    this.#crash('loses power');
    this.disk.powerCut();
    this.engine = this.engine.crash(() => this.prng.random());
  }

  /** Kills the process. The machine stays up, so no written data is lost. */
  kill(): void {
    if (this.state === 'down') return;
    this.#crash('is killed');
    this.disk.killProcess();
    this.engine = this.engine.kill();
  }

  /** Pauses the event loop. The clocks keep running. */
  pause(): void {
    this.#stall('is paused', (runtime) => runtime.pause());
  }

  /** Suspends the whole machine, which also stops its monotonic clock. */
  sleep(): void {
    this.#stall('sleeps', (runtime) => runtime.sleep());
  }

  /** Pauses the machine together with all its clocks, as a live migration does. */
  halt(): void {
    this.#stall('is halted with its clocks', (runtime) => runtime.halt());
  }

  resume(): void {
    if (this.runtime?.isPaused !== true) return;
    this.environment.log(`${this.name} resumes`);
    this.runtime.resume();
  }

  /** Sets the wall clock `errorMs` ahead of the true time, for this process and for later ones. */
  setClockError(errorMs: number): void {
    this.runtime?.stepWall(errorMs - this.#clockErrorMs);
    this.#clockErrorMs = errorMs;
    this.environment.log(`the clock of ${this.name} is off by ${errorMs} ms`);
  }

  /** Makes the next sync fail. The process must then exit. */
  failNextSync(): void {
    this.#failSyncs = true;
    this.expectedFaults.add('failedSync');
  }

  /** Replaces the disk with an empty one. */
  loseDisk(): void {
    if (this.state !== 'down') this.powerCut();
    this.disk = this.#newDisk();
    this.engine = this.newEngine();
    this.expectedFaults.clear();
    this.environment.log(`${this.name} loses its disk`);
  }

  /** Takes a snapshot of the disk and the engine, as of a virtual machine. */
  copyStorage(): Storage {
    return { disk: this.disk.clone(), rows: this.engine.contents.copy() };
  }

  /** Replaces the disk and the engine of a stopped machine with a snapshot, which stays unchanged. */
  restoreStorage({ disk, rows }: Storage): void {
    assert(this.state === 'down', 'the machine is stopped');
    this.disk = disk.clone(this.#diskOptions());
    this.#interceptSyncs(this.disk);
    this.engine = this.newEngine(rows.copy());
  }

  /** Creates what a process needs to run Raft: a mounted disk, a log, and a transport on `network`. */
  protected async raftParts(
    runtime: VirtualRuntime,
    network: MemoryNetwork,
    host: { readonly hostId: number; readonly clusterId: number; readonly incarnation: number },
    origin: Pick<AncestryOptions, 'wasRegistered' | 'generation'>,
  ) {
    const common = { runtime, logger: silentLogger };
    const { disk, log } = await this.openLog(runtime, this.logPath);
    const beginRun = (): Promise<AncestryTracker> =>
      AncestryTracker.open({
        ...common,
        ...origin,
        disk,
        directory: this.logPath,
        log,
        acceptRestore: this.acceptRestore,
        copyError: (evidence) => new CopiedDirectoryError(`the directory of ${this.name} is a copy: ${evidence}`),
        fatal: this.fatal(runtime),
      });
    if (this.beforeRun !== null) await this.beforeRun(beginRun, log, runtime);
    const ancestry = await beginRun();
    this.ancestry = ancestry;
    const alias = this.networkAlias === 0 ? undefined : this.networkAlias;
    const raftTiming = resolveRaftTiming({ leases: this.usesLeases });
    const self = { ...common, ...host, ancestry, raftTiming };
    const transport = new MemoryTransport({ ...self, network, address: this.address, alias });
    this.environment.net.join(this, network, alias ?? host.hostId, runtime);
    return { disk, log, ancestry, transport, stagingDirectory: '/staging' };
  }

  protected async openLog(runtime: VirtualRuntime, directory: string) {
    const disk = this.disk.mount(runtime);
    const options = { runtime, logger: silentLogger, disk, directory, segmentBytes, onFatal: this.fatal(runtime) };
    return { disk, log: await openRaftLog(options) };
  }

  #setState(state: 'running' | 'down'): void {
    this.state = state;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  #stall(how: string, stop: (runtime: VirtualRuntime) => void): void {
    const { runtime } = this;
    if (runtime === null || runtime.isPaused) return;
    stop(runtime);
    this.environment.log(`${this.name} ${how}`);
    this.environment.net.stalled(this.name, runtime);
  }

  /** Starts the process and resolves when it serves requests. */
  protected abstract startProcess(runtime: VirtualRuntime): Promise<void>;
  /** Drops the references to a process that has exited. */
  protected abstract forgetProcess(): void;

  /** Returns the handler for the fatal errors of a process. */
  protected readonly fatal =
    (runtime: VirtualRuntime) =>
    (error: Error): void => {
      // The teardown must not run in the middle of the failing call.
      runtime.nextTurn(() => this.#onExit(runtime, error));
    };

  #onExit(runtime: VirtualRuntime, error: Error): void {
    if (this.runtime !== runtime) return;
    this.environment.log(`${this.name} exits: ${error.message}`);
    const isRefused = error instanceof CopiedDirectoryError;
    if (isRefused && this.onRefused !== null) {
      this.kill();
      this.onRefused();
      return;
    }
    // No fault of the disk or the network excuses the refusal of a directory that is not a copy.
    if (isRefused || this.expectedFaults.size === 0) this.environment.unexpected(error);
    const booting = this.state === 'booting';
    this.kill();
    this.expectedFaults.delete('failedSync');
    // If the process rejects a corrupt data directory at startup, an administrator would replace the disk.
    if (booting && this.expectedFaults.has('corruption')) this.loseDisk();
    this.environment.clock.addTimer(restartAfterMs, () => this.boot());
  }

  #crash(how: string): void {
    this.environment.log(`${this.name} ${how}`);
    const runtime = must(this.runtime, 'a running process');
    this.#setState('down');
    this.runtime = null;
    this.ancestry = null;
    this.#failSyncs = false;
    runtime.kill();
    this.environment.net.leave(this.name);
    this.forgetProcess();
  }

  #newDisk(): MemoryDisk {
    const disk = new MemoryDisk(this.#diskOptions());
    this.#interceptSyncs(disk);
    return disk;
  }

  #diskOptions(): ConstructorParameters<typeof MemoryDisk>[0] {
    return {
      prng: new Prng(this.prng.nextU32()),
      totalBytes: this.environment.diskBytes ?? diskBytes,
      latencyMs: (operation) => this.#latencyMs(operation),
    };
  }

  #interceptSyncs(disk: MemoryDisk): void {
    disk.intercept = (operation) => {
      if (operation !== 'datasync' || !this.#failSyncs) return;
      this.#failSyncs = false;
      throw Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' });
    };
  }

  protected newEngine(rows?: Storage['rows']): MemoryEngine {
    return new MemoryEngine(
      {
        settle: (run) => this.runtime?.after(operationMs, run),
        delayRead: (complete) => this.#delayRead(complete),
      },
      rows,
    );
  }

  #delayRead(complete: () => void): boolean {
    if (this.slowReadMs === 0) return false;
    this.runtime?.after(this.slowReadMs * (0.5 + this.prng.random()), complete);
    return true;
  }

  #latencyMs(operation: DiskOperation): number {
    if (operation !== 'datasync' && operation !== 'syncDirectory') return operationMs;
    return this.slowSyncMs + this.environment.syncMs * this.prng.random();
  }
}
