import t from 'tap';
import { serviceSamplesMin, serviceWindowMs } from '../../../src/client/limits.js';
import { ServiceTime } from '../../../src/client/core/load/service_time.js';

/** Returns a ServiceTime that has observed `samples` responses in one window. */
function serviceOf(samples: number, tookMs: number): ServiceTime {
  const time = new ServiceTime();
  time.observe(tookMs, 0);
  for (let i = 1; i < samples; i++) time.observe(tookMs, i);
  return time;
}

t.test('the minimum latency is known after a window with enough samples', async (t) => {
  t.equal(serviceOf(serviceSamplesMin, 300).fastestMs(serviceWindowMs - 1), 0, 'not before its end');
  t.equal(serviceOf(serviceSamplesMin, 300).fastestMs(serviceWindowMs), 300);
  t.equal(serviceOf(serviceSamplesMin - 1, 300).fastestMs(serviceWindowMs), 0, 'a few samples give no estimate');
});

t.test('a faster response counts immediately, and old samples expire', async (t) => {
  const time = serviceOf(serviceSamplesMin, 300);
  t.equal(time.fastestMs(serviceWindowMs), 300);
  time.observe(20, serviceWindowMs + 1);
  t.equal(time.fastestMs(serviceWindowMs + 1), 20);
  t.equal(serviceOf(serviceSamplesMin, 300).fastestMs(2 * serviceWindowMs), 0);
});
