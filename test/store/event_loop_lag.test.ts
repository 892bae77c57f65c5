import t from 'tap';
import { EventLoopLag } from '../../store/event_loop_lag.js';

t.test('the lag does not include the interval between two samples', (t) => {
  const lag = new EventLoopLag(
    ({ resolution }) => {
      const delaysMs = new Map([
        [1, 0],
        [50, resolution],
        [99, resolution + 3],
      ]);
      return {
        get count() {
          return delaysMs.size;
        },
        get mean() {
          return delaysMs.size === 0 ? NaN : (resolution + 1) * 1e6;
        },
        enable: () => true,
        reset: () => delaysMs.clear(),
        percentile: (at) => (delaysMs.get(at) ?? 0) * 1e6,
      };
    },
    () => 0,
  );
  t.equal(lag.percentileUs(50), 0, 'a timer that ran on time');
  t.equal(lag.percentileUs(99), 3_000, 'a timer that ran late');
  t.equal(lag.percentileUs(1), 0, 'the lag is never negative');
  t.equal(lag.meanUs(), 1_000);
  lag.reset();
  t.equal(lag.meanUs(), 0);
  t.equal(lag.percentileUs(99), 0);
  t.end();
});

t.test('a stall counts even if the histogram has not recorded it', (t) => {
  let nowMs = 0;
  const delays = { count: 0, mean: NaN, enable: () => true, reset: () => undefined, percentile: () => 20e6 };
  const lag = new EventLoopLag(
    () => delays,
    () => nowMs,
  );
  nowMs = 1_240;
  t.strictSame([lag.meanUs(), lag.percentileUs(99)], [1_200_000, 1_200_000], 'it fills the whole interval');
  lag.reset();
  Object.assign(delays, { count: 9, mean: 20e6 });
  nowMs += 220;
  t.strictSame([lag.meanUs(), lag.percentileUs(99)], [0, 0], 'an idle loop also has unrecorded time');
  nowMs += 800;
  t.strictSame([lag.meanUs(), lag.percentileUs(50), lag.percentileUs(99)], [80_000, 0, 800_000]);
  t.strictSame([lag.utilization(0), lag.utilization(0.5)], [0.8, 1], 'a stall in the poll is no idle time');
  t.end();
});
