import { sessionSweepMs } from '../../../store/limits.js';
import type { StoreWorld } from './store_world.js';

/** Lets time pass on suspended stores, which is much cheaper than their ticks. Then lets them sweep. */
export async function idle(world: StoreWorld, ms: number): Promise<void> {
  const runtimes = [1, 2, 3].map((id) => world.store(id).runtime);
  for (const runtime of runtimes) runtime.pause();
  await world.clock.advance(ms);
  for (const runtime of runtimes) runtime.resume();
  await world.clock.advance(2 * sessionSweepMs + 1_000);
}
