import t from 'tap';
import { SimCluster } from '../../../bench/support/placement_model/sim_cluster.js';
import { toKey } from '../../../bench/support/placement_model/sim_traffic.js';
import { listWanted } from '../../../placement/monitor/balance_watch.js';
import { candidatesPerRoundMax, moveCooldownMs } from '../../../placement/limits.js';
import { finish } from '../../../placement/paced_work.js';
import { type Decision, explainShard, explainStore } from '../../../placement/planning/explain.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { scatterKeyspaces } from '../../../placement/planning/schedulers/scatter_keyspaces.js';
import { assert } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { assertMatch } from '../../support/assertions.js';
import { rounds } from '../../support/rounds.js';
import { listSeeds } from '../../support/seeds.js';

/* Balancing and scattering on disks of any sizes. SEED and SEED_COUNT select the random cases. */

const [periodsMax, ticksMax, quietTicks] = [12, 4_000, 8];
const gib = 2 ** 30;

function listAwaitedMoves({ planner }: SimCluster): Decision[] {
  return finish(listWanted(planner.explainContext(), 'replicas'));
}

/**
 * Runs until a period after all cooldowns passes without a move. Returns false if the planner does not rest. A wait
 * for balance must end exactly before that period.
 */
function settle(cluster: SimCluster): boolean {
  for (let period = 0; period < periodsMax; period++) {
    const before = countMoves(cluster);
    cluster.skip(moveCooldownMs);
    cluster.view.census.refresh();
    const awaited = listAwaitedMoves(cluster);
    const operators = cluster.finished.length;
    if (cluster.runUntilQuiet(ticksMax, quietTicks) < 0) return false;
    const hasBalanced = cluster.finished
      .slice(operators)
      .some(({ plan }) => /^(balance|scatter)-replica/.test(plan.kind));
    assert(hasBalanced === awaited.length > 0, () => `the wait for balance was wrong: ${JSON.stringify(awaited)}`);
    if (countMoves(cluster) === before) return true;
  }
  return false;
}

function countMoves({ arrivals }: SimCluster): number {
  return [...arrivals.values()].reduce((sum, count) => sum + count, 0);
}

/** Shares in proportion to the disks, except that no store has two replicas of a shard. */
function computeShares(disks: readonly number[], shards: number): number[] {
  let [replicas, space] = [3 * shards, disks.reduce((sum, bytes) => sum + bytes, 0)];
  for (const bytes of disks.toSorted((a, b) => b - a)) {
    if ((replicas * bytes) / space <= shards) break;
    replicas -= shards;
    space -= bytes;
  }
  return disks.map((bytes) => Math.min(shards, (replicas * bytes) / space));
}

function drawDisk(random: Prng, doublingsMax: number): number {
  return Math.round(100 * gib * 2 ** (random.int(0, 100 * doublingsMax) / 100));
}

t.test('every store ends near its share and stays there, for any ratio of disks', async (t) => {
  const problems: string[] = [];
  for (const seed of listSeeds(rounds(25))) {
    const random = new Prng(seed);
    const cluster = new SimCluster({ seed });
    const doublingsMax = random.int(1, 12);
    const disks = Array.from({ length: random.int(4, 8) }, () => drawDisk(random, doublingsMax));
    for (const bytes of disks) cluster.addStore({}, bytes);
    const sizes = [random.int(10, 60), random.int(1, 30)];
    for (const shards of sizes) cluster.createKeyspace(shards);
    disks.push(drawDisk(random, 14));
    cluster.addStore({}, disks.at(-1));
    if (!settle(cluster)) problems.push(`SEED=${seed}: the planner does not rest`);
    const counts = [...cluster.replicasPerStore().values()];
    const shares = computeShares(disks, cluster.shards.size);
    // Each store may be one replica off, and a large store makes up for several small ones.
    const isFair = (share: number, at: number): boolean =>
      Math.abs((counts[at] ?? 0) - share) <= 1.5 + (disks.length * share) / cluster.shards.size / 2 + 0.04 * share;
    if (!shares.every(isFair)) problems.push(`SEED=${seed}: ${counts.join()} for ${shares.map(Math.round).join()}`);
  }
  t.strictSame(problems, []);
});

/** Each half of the keys is on three of six stores. */
function createClumps(disks: readonly number[], shards: number, seed = 1): { cluster: SimCluster; keyspaceId: number } {
  const cluster = new SimCluster({ seed });
  for (const [at, bytes] of disks.entries()) cluster.addStore({ side: at < 3 ? 'left' : 'right' }, bytes);
  const placed = Array.from({ length: shards }, (_, at) =>
    [0, 1, 2].map((offset) => (2 * at < shards ? 1 : 4) + ((at + offset) % 3)),
  );
  // The shards are too large to be merged.
  const keyspaceId = cluster.createPlacedKeyspace(placed, { isOrdered: true, bytes: () => 32 * 2 ** 20 });
  return { cluster, keyspaceId };
}

function setRange(cluster: SimCluster, keyspaceId: number, sides: readonly string[]): void {
  const list = [{ start: toKey(0.5).toString('hex'), end: '', rules: 0 }];
  const ranges = { list, rules: [{ votersOn: [{ key: 'side', values: [...sides] }] }], bytes: 0 };
  cluster.apply({ kind: 'setKeyspaceRules', keyspaceId, rules: plainRules(3), ranges });
}

