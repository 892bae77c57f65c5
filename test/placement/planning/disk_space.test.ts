import t from 'tap';
import { fullDiskGraceMs, reclaimDelayMs } from '../../../placement/limits.js';
import { computePlanEffect, type OperatorPlan } from '../../../placement/operators/operator.js';
import { finish } from '../../../placement/paced_work.js';
import { checkShard } from '../../../placement/planning/checkers/check_shard.js';
import { forecastDrains } from '../../../placement/planning/drain_forecast.js';
import { balanceReplicas } from '../../../placement/planning/schedulers/balance_replicas.js';
import { relieveDisks } from '../../../placement/planning/schedulers/relieve_disks.js';
import { DiskPressure } from '../../../placement/view/disk_pressure.js';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { DiskSpace } from '../../../src/gen/skerry/v1/meta.js';
import { StoreReport } from '../../../src/gen/skerry/v1/placement.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';
import { fixedView, type ShardSpec, type StoreSpec } from '../support/fixed_view.js';

const MiB = 2 ** 20;
const totalBytes = 1_000 * MiB;

/** A disk, of which other programs use `foreignBytes`. */
type Disk = Partial<Record<'liveBytes' | 'deadBytes' | 'pinnedBytes' | 'reservedBytes' | 'foreignBytes', number>>;

function toStore({ foreignBytes = 0, ...figures }: Disk): StoreSpec & { space: DiskSpace; used: number } {
  const space = DiskSpace.create({ totalBytes, ...figures });
  const used = space.liveBytes + space.deadBytes + space.pinnedBytes;
  return { capacity: totalBytes, used, space: { ...space, freeBytes: totalBytes - used - foreignBytes } };
}

function drawCluster(random: Prng): { disks: Required<Disk>[]; shards: ShardSpec[] } {
  const disks = Array.from({ length: random.int(3, 6) }, () => {
    let leftMiB = 1_000;
    const take = (minMiB: number, chance: number): number => {
      const takenMiB = random.chance(chance) ? random.int(minMiB, leftMiB) : 0;
      leftMiB -= takenMiB;
      return takenMiB * MiB;
    };
    const liveBytes = take(random.chance(0.3) ? 880 : 1, 1);
    const [pinnedBytes, foreignBytes] = [take(0, 0.3), take(0, 0.3)];
    const reservedBytes = random.int(0, random.chance(0.3) ? 1_000 : 50) * MiB;
    return { liveBytes, pinnedBytes, foreignBytes, deadBytes: take(0, 0.7), reservedBytes };
  });
  const shards = Array.from({ length: random.int(2, 12) }, () => ({
    replicas: { 1: 'v', [random.int(2, disks.length - 1)]: 'v' },
    bytes: random.int(1, 120) * MiB,
  }));
  return { disks, shards };
}

/** Everything that placement decides by space. The drain is that of store 1. */
function decide(stores: readonly StoreSpec[], shards: readonly ShardSpec[]) {
  const fixed = fixedView({ stores, shards, replicaCount: 2 });
  const drained = stores.map((store, at): StoreSpec => (at === 0 ? { ...store, state: 'draining' } : store));
  const draining = fixedView({ stores: drained, shards, replicaCount: 2 });
  const forecast = finish(forecastDrains(fixed.context(), { storeIds: [1], isForced: false }));
  const checked = checkShard(draining.context(), must(draining.shards[0], 'a shard'));
  return {
    relief: [...relieveDisks(fixed.context())],
    balance: [...balanceReplicas(fixed.context())],
    drain: checked.kind === 'plan' ? [checked.plan] : [],
    isDrainPromised: forecast.rejection === null && forecast.blockedReplicas === 0 && !forecast.barelyFits,
  };
}

