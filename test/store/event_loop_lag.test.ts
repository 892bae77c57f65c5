import t from 'tap';
import { EventLoopLag } from '../../store/event_loop_lag.js';

t.test('the lag does not include the interval between two samples', (t) => {
  const lag = new EventLoopLag(({ resolution }) => {
    const delaysMs = new Map([
      [1, 0],
      [50, resolution],
      [99, resolution + 3],
    ]);
    return {
      get mean() {
        return delaysMs.size === 0 ? NaN : (resolution + 1) * 1e6;
      },
      enable: () => true,
      reset: () => delaysMs.clear(),
      percentile: (at) => (delaysMs.get(at) ?? 0) * 1e6,
    };
  });
  t.equal(lag.percentileUs(50), 0, 'a timer that ran on time');
  t.equal(lag.percentileUs(99), 3_000, 'a timer that ran late');
  t.equal(lag.percentileUs(1), 0, 'the lag is never negative');
  t.equal(lag.meanUs(), 1_000);
  lag.reset();
  t.equal(lag.meanUs(), 0);
  t.equal(lag.percentileUs(99), 0);
  t.end();
});
