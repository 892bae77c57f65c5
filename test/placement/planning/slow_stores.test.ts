import t from 'tap';
import {
  healthyAfterMs,
  receiverHoldMsMax,
  receiverLagMs,
  relapseFactor,
  slowLoopLagMs,
} from '../../../placement/limits.js';
import { SlowStores } from '../../../placement/view/slow_stores.js';
import { StoreActivity } from '../../../src/gen/skerry/v1/activity.js';
import { StoreLoad } from '../../../src/gen/skerry/v1/placement.js';
import { createRandom } from '../../support/random.js';
import { furtherTest, rounds } from '../../support/rounds.js';

/** What a store measures in each second. `null` means that it has nothing to measure. */
interface Condition {
  readonly syncMs?: number | null;
  readonly readMs?: number | null;
  readonly lagMs?: number;
  readonly cpuCores?: number;
  readonly roundTripMs?: number;
  /** Of the ten round trips on each of its links, or only on that to `lateTo`. */
  readonly late?: number;
  readonly lateTo?: number;
  readonly isOld?: boolean;
  readonly isReceiving?: boolean;
}
type Conditions = Readonly<Record<number, Condition>>;

class Cluster {
  readonly slow = new SlowStores([], 0);
  storeIds: number[];
  #nowMs = 0;

  constructor(stores: number) {
    this.storeIds = Array.from({ length: stores }, (_, i) => i + 1);
    this.run(20);
  }

