import type { KeySpan } from '../../../model/encoded_key.js';
import type { TimeLimits, WaitLimits } from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import type { ClientCore } from '../client_core.js';
import { hasAllRoutes } from './span_parts.js';

/**
 * Works through a span in steps, in up to `shardsMax` shards at a time. A step returns the keys that it has
 * left, or null. The timeout applies to each step.
 */
export async function stepThroughSpan(
  core: ClientCore,
  span: KeySpan,
  limits: WaitLimits,
  shardsMax: number,
  step: (rest: KeySpan, time: TimeLimits) => Promise<KeySpan | null>,
): Promise<void> {
  const { time } = limits;
  const beganMs = core.runtime.nowMs();
  const parts = await core.divideSpan(span, limits);
  // The first steps continue to wait for the routes that are still missing, so their timeout has begun.
  const waitedMs = hasAllRoutes(parts) ? 0 : core.runtime.nowMs() - beganMs;
  const firstTime = { ...time, timeoutMs: Math.max(0, time.timeoutMs - waitedMs) };
  await forEachBounded(parts, shardsMax, async (part) => {
    let rest = await step(part, firstTime);
    while (rest !== null) rest = await step(rest, time);
  });
}
