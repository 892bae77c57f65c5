import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import { toError } from '../../src/base/thrown.js';
import type { Logger } from '../../src/base/logger.js';
import type { Proposer } from '../group/proposer.js';
import { requestWindowMs } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import { isBlankRecord } from '../state/tables/request_table.js';
import { TypedFailure } from '../typed_failure.js';

const checkMs = 30_000;
/** Every member applies a command without a pause, so one command removes at most this many rows. */
const rowsPerCommandMax = 1_024;

export interface RequestExpiryOptions {
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly state: () => ClusterState;
  readonly proposer: Pick<Proposer, 'propose'>;
  readonly fatal: (error: Error) => void;
}

/**
 * Removes the records of administrative requests that are older than the retry window, on the placement leader.
 * It uses wall clocks, because an embedded database may never run for that long. A wrong clock can expire an id
 * early, which is safe (state/tables/request_table.ts).
 */
export class RequestExpiry {
  readonly #options: RequestExpiryOptions;
  readonly #timer: TimerHandle;
  /** The records that have no time count as made when this leader first saw them. */
  #firstCheckMs: number | null = null;
  #isChecking = false;
  #isClosed = false;

  constructor(options: RequestExpiryOptions) {
    this.#options = options;
    this.#timer = options.runtime.every(checkMs, () => this.#check());
    this.#check();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  #check(): void {
    const { logger, fatal } = this.#options;
    if (this.#isChecking) return;
    this.#isChecking = true;
    this.#expire()
      .catch((error: unknown) => {
        if (error instanceof TypedFailure) logger.debug({ err: error }, 'could not expire request ids; retrying');
        else fatal(toError(error));
      })
      .finally(() => (this.#isChecking = false));
  }

  async #expire(): Promise<void> {
    const { runtime, proposer } = this.#options;
    while (!this.#isClosed) {
      const wallMs = Math.ceil(runtime.wallMs());
      const throughSequence = this.#findLastExpired(wallMs);
      if (throughSequence === null) return;
      await proposer.propose({ kind: 'expireRequests', throughSequence, wallMs });
    }
  }

  /** Returns the sequence number up to which the next command removes records, or null if none is due. */
  #findLastExpired(wallMs: number): number | null {
    const { requests } = this.#options.state();
    const firstCheckMs = (this.#firstCheckMs ??= wallMs);
    // A record from a clock that was far ahead must not hold up all later ones.
    const isOld = (atMs: number): boolean => Math.abs(wallMs - atMs) > requestWindowMs;
    let first: number | null = null;
    let last: number | null = null;
    for (const record of requests.all()) {
      const { sequence, atMs } = record;
      first ??= sequence;
      if (sequence === requests.lastSequence && isBlankRecord(record)) break;
      if (isOld(atMs ?? firstCheckMs)) last = sequence;
      // A record without a time also expires with any later record.
      else if (atMs !== undefined) break;
      if (last !== null && last - first >= rowsPerCommandMax) return first + rowsPerCommandMax - 1;
    }
    return last;
  }
}
