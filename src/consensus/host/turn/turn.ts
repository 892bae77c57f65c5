import type { ApplyLoop } from './apply_loop.js';
import type { CatchUp } from './catch_up.js';
import { isRunning, type HostContext } from '../host_context.js';
import type { Outbox } from './outbox.js';
import type { TurnWriter } from './turn_writer.js';
import type { Replica } from '../replica/replica.js';

interface TurnParts {
  readonly writer: TurnWriter;
  readonly outbox: Outbox;
  readonly apply: ApplyLoop;
  readonly catchUp: CatchUp;
}

/** Schedules and runs turns, one at a time (see ../index.ts). Work that arises in a turn waits for the next. */
export class Turn {
  readonly #host: HostContext;
  readonly #writer: TurnWriter;
  readonly #outbox: Outbox;
  readonly #apply: ApplyLoop;
  readonly #catchUp: CatchUp;
  #dirty: Replica[] = [];
  #scheduled = false;
  #started = false;

  constructor(host: HostContext, { writer, outbox, apply, catchUp }: TurnParts) {
    this.#host = host;
    this.#writer = writer;
    this.#outbox = outbox;
    this.#apply = apply;
    this.#catchUp = catchUp;
  }

  /** Enables turns. The first one handles the groups that are already dirty. */
  start(): void {
    this.#started = true;
    this.wake();
  }

  markDirty(peer: Replica): void {
    if (!peer.dirty) {
      peer.dirty = true;
      this.#dirty.push(peer);
    }
    this.wake();
  }

  wake(): void {
    if (this.#scheduled || !this.#started || !isRunning(this.#host)) return;
    this.#scheduled = true;
    this.#host.runtime.nextTurn(() => {
      this.#scheduled = false;
      if (!isRunning(this.#host)) return;
      try {
        this.#run();
      } catch (error) {
        this.#host.fail(error);
      }
    });
  }

  /** Runs the steps of a turn (INV-60), in an order that sends no message before the sync it needs (INV-20). */
  #run(): void {
    this.#host.counters.turns++;
    this.#host.leaseClock.stampNow();
    // Release the acknowledgements, votes and vote requests whose writes were synced since the last turn.
    // This comes first so that any entries it commits are applied in this turn.
    this.#writer.deliver();
    this.#catchUp.run();
    // Each group batches its proposals and produces a Ready. Appends and heartbeats do not wait for the sync.
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const peer of dirty) peer.run();
    // Start one write and sync for all groups before sending frames, since the disk is slower.
    this.#writer.flush();
    this.#outbox.flush();
    this.#host.transport.flush();
    // Apply the committed entries and notify their proposers. This comes last so that frames are not delayed.
    this.#apply.run();
  }
}
