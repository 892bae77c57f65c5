import t from 'tap';
import { CallLog } from '../../bench/support/call_log.js';

t.test('a period has the whole latency of each call that overlaps it, even of a failed one', async (t) => {
  let nowMs = 0;
  const log = new CallLog(() => nowMs);
  await log.record(async () => (nowMs += 1_000));
  for (let ms = 1; ms < 100; ms++) await log.record(async () => (nowMs += ms));
  const endMs = nowMs + 1;
  await log.record(async () => {
    nowMs += 500;
    throw new Error('an intended timeout');
  });
  await log.record(async () => (nowMs += 2_000));
  t.strictSame(log.summarize({ startMs: 1_000, endMs }), {
    calls: 100,
    failed: 1,
    p50Ms: 50,
    p99Ms: 99,
    longestMs: 500,
  });
});
