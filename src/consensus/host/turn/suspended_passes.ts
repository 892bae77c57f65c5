import { assert, must } from '../../../base/assert.js';
import { markReached } from '../../../base/coverage_marks.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { isCorruptionError } from '../../../storage/engine.js';
import { type HostContext, isRunning } from '../host_context.js';
import { type ApplyJob, collectKeysToRead, type KeysToRead, rejectUnreadable } from './apply_job.js';
import type { Overlay } from './apply_pass.js';
import { readCached, readHeads, readKeys } from './prefetch.js';
import type { ReadAhead } from './read_ahead.js';

/** The jobs that a pass can evaluate, with the values that they read. */
interface JobsWithValues {
  readonly jobs: readonly ApplyJob[];
  readonly overlay: Overlay;
}

/** A suspended pass whose values have arrived. If they were too large, `jobs` is a part of `suspended`. */
interface ResumablePass extends JobsWithValues {
  readonly suspended: readonly ApplyJob[];
  readonly onTaken?: (() => void) | undefined;
}

/**
 * Reads the uncached values of passes while the apply loop goes on, within a bound on their memory.
 *
 * Each pass may read an equal share of applyReadBytes. A pass that needs more waits until it is the only such
 * pass, and may then read all of applyReadBytes. If that is not enough either, it gives up the later half of
 * its entries, down to a single one.
 */
export class SuspendedPasses {
  readonly #host: HostContext;
  readonly #readAhead: ReadAhead;
  readonly #onResumable: () => void;
  /** The passes that are reading or resumable. */
  #count = 0;
  readonly #resumable: ResumablePass[] = [];
  /** Resolves when the latest pass that needs more than its share has been taken. */
  #largePassTaken: Promise<void> = Promise.resolve();

  constructor(host: HostContext, readAhead: ReadAhead, onResumable: () => void) {
    this.#host = host;
    this.#readAhead = readAhead;
    this.#onResumable = onResumable;
  }

  get isFull(): boolean {
    return this.#count >= this.#host.options.limits.suspendedPasses;
  }

  get hasResumable(): boolean {
    return this.#resumable.length > 0;
  }

  add(jobs: readonly ApplyJob[], keysToRead: readonly KeysToRead[]): void {
    assert(!this.isFull, 'the suspended passes are within their limit');
    markReached('apply-pass-suspended');
    this.#count++;
    this.#readAhead.activate();
    this.#run(jobs, keysToRead).catch((error: unknown) => this.#host.fail(error));
  }

  /** Removes the oldest resumable pass. Its memory now counts as free, so evaluate it immediately. */
  take(): ResumablePass {
    const pass = must(this.#resumable.shift(), 'a resumable pass');
    this.#count--;
    pass.onTaken?.();
    return pass;
  }

  async #run(jobs: readonly ApplyJob[], keysToRead: readonly KeysToRead[]): Promise<void> {
    const overlay = await this.#readShare(keysToRead);
    if (overlay !== null) {
      this.#offer({ suspended: jobs, jobs, overlay });
      return;
    }
    const previous = this.#largePassTaken;
    let onTaken: (() => void) | undefined;
    this.#largePassTaken = new Promise((resolve) => (onTaken = resolve));
    await previous;
    if (isRunning(this.#host)) this.#offer({ suspended: jobs, onTaken, ...(await this.#readLarge(jobs, keysToRead)) });
  }

  #offer(pass: ResumablePass): void {
    if (!isRunning(this.#host)) return;
    this.#resumable.push(pass);
    this.#onResumable();
  }

  /** Returns null if the values exceed the share of one pass. */
  async #readShare(keysToRead: readonly KeysToRead[]): Promise<Overlay | null> {
    const { applyReadBytes, suspendedPasses } = this.#host.options.limits;
    const bytesMax = Math.floor(applyReadBytes / suspendedPasses);
    const wanted = distinct(keysToRead);
    const readingAhead = this.#readAhead.waitFor(wanted);
    if (readingAhead !== null) {
      await readingAhead;
      const overlay: Overlay = new Map();
      if (!isRunning(this.#host) || readCached(this.#host, wanted, bytesMax, overlay) !== null) return overlay;
    }
    return readIntact(keysToRead, (keys) => readKeys(this.#host, keys, bytesMax));
  }

  async #readLarge(
    jobs: readonly ApplyJob[],
    keysToRead: readonly KeysToRead[],
    known: Overlay = new Map(),
  ): Promise<JobsWithValues> {
    const bytesMax = this.#host.options.limits.applyReadBytes;
    const overlay = await readIntact(keysToRead, (keys) => readKeys(this.#host, keys, bytesMax, known));
    if (overlay !== null) return { jobs, overlay };
    const half = takeFirstHalf(jobs);
    if (half !== null) return this.#readLarge(half, collectKeysToRead(half), known);
    const whole = new Set(collectKeysToRead(jobs, true).flatMap(({ keys }) => keys.map(toMapKey)));
    const heads = await readIntact(keysToRead, (keys) => readHeads(this.#host, keys, bytesMax, whole));
    return { jobs, overlay: must(heads, 'value headers always fit the read limit') };
  }
}

/** Returns the first half of the jobs, or of the entries of the only job. Returns null for a single entry. */
function takeFirstHalf(jobs: readonly ApplyJob[]): readonly ApplyJob[] | null {
  if (jobs.length > 1) return jobs.slice(0, jobs.length >> 1);
  const job = must(jobs[0], 'a job');
  return job.commands.length > 1 ? [{ ...job, commands: job.commands.slice(0, job.commands.length >> 1) }] : null;
}

/** Reads the keys. A replica whose values are corrupt rejects its commands or stops, and the pass goes on. */
async function readIntact(
  keysToRead: readonly KeysToRead[],
  reader: (keys: readonly Buffer[]) => Promise<Overlay | null>,
): Promise<Overlay | null> {
  try {
    return await reader(distinct(keysToRead));
  } catch (error) {
    if (!isCorruptionError(error)) throw error;
  }
  const overlay: Overlay = new Map();
  for (const one of keysToRead) {
    try {
      const found = await reader(distinct([one]));
      if (found === null) return null;
      for (const [name, value] of found) overlay.set(name, value);
    } catch (error) {
      if (!isCorruptionError(error)) throw error;
      if (!rejectUnreadable(one)) one.peer.reportCorruption();
    }
  }
  return overlay;
}

/** Returns the wanted keys without duplicates. */
function distinct(keysToRead: readonly KeysToRead[]): readonly Buffer[] {
  const keys = new Map<string, Buffer>();
  for (const one of keysToRead) for (const key of one.keys) keys.set(toMapKey(key), key);
  return [...keys.values()];
}
