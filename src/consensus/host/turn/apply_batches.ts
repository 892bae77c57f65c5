import { assert } from '../../../base/assert.js';
import { cacheOf } from '../../../storage/cached_engine.js';
import type { EngineBatch } from '../../../storage/engine.js';
import type { HostContext } from '../host_context.js';
import type { Replica } from '../replica/replica.js';
import { ApplyPass } from './apply_pass.js';

/** An engine batch that has not been written yet, and the groups whose entries it contains. */
export class ApplyBatch {
  readonly rows: EngineBatch;
  readonly groups: Replica[] = [];
  ageTicks = 0;

  constructor(rows: EngineBatch) {
    this.rows = rows;
  }

  addGroup(peer: Replica): void {
    if (peer.inOpenBatch) return;
    peer.inOpenBatch = true;
    this.groups.push(peer);
  }
}

/**
 * Owns the unwritten engine batch between apply passes, and is the only code that writes it.
 *
 *                   ┌──────── take() ◀────────┐
 *                   ▼                         │
 *     take() ─▶ a pass fills it ─▶ hold() ─▶ held ─▶ flush() ─▶ written
 *                   └─▶ write() ─▶ written
 *
 * Passes that contain only client commands share one batch, because one large write is cheaper than many
 * small ones. While the batch is held, the engine serves its rows from the value cache. It is flushed when it
 * is full, after a few ticks, or when an engine call depends on it (see EngineCache.hold()).
 *
 * Just before the write, each group adds its applied position and sessions as of its last entry in the batch,
 * so the batch is atomic like any other (INV-21). A crash may lose a held batch, but the Raft log still has
 * its entries.
 */
export class ApplyBatches {
  readonly #host: HostContext;
  readonly #onWritten: () => void;
  /** Null if there is no unwritten batch, or while a pass has taken it. */
  #held: ApplyBatch | null = null;
  #writesInFlight = 0;

  constructor(host: HostContext, onWritten: () => void) {
    this.#host = host;
    this.#onWritten = onWritten;
  }

  /** True while the engine is behind, and no further pass should start. */
  get isBacklogged(): boolean {
    return this.#writesInFlight >= this.#host.options.limits.applyBatchesInFlight;
  }

  /** Lends the held batch, or a new one, to a pass. The pass returns it synchronously: hold() or write(). */
  take(): ApplyBatch {
    const batch = this.#held ?? new ApplyBatch(this.#host.engine.newBatch());
    this.#held = null;
    return batch;
  }

  /** Makes the batch visible to reads, and keeps it for the next pass unless it is full. */
  hold(batch: ApplyBatch): void {
    this.#held = batch;
    if (!cacheOf(this.#host.engine).hold(batch.rows, this.#flushForEngine)) this.flush();
  }

  /** Writes a batch that was never held. The effects of finishing it are added to `pass`. */
  write(batch: ApplyBatch, pass: ApplyPass): void {
    this.#finish(batch, pass);
    if (batch.rows.count > 0) this.#submit(batch.rows);
  }

  /** Writes the held batch, if there is one. */
  flush(): void {
    const batch = this.#held;
    if (batch === null) return;
    this.#held = null;
    const pass = new ApplyPass(batch.rows, null);
    this.#finish(batch, pass);
    // The engine expects a held batch even if it is empty, as it may be when its groups are being destroyed.
    this.#submit(batch.rows);
    pass.runEffects();
  }

  tick(): void {
    if (this.#held !== null && ++this.#held.ageTicks >= this.#host.options.limits.heldTicks) this.flush();
  }

  readonly #flushForEngine = (): void => {
    assert(this.#held !== null, 'a batch is not written in the middle of a pass');
    this.flush();
  };

  /** Lets each group in the batch add its per-batch records (INV-21). */
  #finish({ rows, groups }: ApplyBatch, pass: ApplyPass): void {
    rows.keep = false;
    for (const peer of groups) {
      peer.inOpenBatch = false;
      peer.stateMachine.finishBatch(pass);
    }
    this.#host.counters.applyBatches++;
  }

  #submit(rows: EngineBatch): void {
    this.#writesInFlight++;
    this.#host.engine.write(rows).then(
      () => {
        this.#writesInFlight--;
        this.#onWritten();
      },
      (error: unknown) => this.#host.fail(error),
    );
  }
}