function countInRange({ state }: SimCluster, keyspaceId: number): number[] {
  const replicas = [...state.shards.in(keyspaceId, toKey(0.5))].flatMap((shard) => shard.replicas);
  return [...state.stores.all()].map(({ storeId }) => replicas.filter((one) => one.storeId === storeId).length);
}

const equalDisks = Array.from({ length: 6 }, () => 1_000 * gib);

t.test('the shards of a range are scattered although its stores are balanced', async (t) => {
  const { cluster, keyspaceId } = createClumps(equalDisks, 48);
  setRange(cluster, keyspaceId, ['left', 'right']);
  t.ok(settle(cluster), 'the planner rests');
  const counts = countInRange(cluster, keyspaceId);
  t.ok(Math.max(...counts) - Math.min(...counts) <= 3, `the range has ${counts.join()} replicas`);
  t.strictSame(new Set(cluster.replicasPerStore().values()), new Set([24]), 'the stores stay balanced');
  t.ok(countMoves(cluster) <= 72, `${countMoves(cluster)} moves are no more than an even spread needs`);
});

t.test('nothing moves if no other shard may take the place of a scattered one', async (t) => {
  const { cluster, keyspaceId } = createClumps(equalDisks, 48);
  setRange(cluster, keyspaceId, ['right']);
  t.ok(settle(cluster), 'the planner rests');
  t.equal(countMoves(cluster), 0);
});

t.test('why and the wait for balance know the moves of scattering before they begin', async (t) => {
  const { cluster, keyspaceId } = createClumps(equalDisks, 48);
  const ask = (): Decision[] => {
    cluster.skip(0);
    cluster.view.census.refresh();
    const context = cluster.planner.explainContext();
    const shard = cluster.state.shards.find([...cluster.state.shards.idsOn(1)][0] ?? 0);
    const all = [...finish(explainStore(context, cluster.state.stores.find(1))), ...explainShard(context, shard)];
    return all.filter(({ by }) => by === 'scatter-keyspaces');
  };
  t.strictSame(ask(), [], 'the keyspace is even');
  setRange(cluster, keyspaceId, ['left', 'right']);
  const ready = { by: 'scatter-keyspaces', proposal: /^scatter a replica of shard \d+ from store/, blocker: null };
  assertMatch(t, ask(), [ready, ready], 'the store and the shard');
  assertMatch(t, listAwaitedMoves(cluster), [ready]);
  cluster.balancing = false;
  assertMatch(t, listAwaitedMoves(cluster), [{ blocker: { kind: 'switchedOff' } }]);
  setRange(cluster, keyspaceId, ['right']);
  t.strictSame(listAwaitedMoves(cluster), []);
  const decisions = [1, 2, 3].flatMap((id) => {
    ask();
    return finish(explainStore(cluster.planner.explainContext(), cluster.state.stores.find(id)));
  });
  assertMatch(
    t,
    decisions.find(({ by }) => by === 'scatter-keyspaces'),
    { proposal: /its range has more replicas on store/, blocker: { kind: 'noExchange' } },
  );
});

t.test('a keyspace that cannot be scattered does not starve the next one', async (t) => {
  const cluster = new SimCluster();
  for (const side of ['left', 'left', 'right', 'right']) cluster.addStore({ side });
  const place = (count: number, storeId: number): number[][] => Array.from({ length: count }, () => [storeId]);
  const stuckId = cluster.createPlacedKeyspace([
    ...place(candidatesPerRoundMax, 1),
    ...place(candidatesPerRoundMax, 2),
  ]);
  const votersOn = [{ key: 'side', values: ['left'] }];
  const ranges = { list: [{ start: '', end: '', rules: 0 }], rules: [{ votersOn }], bytes: 0 };
  cluster.apply({ kind: 'setKeyspaceRules', keyspaceId: stuckId, rules: plainRules(1), ranges });
  const keyspaceId = cluster.createPlacedKeyspace(place(8, 3));
  cluster.apply({
    kind: 'setKeyspaceRules',
    keyspaceId,
    rules: { ...plainRules(1), votersOn: [{ key: 'side', values: ['right'] }] },
  });
  cluster.skip(0);
  const plans = Array.from({ length: 8 }, () => [...scatterKeyspaces(cluster.planner.context())]).flat();
  t.ok(plans.some(({ shardId }) => cluster.state.shards.find(shardId).keyspaceId === keyspaceId));
});

t.test('scattering ranges comes to rest on mixed disks', async (t) => {
  const problems: string[] = [];
  for (const seed of listSeeds(rounds(15))) {
    const random = new Prng(seed);
    const doublingsMax = random.int(0, 8);
    const disks = Array.from({ length: random.int(6, 8) }, () => drawDisk(random, doublingsMax));
    const { cluster, keyspaceId } = createClumps(disks, 2 * random.int(4, 24), seed);
    setRange(cluster, keyspaceId, seed % 3 === 0 ? ['right'] : ['left', 'right']);
    cluster.createKeyspace(random.int(1, 16), 3, { bytes: () => random.int(0, 200) * 2 ** 20 });
    if (!settle(cluster)) problems.push(`SEED=${seed}: the planner does not rest`);
  }
  t.strictSame(problems, []);
});
