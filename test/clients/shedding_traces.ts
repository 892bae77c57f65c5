import { z } from 'zod';
import type { LoadShedder } from '../../src/client/core/load/load_shedder.js';
import { waitingOpsMin } from '../../src/client/limits.js';

const count = z.number();
const phase = z.object({ steps: count, arrive: count, serve: count, verdicts: z.record(z.string(), count) });
export const sheddingTrace = z.object({ name: z.string(), timeout_ms: count, phases: z.array(phase).nonempty() });

/** No sum of steps equals an interval, so rounding in other units of time cannot change a verdict. */
const stepMs = 7;

/** Runs a trace of clients/vectors.json through a queue, and returns the verdicts of each phase. */
export function replayTrace(
  Shedder: typeof LoadShedder,
  { timeout_ms: timeoutMs, phases }: z.infer<typeof sheddingTrace>,
): Record<string, number>[] {
  let nowMs = 0;
  const ticks: (() => void)[] = [];
  const shedder = new Shedder({ nowMs: () => nowMs, nextTurn: (fn) => void ticks.push(fn) }, waitingOpsMin);
  const refuse = (): void => {
    shedder.refuse(() => undefined);
    for (const tick of ticks.splice(0)) tick();
  };
  const queue: number[] = [];
  return phases.map(({ steps, arrive, serve }) => {
    const verdicts = { refused: 0, dropped: 0, expired: 0, served: 0 };
    for (let step = 0; step < steps; step++) {
      nowMs += stepMs;
      for (let call = 0; call < arrive; call++) {
        if (shedder.admits(timeoutMs, queue.length)) queue.push(nowMs);
        else {
          verdicts.refused++;
          refuse();
        }
      }
      const servedMax = verdicts.served + serve;
      while (queue.length > 0) {
        const waitedMs = nowMs - (queue[0] ?? nowMs);
        if (waitedMs < timeoutMs && verdicts.served === servedMax) break;
        queue.shift();
        if (waitedMs >= timeoutMs) {
          verdicts.expired++;
          shedder.recordDropped();
        } else if (shedder.hasWaitedTooLong(timeoutMs, waitedMs, queue.length)) {
          verdicts.dropped++;
          refuse();
        } else {
          verdicts.served++;
          shedder.recordServed();
        }
      }
    }
    return verdicts;
  });
}
