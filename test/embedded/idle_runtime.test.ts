import t from 'tap';
import type { Runtime } from '../../src/base/runtime.js';
import { createIdleRuntime } from '../../src/embedded/idle_runtime.js';
import { idleAfterMs } from '../../src/embedded/limits.js';

t.test('periodic work slows down without requests, and resumes with the next one', async (t) => {
  let nowMs = 0;
  const timers = new Set<{ periodMs: number; startMs: number; run: () => void }>();
  const base: Partial<Runtime> = {
    nowMs: () => nowMs,
    every: (periodMs, run) => {
      const timer = { periodMs, startMs: nowMs, run };
      timers.add(timer);
      return { cancel: () => void timers.delete(timer) };
    },
  };
  const runtime = createIdleRuntime(base as Runtime);
  let runs: Record<number, number> = {};
  const handles = [10, 100, 250, 2_000].map((ms) => runtime.every(ms, () => (runs[ms] = (runs[ms] ?? 0) + 1)));
  const advance = (durationMs: number): typeof runs => {
    runs = {};
    for (const endMs = nowMs + durationMs; nowMs < endMs;) {
      nowMs += 10;
      for (const { periodMs, startMs, run } of [...timers]) if ((nowMs - startMs) % periodMs === 0) run();
    }
    return runs;
  };
  t.strictSame(advance(4_000), { 10: 400, 100: 40, 250: 16, 2_000: 2 });
  advance(idleAfterMs);
  t.strictSame(advance(4_000), { 10: 400, 100: 4, 250: 4, 2_000: 2 });
  t.ok(runtime.isIdle());
  runtime.wake();
  t.notOk(runtime.isIdle());
  advance(1_000);
  t.strictSame(advance(4_000), { 10: 400, 100: 40, 250: 16, 2_000: 2 });
  for (const handle of handles) handle.cancel();
  t.strictSame(advance(4_000), {});
});
