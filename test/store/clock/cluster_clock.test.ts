import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { ClusterClock } from '../../../store/clock/cluster_clock.js';
import { assertMatch } from '../../support/assertions.js';

const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;

/** The clocks of several stores, which exchange samples every 100 ms. Store ids are the array indexes. */
class Clocks {
  readonly time = new VirtualClock();
  readonly stores: ({ runtime: VirtualRuntime; clock: ClusterClock } | null)[];
  #seed = 0;

  /** The clock is null if the store is registered but down. */
  constructor(errorsMs: readonly (number | null)[]) {
    this.stores = errorsMs.map(() => null);
    for (const [id, errorMs] of errorsMs.entries()) if (errorMs !== null) this.start(id, errorMs);
  }

  start(id: number, errorMs: number) {
    const runtime = new VirtualRuntime(this.time, ++this.#seed, { rate: 1, offsetMs: 1_000 * this.#seed });
    runtime.stepWall(errorMs);
    const others = () => [...this.stores.keys()].filter((other) => other !== id);
    this.stores[id] = { runtime, clock: new ClusterClock(runtime, () => runtime.uptimeMs(), others) };
  }

  at(id: number) {
    return must(this.stores[id], 'a running store');
  }

  get running() {
    return this.stores.filter((store) => store !== null);
  }

  async run(ms: number) {
    for (let passed = 0; passed < ms; passed += 100) {
      await this.time.advance(100);
      for (const [id, from] of this.stores.entries()) {
        for (const [toId, to] of this.stores.entries()) {
          if (from !== null && to !== from) to?.clock.receive(id, from.clock.sample(toId));
        }
      }
      for (const { clock } of this.running) clock.tick();
    }
  }

  /** The error of each running store's cluster time in tenths of a second, or null if it is not verified. */
  errors() {
    const trueMs = this.time.wallOriginMs + this.time.nowMs;
    return this.running.map(({ clock }) => (clock.isVerified ? Math.round((clock.nowMs() - trueMs) / 100) + 0 : null));
  }
}

for (const errorMs of [-60 * yearMs, -yearMs, -5_000, 5_000, yearMs]) {
  t.test(`a minority that starts ${errorMs} ms off is outvoted`, async (t) => {
    for (const errors of [
      [errorMs, 0, 0],
      [errorMs, 0, 0, 0],
      [errorMs, errorMs, 0, 0, 0],
    ]) {
      const clocks = new Clocks(errors);
      clocks.at(0).clock.tick();
      t.notOk(clocks.at(0).clock.isVerified, 'a store does not trust its own clock alone');
      await clocks.run(300);
      t.strictSame(
        clocks.errors(),
        errors.map(() => 0),
      );
      t.equal(Math.round(clocks.at(0).clock.wallErrorMs), errorMs);
    }
  });
}

t.test('a store that is down keeps its vote, and its peers pass the time on to a restarted store', async (t) => {
  const clocks = new Clocks([0, 0, -yearMs]);
  await clocks.run(300);
  clocks.stores[1] = null;
  await clocks.run(60_000);
  t.strictSame(clocks.errors(), [0, 0]);
  for (const id of [0, 2]) {
    clocks.start(id, id === 0 ? 0 : -yearMs);
    await clocks.run(10_000);
    t.strictSame(clocks.errors(), [0, 0]);
  }
});

t.test('two stores of three that disagree after a cold start wait for the third', async (t) => {
  const clocks = new Clocks([0, hourMs, null]);
  await clocks.run(10_000);
  t.strictSame(clocks.errors(), [null, null]);
  t.ok(clocks.at(0).clock.isOverdue);
  clocks.start(2, 0);
  await clocks.run(200);
  t.strictSame(clocks.errors(), [0, 0, 0]);
});

t.test('three stores that agree are enough when most registered stores are dead', async (t) => {
  const clocks = new Clocks([0, 0, 0, null, null, null, null, null]);
  await clocks.run(6_000);
  t.strictSame(clocks.errors(), [0, 0, 0]);
});

for (const count of [1, 3]) {
  t.test(`a jump of all ${count} clocks is reported, and followed only when it is accepted`, async (t) => {
    const clocks = new Clocks(Array.from({ length: count }, () => 0));
    await clocks.run(300);
    for (const { runtime } of clocks.running) runtime.stepWall(hourMs);
    await clocks.run(120_000);
    t.strictSame(
      clocks.errors(),
      clocks.running.map(() => 0),
    );
    assertMatch(t, clocks.at(0).clock.trusted, { jumps: 1, deviationMs: hourMs });
    for (const { clock } of clocks.running) clock.acceptWallClock();
    await clocks.run(200);
    t.strictSame(
      clocks.errors(),
      clocks.running.map(() => hourMs / 100),
    );
  });
}

for (const jumpMs of [-hourMs, 30_000, 24 * hourMs]) {
  t.test(`a rolling restart does not accept a jump of ${jumpMs} ms, but an administrator can`, async (t) => {
    for (const count of [3, 4, 5]) {
      const clocks = new Clocks(Array.from({ length: count }, () => 0));
      await clocks.run(300);
      for (const { runtime } of clocks.running) runtime.stepWall(jumpMs);
      for (const id of clocks.stores.keys()) {
        clocks.start(id, jumpMs);
        await clocks.run(300);
      }
      // A small jump is being followed gradually.
      for (const error of clocks.errors()) t.ok(error !== null && Math.abs(error) <= 1, `${error} tenths`);
      for (const { clock } of clocks.running) clock.acceptWallClock();
      await clocks.run(300);
      t.strictSame(new Set(clocks.errors()), new Set([jumpMs / 100]));
    }
  });
}

t.test('a starting store keeps its correct clock if the first peer to respond has an outdated time', async (t) => {
  const clocks = new Clocks([0, 0, 0]);
  await clocks.run(300);
  clocks.start(0, 0);
  const [{ clock }, paused] = [clocks.at(0), clocks.at(1).clock];
  paused.receive(0, clock.sample(1));
  const sample = paused.sample(0);
  clock.receive(1, { ...sample, timeMs: sample.timeMs - hourMs, clusterTimeMs: sample.clusterTimeMs - hourMs });
  await clocks.run(300);
  t.equal(clock.trusted.deviationMs, 0);
});

t.test('a small jump is followed gradually', async (t) => {
  const clocks = new Clocks([0]);
  clocks.at(0).runtime.stepWall(3_000);
  await clocks.run(20_000);
  t.strictSame(clocks.errors(), [10]);
  await clocks.run(50_000);
  t.strictSame(clocks.errors(), [30]);
});

t.test('a store accepts the correction of its clock because the others confirm it', async (t) => {
  const clocks = new Clocks([hourMs, 0, 0]);
  await clocks.run(300);
  clocks.at(0).runtime.stepWall(-hourMs);
  await clocks.run(300);
  t.equal(clocks.at(0).clock.trusted.deviationMs, 0);
});

t.test('a suspension counts as elapsed time, not as a clock jump', async (t) => {
  const clocks = new Clocks([0, 0, 0]);
  await clocks.run(300);
  for (const { runtime } of clocks.running) runtime.sleep();
  await clocks.time.advance(8 * hourMs);
  for (const { runtime } of clocks.running) runtime.resume();
  t.strictSame(clocks.errors(), [0, 0, 0]);
  t.equal(clocks.at(0).clock.trusted.jumps, 0);
});

for (const jumpMs of [-8 * hourMs, -yearMs, yearMs]) {
  t.test(`a suspension counts although the wall clock jumps by ${jumpMs} ms during it`, async (t) => {
    const clocks = new Clocks([0]);
    const { runtime } = clocks.at(0);
    runtime.sleep();
    await clocks.time.advance(8 * hourMs);
    runtime.stepWall(jumpMs);
    runtime.resume();
    await clocks.run(100);
    t.strictSame(clocks.errors(), [0]);
  });
}

t.test('delayed samples do not count, even as the first ones', async (t) => {
  const clocks = new Clocks([0, 0, 0]);
  const { clock } = clocks.at(0);
  const late = [1, 2].map((id) => {
    clocks.at(id).clock.receive(0, clock.sample(id));
    return [id, clocks.at(id).clock.sample(0)] as const;
  });
  await clocks.time.advance(3_000);
  for (const [id, sample] of late) clock.receive(id, sample);
  clock.tick();
  t.notOk(clock.isVerified);
});

t.test('one of two stores waits a while for the other before it trusts its own clock', async (t) => {
  const clocks = new Clocks([hourMs, null]);
  await clocks.run(1_000);
  t.strictSame(clocks.errors(), [null]);
  clocks.start(1, 0);
  await clocks.run(300);
  t.strictSame(clocks.errors(), [0, 0]);
  const alone = new Clocks([0, null]);
  await alone.run(6_000);
  t.strictSame(alone.errors(), [0]);
});
