import t from 'tap';
import { BucketCounts } from '../../../src/base/bucket_counts.js';
import { delayBoundsMs } from '../../../src/model/delay_buckets.js';
import { snapshotPace as limits } from '../../../src/net/transport/limits.js';
import { SnapshotPace } from '../../../src/net/transport/snapshots/snapshot_pace.js';
import { CallerDelayMeter } from '../../../store/snapshots/caller_delays.js';
import { createRandom } from '../../support/random.js';
import { rounds } from '../../support/rounds.js';

const mib = 1024 * 1024;
const chunkBytes = 256 * 1024;
/** What the disks and the network could copy. */
const fullRate = 400;

/** The requests of one interval, given the rate of the copies in the one before, in MiB/s. */
type Load = (rate: number) => { readonly writeMs?: number; readonly readMs?: number; readonly lateMs?: number };

/** A store's meter and pace on a virtual clock. */
class Host {
  #nowMs = 0;
  #rate = 0;
  readonly #histograms = { writes: new BucketCounts(delayBoundsMs), reads: new BucketCounts(delayBoundsMs) };
  readonly #meter = new CallerDelayMeter(this.#histograms, 0);
  readonly #pace = new SnapshotPace({ nowMs: () => this.#nowMs });

  /** Returns the mean rate of the copies, in MiB/s. */
  run(seconds: number, load: Load, isCopying = true): number {
    const steps = (seconds * 1_000) / limits.intervalMs;
    let sum = 0;
    for (let step = 0; step < steps; step++) {
      const { writeMs, readMs, lateMs = 0 } = load(this.#rate);
      if (writeMs !== undefined) this.#histograms.writes.add(writeMs, 20);
      if (readMs !== undefined) this.#histograms.reads.add(readMs, 20);
      const intervalMs = limits.intervalMs + lateMs;
      const endMs = this.#nowMs + intervalMs;
      let bytes = 0;
      for (; isCopying && this.#nowMs < endMs; bytes += chunkBytes)
        this.#nowMs += Math.max(this.#pace.take(chunkBytes), (1_000 * chunkBytes) / mib / fullRate);
      this.#rate = (1_000 * bytes) / mib / (Math.max(this.#nowMs, endMs) - endMs + intervalMs);
      const overrunMs = Math.max(0, this.#nowMs - endMs);
      this.#nowMs = endMs;
      this.#pace.step(this.#meter.take(endMs));
      sum += this.#rate * (1 + overrunMs / intervalMs);
    }
    return sum / steps;
  }
}

const idle: Load = () => ({});
const floor = limits.bytesPerSecondMin / mib;
const isNear = (rate: number, expected: number): boolean => rate > 0.85 * expected && rate < 1.25 * expected;

t.test('an idle host copies at full speed, also soon after its load has ended', async (t) => {
  const host = new Host();
  t.ok(isNear(host.run(2, idle), fullRate));
  host.run(30, () => ({ writeMs: 2 }), false);
  host.run(5, () => ({ writeMs: 50 }));
  host.run(limits.idleMs / 1_000, idle);
  t.ok(isNear(host.run(2, idle), fullRate));
});

t.test('copies that do not delay the callers reach full speed', async (t) => {
  for (const writeMs of [0.2, 2, 80]) {
    const host = new Host();
    host.run(30, () => ({ writeMs }), false);
    host.run(20, () => ({ writeMs }));
    t.ok(
      isNear(
        host.run(5, () => ({ writeMs })),
        fullRate,
      ),
      `${writeMs} ms`,
    );
  }
});

t.test('copies use what the load leaves, whichever delay shows that', async (t) => {
  const random = createRandom();
  // The lowest rates overshoot most, so each of them is tried.
  const lowest = Array.from({ length: 10 }, (_, at) => 30 + at);
  for (const spare of [...lowest, ...Array.from({ length: rounds(15) }, () => random.int(40, 200))]) {
    const usualMs = random.int(1, 20);
    const delayMs = (rate: number): number => (rate > spare ? 10 * usualMs + 10 : usualMs);
    const loads: Load[] = [
      (rate) => ({ writeMs: delayMs(rate) }),
      (rate) => ({ writeMs: 1, readMs: delayMs(rate) }),
      (rate) => ({ readMs: 0.1, lateMs: delayMs(rate) }),
    ];
    for (const [at, load] of loads.entries()) {
      const host = new Host();
      host.run(30, load, false);
      // The start of a new store disturbs the callers just before the copies.
      host.run(3, () => load(Infinity), false);
      host.run(20, load);
      const rate = host.run(120, load);
      t.ok(rate > 0.7 * spare && rate < 1.05 * spare, `load ${at}: ${rate.toFixed(0)} of ${spare} MiB/s`);
    }
  }
});

t.test('copies go on at the floor, and recover once a higher delay has become usual', async (t) => {
  const host = new Host();
  host.run(30, () => ({ writeMs: 2 }), false);
  const heavier: Load = () => ({ writeMs: 40 });
  host.run(3, heavier);
  const rate = host.run(10, heavier);
  t.ok(isNear(rate, floor), `${rate} MiB/s`);
  host.run(30, heavier);
  t.ok(isNear(host.run(5, heavier), fullRate));
});
