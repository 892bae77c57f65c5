import t from 'tap';
import { DrainWatch } from '../../placement/monitor/drain_watch.js';
import { drainMeasureMs, drainSampleMs, drainWindowMs } from '../../placement/limits.js';
import { assertMatch } from '../support/assertions.js';
import type { FixedView } from './support/fixed_view.js';
import { fixedView } from './support/fixed_view.js';

interface Drained extends FixedView {
  readonly watch: DrainWatch;
  readonly passMs: (ms: number) => void;
  /** Moves one replica away from store 1. */
  readonly leave: () => void;
}

/** Ten shards of 1,000 bytes, each with a replica on store 1, which is in the given state. */
function drained(state: 'draining' | 'maintenance' | 'up'): Drained {
  const shard = { replicas: { 1: 'v', 2: 'v' }, leader: 2, bytes: 1_000 } as const;
  const fixed = fixedView({ stores: [{ state }, {}, {}], shards: Array.from({ length: 10 }, () => shard) });
  const { view } = fixed;
  const watch = new DrainWatch(view);
  const passMs = (ms: number): void => {
    for (const endMs = view.nowMs + ms; view.nowMs < endMs;) {
      view.setTime(Math.min(endMs, view.nowMs + 500));
      watch.tick();
    }
  };
  const leave = (): void => {
    const [shardId] = view.state.shards.idsOn(1);
    const record = view.state.shards.get(shardId ?? 0);
    if (record === undefined) throw new Error('nothing is left');
    const replicas = record.replicas.map((r) => (r.storeId === 1 ? { ...r, storeId: 3 } : r));
    view.state.shards.put({ ...record, replicas });
    view.shardChanged(record.shardId);
  };
  watch.tick();
  return { ...fixed, watch, passMs, leave };
}

t.test('reports the remaining load immediately, and the remaining time only after measuring a rate', (t) => {
  const { watch, passMs, leave } = drained('draining');
  const left = { leaders: 0, replicas: 10, bytes: 10_000 };
  t.strictSame(watch.progress(1), { left, perSecond: null, remainingMs: null });
  passMs(drainMeasureMs - 1_000);
  leave();
  t.equal(watch.progress(1)?.remainingMs, null, 'not watched for long enough');
  passMs(1_000);
  t.strictSame(watch.progress(1), {
    left: { leaders: 0, replicas: 9, bytes: 9_000 },
    perSecond: { leaders: 0, replicas: 0.1, bytes: 100 },
    remainingMs: 90_000,
  });
  t.end();
});

t.test('the remaining time is unknown while the drain makes no progress', (t) => {
  const { watch, passMs, leave } = drained('draining');
  leave();
  passMs(drainMeasureMs);
  t.equal(watch.progress(1)?.remainingMs, 90_000);
  passMs(drainWindowMs + drainSampleMs);
  assertMatch(
    t,
    watch.progress(1),
    { perSecond: { replicas: 0 }, remainingMs: null },
    'old progress does not count toward the rate',
  );
  t.end();
});

t.test('an empty store has no time left, and a store that is not draining has no progress', (t) => {
  const { watch, leave } = drained('draining');
  for (let i = 0; i < 10; i++) leave();
  t.strictSame(watch.progress(1), { left: { leaders: 0, replicas: 0, bytes: 0 }, perSecond: null, remainingMs: 0 });
  t.equal(watch.progress(2), null);
  t.equal(drained('up').watch.progress(1), null);
  t.end();
});

t.test('in maintenance, replicas stay, so only leaders count', (t) => {
  const { watch, passMs } = drained('maintenance');
  t.equal(watch.progress(1)?.remainingMs, 0, 'store 2 leads everything');
  passMs(drainMeasureMs);
  assertMatch(t, watch.progress(1), { left: { replicas: 10 }, remainingMs: 0 });
  t.end();
});
