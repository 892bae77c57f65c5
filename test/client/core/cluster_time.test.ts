import t from 'tap';
import { Prng } from '../../../src/base/prng.js';
import { ClusterTime } from '../../../src/client/core/cluster_time.js';
import { confirmedTimeMs } from '../../../src/client/limits.js';
import { firstSeed } from '../../support/seeds.js';

const epochMs = 1_700_000_000_000;
const verified = (timeMs: number) => ({ timeMs, isVerified: true });

/** Returns a time whose clocks the test sets. Its wall clock is a day ahead. */
function createTime(): { readonly time: ClusterTime; readonly clocks: { nowMs: number; wallErrorMs: number } } {
  const clocks = { nowMs: 0, wallErrorMs: 86_400_000 };
  const runtime = { nowMs: () => clocks.nowMs, wallMs: () => epochMs + clocks.nowMs + clocks.wallErrorMs };
  return { time: new ClusterTime(runtime), clocks };
}

t.test('the time never goes back, and errs by no more than the fastest response took', async (t) => {
  const prng = new Prng(firstSeed);
  const { time, clocks } = createTime();
  let [fastestMs, latestMs] = [Infinity, 0];
  for (let round = 0; round < 1_000; round++) {
    const sentMs = (clocks.nowMs += prng.int(0, 100));
    const respondedMs = sentMs + prng.int(0, 5_000);
    const delayMs = prng.int(0, 5_000);
    clocks.nowMs = respondedMs + delayMs;
    clocks.wallErrorMs = prng.int(-1e9, 1e9);
    time.record(verified(epochMs + respondedMs), sentMs);
    fastestMs = Math.min(fastestMs, delayMs);
    if (time.nowMs() !== epochMs + clocks.nowMs - fastestMs || time.nowMs() < latestMs) t.fail(`round ${round}`);
    latestMs = time.nowMs();
  }
  t.ok(time.isConfirmed);
});

t.test('a small correction makes the time wait, and a large one sets it back', async (t) => {
  const { time } = createTime();
  time.record(verified(epochMs), 0);
  t.equal(time.nowMs(), epochMs);
  time.record(verified(epochMs - 400), 0);
  t.equal(time.nowMs(), epochMs);
  time.record(verified(epochMs - 60_000), 0);
  t.equal(time.nowMs(), epochMs - 60_000);
});

t.test('age and a jump of the wall clock each end the confirmation, but move no time', async (t) => {
  const { time, clocks } = createTime();
  time.startAt(epochMs);
  t.strictSame([time.nowMs(), time.isConfirmed], [epochMs, false]);
  time.record(verified(epochMs), 0);
  clocks.wallErrorMs += 5_000;
  t.strictSame([time.nowMs(), time.isConfirmed], [epochMs, false]);
  time.record(verified(epochMs), 0);
  t.ok(time.isConfirmed);
  clocks.nowMs = confirmedTimeMs + 1;
  t.strictSame([time.nowMs(), time.isConfirmed], [epochMs + clocks.nowMs, false]);
});

t.test('the clock of a store counts only until the cluster time is known', async (t) => {
  const { time } = createTime();
  time.record({ timeMs: epochMs + 9_000, isVerified: false }, 0);
  t.equal(time.nowMs(), epochMs + 9_000);
  time.record(verified(epochMs), 0);
  time.record({ timeMs: epochMs + 9_000, isVerified: false }, 0);
  t.equal(time.nowMs(), epochMs);
});

t.test('the wall clock counts only while no store has sent a time for long', async (t) => {
  const { time, clocks } = createTime();
  time.record(null, 0);
  t.strictSame([time.nowMs(), time.isConfirmed], [epochMs + clocks.wallErrorMs, true]);
  time.record(verified(epochMs), 0);
  time.record(null, 0);
  t.equal(time.nowMs(), epochMs, 'during a rolling upgrade');
  clocks.nowMs = confirmedTimeMs + 1;
  time.record(null, clocks.nowMs);
  t.equal(time.nowMs(), epochMs + clocks.nowMs + clocks.wallErrorMs, 'after a rollback');
});
