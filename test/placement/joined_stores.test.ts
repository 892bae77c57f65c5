import t from 'tap';
import type { StoreRecord } from '../../placement/state/state_records.js';
import { ClusterView } from '../../placement/view/cluster_view.js';
import { LeaderTable } from '../../placement/view/leader_table.js';
import { fixedView } from './support/fixed_view.js';

const times = { storeDisconnectMs: 1_000, storeDownMs: 10_000 };

const changes: Record<string, Partial<StoreRecord>> = {
  'an upgrade': { version: 'next' },
  'another engine': { engine: 'other' },
  'a new address': { address: 'elsewhere' },
  'new labels': { labels: [{ key: 'zone', value: 'b' }] },
  maintenance: { state: 'maintenance' },
  'a drain': { state: 'draining' },
};

for (const [name, change] of Object.entries(changes)) {
  t.test(`a new placement leader does not take a store with ${name} for one that has joined`, async (t) => {
    const { state } = fixedView({ stores: [{}], shards: [] });
    const view = new ClusterView({ state: () => state, leaders: new LeaderTable(), times, sinceMs: 0 });
    const known = state.stores.find(1);
    view.setTime(times.storeDownMs / 2);
    for (const store of [
      { ...known, ...change },
      { ...known, storeId: 2, address: 's2', directoryId: 'new' },
    ]) {
      state.stores.put(store);
      view.trackStore(store.storeId);
    }
    const joined = [1, 2].filter((storeId) => view.hasJoinedSince(storeId, 0));
    t.strictSame(joined, [2], 'only the new store ends the cooldown of a shard');
    view.setTime(times.storeDownMs + 1);
    const down = [1, 2].filter((storeId) => view.isDown(storeId));
    t.strictSame(down, [1], 'the change does not restart the timeout of a silent store');
  });
}
