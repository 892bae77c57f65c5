import { VirtualClock } from '../../src/testing/simulated/virtual_runtime.js';

/**
 * A clock that gives the real event loop one turn per advance(), not one per event. Nothing in a simulation
 * waits for real I/O, and those turns took a quarter of its time.
 */
export class SimClock extends VirtualClock {
  override async advance(ms: number): Promise<void> {
    await super.drainMicrotasks();
    await super.advance(ms);
  }

  /** Node.js runs what a microtask gives to nextTick() only when no microtask is left. */
  protected override drainMicrotasks(): Promise<void> {
    return new Promise((resolve) => process.nextTick(resolve));
  }
}
