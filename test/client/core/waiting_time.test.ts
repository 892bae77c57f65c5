import t from 'tap';
import { responseRateIntervalMs, serviceSamplesMin, serviceWindowMs } from '../../../src/client/limits.js';
import { ServiceTime } from '../../../src/client/core/load/service_time.js';
import { WaitingTime } from '../../../src/client/core/load/waiting_time.js';

/** Records one response per millisecond until `untilMs`, while operations are queued. */
function steady(untilMs: number): WaitingTime {
  const time = new WaitingTime();
  time.begin(0);
  for (let nowMs = 0; nowMs <= untilMs; nowMs++) time.recordResponse(nowMs);
  return time;
}

t.test('the expected wait is the number of responses ahead divided by the response rate', async (t) => {
  t.equal(steady(2_000).expectedMs(700, 2_000), 700);
});

t.test('there is no estimate for a burst until an interval has passed', async (t) => {
  const time = steady(responseRateIntervalMs - 1);
  t.equal(time.expectedMs(60_000, responseRateIntervalMs - 1), 0);
  t.ok(time.expectedMs(60_000, responseRateIntervalMs) > 0);
});

t.test('a stalled queue is detected without any response', async (t) => {
  const time = steady(2_000);
  t.ok(time.expectedMs(700, 3_000) > 2_000);
  t.ok(time.expectedMs(700, 5_000) > 10_000);
});

t.test('responses while the queue is empty are ignored, because they measure demand and not capacity', async (t) => {
  const time = steady(2_000);
  time.end(2_001);
  time.recordResponse(2_300);
  time.begin(2_400);
  t.ok(time.expectedMs(700, 2_400) < 750);
});

t.test('the first measurement starts at the first response, so a busy event loop causes no rejections', async (t) => {
  const time = new WaitingTime();
  time.begin(0);
  t.equal(time.expectedMs(10_000, 60_000), 0, 'no response could be read yet');
  time.recordResponse(60_000);
  t.equal(time.expectedMs(10_000, 60_000 + responseRateIntervalMs), 0, 'the first response gives no rate');
  for (let n = 0; n < 50; n++) time.recordResponse(60_000 + responseRateIntervalMs - 1);
  t.equal(time.expectedMs(10_000, 60_000 + responseRateIntervalMs), (10_000 / 50) * responseRateIntervalMs);
});

t.test('the rate is discarded after the load has ended', async (t) => {
  const time = steady(2_000);
  time.end(2_001);
  time.begin(60_000);
  t.equal(time.expectedMs(60_000, 60_000), 0);
});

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