  /** Lets the stores report for some seconds, and returns the marks that they then have. */
  run(seconds: number, conditions: Conditions = {}): string[] {
    for (let second = 0; second < seconds; second++) {
      this.#nowMs += 1_000;
      for (const storeId of this.storeIds) this.#report(storeId, conditions);
      this.slow.judge(this.storeIds, () => true, this.#nowMs);
    }
    return this.slow.list().map(({ storeId, cause }) => `${storeId} ${cause}`);
  }

  isBusyReceiving(storeId: number): boolean {
    return this.slow.delays.isBusyReceiving(storeId, this.#nowMs);
  }

  secondsUntilReleased(conditions: Conditions = {}): number {
    let seconds = 1;
    while (this.run(1, conditions).length > 0 && seconds < 10_000) seconds++;
    return seconds;
  }

  #report(storeId: number, conditions: Conditions): void {
    const { syncMs = 2, readMs = 1, lagMs = 1, cpuCores = 0.2, isOld = false } = conditions[storeId] ?? {};
    const late = (from: number, to: number): number => {
      const { late: count = 0, lateTo = to } = conditions[from] ?? {};
      return lateTo === to ? count : 0;
    };
    const peers = this.storeIds
      .filter((peerId) => peerId !== storeId)
      .map((peerId) => ({
        storeId: peerId,
        count: 10,
        lateCount: Math.max(late(storeId, peerId), late(peerId, storeId)),
        meanUs: 1_000 * Math.max(conditions[storeId]?.roundTripMs ?? 1, conditions[peerId]?.roundTripMs ?? 1),
      }));
    const toUs = (ms: number | null): number | undefined => (ms === null ? undefined : ms * 1_000);
    const activity = StoreActivity.create({
      intervalMs: 1_000,
      uptimeMs: this.#nowMs,
      cpuUs: cpuCores * 1e6,
      syncUs: toUs(syncMs),
      delays: isOld ? undefined : { engineReadUs: toUs(readMs), peers },
    });
    const load = StoreLoad.create({ eventLoopLagMeanUs: lagMs * 1_000, eventLoopLagP99Us: 2 * lagMs * 1_000 });
    if (conditions[storeId]?.isReceiving === true) this.slow.delays.noteReceiving(storeId, this.#nowMs);
    this.slow.delays.record(storeId, activity, load, this.#nowMs);
  }
}

const slowDisk = { syncMs: 300 };
const faults = {
  disk: slowDisk,
  reads: { readMs: 40 },
  network: { late: 1 },
  // A starved process is late in everything.
  cpu: { lagMs: 60, syncMs: 400, readMs: 200, late: 5 },
};

for (const [cause, fault] of Object.entries(faults)) {
  t.test(`the cause ${cause} marks one store within seconds, but neither a hiccup nor the whole cluster`, async (t) => {
    const cluster = new Cluster(3);
    t.strictSame(cluster.run(2, { 2: fault }), [], 'a hiccup');
    t.strictSame(cluster.run(10), []);
    t.strictSame(cluster.run(60, { 1: fault, 2: fault, 3: fault }), [], 'all stores');
    t.strictSame(cluster.run(60, { 1: fault, 2: fault }), [], 'a majority');
    t.strictSame(cluster.run(10), []);
    t.strictSame(cluster.run(3, { 2: fault }), [`2 ${cause}`]);
    t.strictSame(cluster.run(600, { 2: fault }), [`2 ${cause}`], 'the mark lasts as long as the fault');
    t.notOk(cluster.slow.isOnProbation(2));
  });
}

const harmless: Readonly<Record<string, Conditions>> = {
  'a distant store': { 1: { roundTripMs: 80 }, 2: { roundTripMs: 30 } },
  'one lossy link, for which either end may be to blame': { 1: { late: 3, lateTo: 2 } },
  'a disk that is slower than the others but still fast': { 1: { syncMs: 50 } },
  'an uneven overload': { 1: { lagMs: 60, syncMs: 150 }, 2: { lagMs: 20, syncMs: 40 }, 3: { lagMs: 5 } },
  'a store that is busy with a hot shard': { 1: { lagMs: 60, cpuCores: 1, syncMs: 120, readMs: 100, late: 3 } },
  'short pauses at both ends of the round trips': { 1: { lagMs: 15, late: 2 }, 2: { lagMs: 15 }, 3: { lagMs: 15 } },
  'a store whose peers pause': { 1: { late: 2 }, 2: { lagMs: 30 }, 3: { lagMs: 30 } },
  'the only store that reads': { 1: { readMs: 40 }, 2: { readMs: null }, 3: { readMs: null } },
  'a store of an earlier release': { 1: { ...slowDisk, isOld: true } },
};

for (const [name, conditions] of Object.entries(harmless)) {
  t.test(`no mark for ${name}`, async (t) => {
    const cluster = new Cluster(3);
    cluster.run(40, { 1: { readMs: null }, 2: { readMs: null }, 3: { readMs: null } });
    for (let second = 0; second < 60; second++) t.strictSame(cluster.run(1, conditions), []);
  });
}

t.test('at most a third of the stores are marked, or one of two', async (t) => {
  t.strictSame(new Cluster(1).run(9, { 1: slowDisk }), []);
  t.strictSame(new Cluster(2).run(9, { 1: slowDisk }), ['1 disk']);
  t.strictSame(new Cluster(4).run(9, { 1: slowDisk, 2: slowDisk }), []);
  t.strictSame(new Cluster(6).run(9, { 1: faults.network, 2: faults.network }), ['1 network', '2 network']);
  const cluster = new Cluster(6);
  t.strictSame(cluster.run(9, { 1: slowDisk, 2: slowDisk }), ['1 disk', '2 disk']);
  t.strictSame(cluster.run(9, { 1: slowDisk, 2: slowDisk, 3: faults.reads }), ['1 disk', '2 disk']);
  cluster.storeIds = [1, 2, 3];
  t.strictSame(cluster.run(1, { 1: slowDisk, 2: slowDisk }), ['1 disk'], 'also after the cluster has shrunk');
});

t.test('the stable period begins when the fault ends, and grows with each relapse', async (t) => {
  const cluster = new Cluster(3);
  for (const relapses of [0, 1, 2]) {
    t.strictSame(cluster.run(100, { 1: slowDisk }), ['1 disk']);
    t.equal(cluster.secondsUntilReleased(), (healthyAfterMs / 1_000) * relapseFactor ** relapses);
  }
  cluster.run(3_600);
  cluster.run(5, { 1: slowDisk });
  t.equal(cluster.secondsUntilReleased(), healthyAfterMs / 1_000, 'relapses are forgotten');
});

t.test('a store just below the threshold keeps its mark', async (t) => {
  const cluster = new Cluster(3);
  cluster.run(5, { 1: slowDisk });
  t.strictSame(cluster.run(600, { 1: { syncMs: 80 } }), ['1 disk']);
});

furtherTest(t, 'a store that is slow only while it leads is rarely given leaders', async (t) => {
  const cluster = new Cluster(3);
  let leadingSeconds = 0;
  for (let second = 0; second < 4 * 3_600; second++) {
    const isLeading = cluster.slow.get(1) === undefined;
    if (isLeading) leadingSeconds++;
    cluster.run(1, { 1: isLeading ? faults.reads : { readMs: null } });
  }
  t.equal(leadingSeconds, 7 * 3, 'seven attempts in four hours');
});

t.test('a store on probation gives way to another fault, but not to load that it has passed on', async (t) => {
  const cluster = new Cluster(3);
  cluster.run(5, { 1: faults.cpu });
  t.strictSame(cluster.run(60, { 2: faults.cpu }), ['1 cpu']);
  t.ok(cluster.slow.isOnProbation(1));
  t.strictSame(cluster.run(5, { 3: slowDisk }), ['3 disk']);
});

t.test('a slow store that was removed does not keep the next one from being marked', async (t) => {
  const cluster = new Cluster(4);
  t.strictSame(cluster.run(5, { 1: slowDisk }), ['1 disk']);
  cluster.storeIds = [2, 3, 4];
  t.strictSame(cluster.run(5, { 2: slowDisk }), ['2 disk']);
});

t.test(
  'a receiver is never marked for its copies, and waits for leaders until they end or take too long',
  async (t) => {
    const random = createRandom();
    for (let round = 0; round < rounds(40); round++) {
      const cluster = new Cluster(3 + random.int(0, 3));
      const copySeconds = 1 + random.int(0, 150);
      const lagShare = [0, 0.2, 1][round % 3] ?? 0;
      let mistakes = 0;
      for (let second = 0; second < copySeconds; second++) {
        const lags = random.chance(lagShare);
        const lagMs = lags ? random.int(slowLoopLagMs, receiverLagMs) : random.int(0, slowLoopLagMs - 1);
        mistakes += cluster.run(1, { 2: { lagMs, syncMs: 2 + lagMs, isReceiving: true } }).length;
        const shouldWait = second * 1_000 < receiverHoldMsMax;
        if (cluster.isBusyReceiving(2) !== shouldWait || cluster.isBusyReceiving(1)) mistakes++;
      }
      t.equal(mistakes, 0, `${copySeconds} s of copies`);
      t.strictSame(cluster.run(2, { 2: { lagMs: 50 } }), [], 'the last installations');
      t.notOk(cluster.isBusyReceiving(2));
    }
  },
);

t.test('a slow store is found while it receives, and a lag that outlasts the copies afterwards', async (t) => {
  const random = createRandom();
  const starved = { lagMs: receiverLagMs + 1 + random.int(0, 500) };
  for (const [cause, fault] of Object.entries({ ...faults, cpu: starved })) {
    const cluster = new Cluster(4);
    t.strictSame(cluster.run(random.int(0, 100), { 2: { isReceiving: true } }), []);
    t.strictSame(cluster.run(3, { 2: { ...fault, isReceiving: true } }), [`2 ${cause}`]);
  }
  const cluster = new Cluster(4);
  t.strictSame(cluster.run(1 + random.int(0, 100), { 2: { lagMs: 30, isReceiving: true } }), []);
  t.strictSame(cluster.run(4, { 2: { lagMs: 30 } }), ['2 cpu']);
});
