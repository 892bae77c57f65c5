import { setImmediate } from 'node:timers/promises';
import { must } from '../../../../src/base/assert.js';
import { silentLogger } from '../../../../src/base/logger.js';
import type { Prng } from '../../../../src/base/prng.js';
import type { Runtime } from '../../../../src/base/runtime.js';
import { AncestryTracker } from '../../../../src/consensus/log/ancestry/ancestry_tracker.js';
import { Lineage } from '../../../../src/gen/skerry/v1/meta.js';
import type { Ancestry } from '../../../../src/model/ancestry.js';
import { diskWith } from './servers.js';

/** The code of one release. */
export interface Build {
  readonly AncestryTracker: Pick<typeof AncestryTracker, 'open'>;
  readonly Lineage: Pick<typeof Lineage, 'decode'>;
  readonly hasAnchors: boolean;
}

export const currentBuild: Build = { AncestryTracker, Lineage, hasAnchors: true };

/** More than the steps of writing a file. */
const microtasksMax = 30;

/** A server with a real tracker. Each start follows a power cut, which interrupts the writes in progress. */
export class ModelServer {
  build = currentBuild;
  /** While true, the writes of the running process fail. */
  isFull = false;
  readonly #prng: Prng;
  readonly #clock: { nowMs: number };
  #files: Record<string, Buffer> = {};
  #log: { readonly id: string; syncedSequence: number; advance(): void };
  /** Recovery can truncate the last batch, unless an earlier recovery has already read it. */
  #recoveredSequence = 0;
  #tracker: AncestryTracker | null = null;

  constructor(logId: string, prng: Prng, clock: { nowMs: number }) {
    this.#log = { id: logId, syncedSequence: 0, advance: () => undefined };
    this.#prng = prng;
    this.#clock = clock;
  }

  get tracker(): AncestryTracker {
    return must(this.#tracker, 'a running process');
  }

  get sequence(): number {
    return this.#log.syncedSequence;
  }

  write(batches: number): void {
    this.#log.syncedSequence += batches;
  }

  /** Returns a stopped server with a copy of this disk. */
  copy(): ModelServer {
    const copy = new ModelServer(this.#log.id, this.#prng, this.#clock);
    copy.build = this.build;
    copy.#files = { ...this.#files };
    copy.#recoveredSequence = copy.#log.syncedSequence = this.sequence;
    return copy;
  }

  /** Drops the fields that this server's release does not know. */
  receive(ancestry: Ancestry): Ancestry {
    return this.build.Lineage.decode(Lineage.encode(ancestry).finish());
  }

  async start(build: Build, loss?: 'without runs'): Promise<void> {
    this.#tracker = await this.#open(build, loss);
  }

  /** The next start interrupts this one. */
  async crashInStart(build: Build): Promise<void> {
    void this.#open(build);
    await this.continueBriefly();
  }

  /** Lets a write take some of its steps. */
  async continueBriefly(): Promise<void> {
    for (let left = this.#prng.int(0, microtasksMax); left > 0; left--) await Promise.resolve();
  }

  async settle(): Promise<void> {
    await setImmediate();
  }

  #open(build: Build, loss?: 'without runs'): Promise<AncestryTracker> {
    // The previous process keeps the old objects, so its remaining writes are lost. A recorded refusal is too.
    const files = (this.#files = { ...this.#files });
    if (loss !== undefined) delete files['runs'];
    const isTorn = this.sequence > this.#recoveredSequence && this.#prng.chance(0.3);
    this.#recoveredSequence = this.sequence - (isTorn ? 1 : 0);
    const log = (this.#log = { ...this.#log, syncedSequence: this.#recoveredSequence });
    this.build = build;
    this.isFull = false;
    const disk = diskWith(files);
    const open = disk.open.bind(disk);
    disk.open = (path, options) => (this.isFull ? Promise.reject(new Error('ENOSPC')) : open(path, options));
    const runtime = {
      nowMs: () => 0,
      wallMs: () => ++this.#clock.nowMs,
      random: () => this.#prng.random(),
      every: () => ({ cancel: () => undefined }),
    } as unknown as Runtime;
    const failure = { copyError: (evidence: string) => new Error(evidence), fatal: () => undefined };
    return build.AncestryTracker.open({ disk, directory: '/log', logger: silentLogger, ...failure, runtime, log });
  }
}