function checkSeed(seed: number, reached: Set<string>): string[] {
  const { disks, shards } = drawCluster(new Prng(seed));
  const problems: string[] = [];
  const expectSame = (a: object, b: object, problem: string): void => {
    if (JSON.stringify(a) !== JSON.stringify(b)) problems.push(problem);
  };
  const decided = decide(disks.map(toStore), shards);
  const collected = disks.map((disk) => toStore({ ...disk, deadBytes: 0 }));
  expectSame(decided, decide(collected, shards), 'dead bytes have changed a decision');
  const plain = disks.map(({ liveBytes }) => toStore({ liveBytes }));
  const unreported = plain.map((store) => ({ ...store, space: undefined }));
  expectSame(decide(plain, shards), decide(unreported, shards), 'live bytes differ from the used bytes of 0.6.0');

  const roomOn = (storeId: number): number => {
    const { liveBytes, pinnedBytes, foreignBytes, reservedBytes } = must(disks[storeId - 1], 'a disk');
    return totalBytes - liveBytes - pinnedBytes - foreignBytes - reservedBytes;
  };
  const sizeOf = ({ shardId }: OperatorPlan): number => shards[shardId - 1]?.bytes ?? 0;
  for (const kind of ['relief', 'balance', 'drain'] as const) {
    const sentBytes = new Map<number, number>();
    for (const plan of decided[kind]) {
      reached.add(kind);
      const { adds, removes } = computePlanEffect(plan);
      for (const storeId of adds) sentBytes.set(storeId, (sentBytes.get(storeId) ?? 0) + sizeOf(plan));
      const hasLittleData = removes.some((storeId) => must(disks[storeId - 1], 'a disk').liveBytes < 0.9 * totalBytes);
      if (kind === 'relief' && hasLittleData) problems.push('garbage has moved a replica');
    }
    for (const [storeId, bytes] of sentBytes)
      if (bytes > roomOn(storeId)) problems.push(`${kind} overfills ${storeId}`);
  }
  if (decided.isDrainPromised) {
    reached.add('promise');
    const room = disks.slice(1).reduce((sum, _disk, at) => sum + Math.max(0, roomOn(at + 2)), 0);
    if (room < shards.reduce((sum, { bytes = 0 }) => sum + bytes, 0)) problems.push('a promised drain does not fit');
  }
  return problems.map((problem) => `seed ${seed}: ${problem}`);
}

t.test('garbage moves no replica, and no replica goes into reserved or pinned space', async (t) => {
  const reached = new Set<string>();
  t.strictSame(
    listSeeds(rounds(400)).flatMap((seed) => checkSeed(seed, reached)),
    [],
  );
  t.strictSame([...reached].sort(), ['balance', 'drain', 'promise', 'relief']);
});

t.test('a disk that garbage has filled gets more time, but is relieved in the end', async (t) => {
  const findReliefMs = (disk: Disk): number | undefined => {
    const { used, space } = toStore({ ...disk, reservedBytes: 100 * MiB });
    const report = StoreReport.create({ capacityBytes: totalBytes, usedBytes: used, space, diskFull: true });
    const disks = new DiskPressure();
    return [0, fullDiskGraceMs - 1, fullDiskGraceMs, reclaimDelayMs - 1, reclaimDelayMs].find((nowMs) => {
      disks.recordReport(1, report, 0, nowMs);
      return disks.needsRelief(1, report, { now: 0, planned: 0 }, nowMs);
    });
  };
  t.equal(findReliefMs({ liveBytes: 500 * MiB, foreignBytes: 449 * MiB, deadBytes: MiB }), fullDiskGraceMs);
  t.equal(findReliefMs({ liveBytes: 500 * MiB, deadBytes: 450 * MiB }), reclaimDelayMs);
  t.equal(findReliefMs({ liveBytes: 500 * MiB, pinnedBytes: 450 * MiB }), reclaimDelayMs);
});

t.test('a replica that has left counts as free once, before and after the store finds it dead', async (t) => {
  for (const deadBytes of [0, 50]) {
    const space = DiskSpace.create({ liveBytes: 970 - deadBytes, deadBytes, freeBytes: 30 });
    const report = StoreReport.create({ capacityBytes: 1_000, usedBytes: 970, space });
    const disks = new DiskPressure();
    disks.recordReport(1, report, 950, 0);
    disks.recordReport(1, report, 900, 1);
    t.ok(disks.needsRelief(1, report, { now: 900, planned: 900 }, 1));
    t.notOk(disks.needsRelief(1, report, { now: 900, planned: 870 }, 1));
  }
});
