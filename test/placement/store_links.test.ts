import t from 'tap';
import { evictLeaders } from '../../placement/planning/schedulers/evict_leaders.js';
import { must } from '../../src/base/assert.js';
import { type FixedView, fixedView } from './support/fixed_view.js';

interface Network {
  readonly stores: number;
  readonly isBroken: (from: number, to: number) => boolean;
  /** The stores above this id are of an earlier release. */
  readonly upgraded?: number;
  readonly failingMs?: number;
  readonly isRaftUp?: boolean;
}

/** Store 1 leads the only shard. */
function observe({ stores, isBroken, upgraded = stores, failingMs = 10_000, isRaftUp = false }: Network): FixedView {
  const ids = Array.from({ length: stores }, (_, at) => at + 1);
  const fixed = fixedView({ stores: ids.map(() => ({})), shards: [{ replicas: { 1: 'v', 2: 'v', 3: 'v' } }] });
  for (const from of ids.slice(0, upgraded)) {
    const targets = ids.filter((to) => to !== from && isBroken(from, to));
    const failed = targets.map((storeId) => ({ storeId, failingMs, reason: 'no response' }));
    const links = { storesListed: true, disconnectedStoreIds: isRaftUp ? [] : targets, failed, steadyMs: 3_600_000 };
    fixed.view.storeHeartbeat(from, { ...must(fixed.view.report(from), 'a report'), links });
  }
  return fixed;
}

function listExcluded(network: Network): number[] {
  const { view, state } = observe(network);
  return [...state.stores.all()].filter((store) => !view.acceptsLeaders(store)).map(({ storeId }) => storeId);
}

t.test('stores of an earlier release count among the other stores', async (t) => {
  t.strictSame(listExcluded({ stores: 10, upgraded: 2, isBroken: (from, to) => from + to === 3 }), []);
  t.strictSame(listExcluded({ stores: 10, upgraded: 2, isBroken: (from, to) => from === 1 && to === 2 }), []);
  t.strictSame(listExcluded({ stores: 10, upgraded: 7, isBroken: (_from, to) => to === 2 }), [2]);
});

t.test('a partition excludes its minority, and no store if it has no majority', async (t) => {
  const isBroken = (from: number, to: number): boolean => from <= 2 !== to <= 2;
  t.strictSame(listExcluded({ stores: 5, isBroken }), [1, 2]);
  t.strictSame(listExcluded({ stores: 4, isBroken }), []);
  const { view } = observe({ stores: 4, isBroken });
  t.strictSame([view.canCopyTo(1, 2), view.canCopyTo(1, 4)], [true, false], 'no replica crosses the partition');
});

t.test('a store whose Raft connections work keeps its leaders unless its probes fail for long', async (t) => {
  const network = { stores: 3, isBroken: (_from: number, to: number) => to === 1 };
  const countEvictions = (change: Partial<Network>): number =>
    evictLeaders(observe({ ...network, ...change }).context()).length;
  t.equal(countEvictions({ isRaftUp: true }), 0);
  t.equal(countEvictions({ isRaftUp: true, failingMs: 120_000 }), 1);
  t.equal(countEvictions({ isRaftUp: false }), 1);
});
