import { VirtualClock } from '../../src/testing/simulated/virtual_runtime.js';

/**
 * A clock that yields to the real event loop once per advance() instead of once per event. A simulation never
 * waits for real I/O, and yielding per event would take a quarter of its time.
 */
export class SimClock extends VirtualClock {
  /** The virtual time without the skipped periods. */
  get livedMs(): number {
    return this.nowMs - this.skippedMs;
  }

  /**
   * Advances the time as if all processes and the network were paused, so no event runs. The timers that
   * become due fire in the next advance().
   */
  skip(ms: number): void {
    this.now += ms;
    this.skippedMs += ms;
  }

  override async advance(ms: number): Promise<void> {
    await super.drainMicrotasks();
    await super.advance(ms);
  }

  /** Node.js runs a nextTick() callback from a microtask only after the microtask queue is empty. */
  protected override drainMicrotasks(): Promise<void> {
    return new Promise((resolve) => process.nextTick(resolve));
  }
}
