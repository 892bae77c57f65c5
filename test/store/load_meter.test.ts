import t from 'tap';
import { delayAtQuantile } from '../../src/model/delay_buckets.js';
import type { LoopLag } from '../../store/event_loop_lag.js';
import { noKvCounts } from '../../store/kv/kv_call.js';
import { LoadMeter } from '../../store/load_meter.js';
import { assertMatch } from '../support/assertions.js';

t.test('a report covers the load since the previous one', async (t) => {
  const counters = { ...noKvCounts };
  const meter = new LoadMeter(counters, 1_000);
  const lag = (): LoopLag => ({ p99Us: 7, meanUs: 2 });
  t.equal(meter.report(1_100, lag), undefined, 'it has hardly begun');
  counters.reads += 30;
  counters.scans += 10;
  counters.writes += 20;
  for (let n = 0; n < 20; n++) meter.writes.add(3);
  const first = meter.report(3_000, lag);
  assertMatch(t, first, { readsPerS: 20, writesPerS: 10, eventLoopLagP99Us: 7, eventLoopLagMeanUs: 2 });
  t.equal(delayAtQuantile(first?.writeBuckets ?? [], 0.99), 4);
  t.equal(meter.report(3_001, lag), first, 'a report shortly afterwards repeats the figures');
  const idle = meter.report(4_000, lag);
  assertMatch(t, idle, { readsPerS: 0, writesPerS: 0 });
  t.equal(delayAtQuantile(idle?.writeBuckets ?? [], 0.99), null);
});

t.test('a burst does not look like saturation, but a lasting load does', async (t) => {
  const meter = new LoadMeter({ ...noKvCounts }, 0);
  const busy = (): LoopLag => ({ p99Us: 0, meanUs: 0, utilization: 1 });
  const seen = Array.from({ length: 10 }, (_, at) => meter.report((at + 1) * 1_000, busy)?.utilization ?? NaN);
  t.equal(
    seen.findIndex((utilization) => utilization > 0.8),
    6,
  );
});
