import t from 'tap';
import { selectSingleCopyStores } from '../../placement/leader/growth.js';
import { balanceReplicas } from '../../placement/planning/schedulers/balance_replicas.js';
import { scatterKeyspaces } from '../../placement/planning/schedulers/scatter_keyspaces.js';
import { setGrowthPhase } from '../../placement/state/growth_phase.js';
import { type FixedView, fixedView } from './support/fixed_view.js';

/** The first of two stores has the only replicas of all shards. */
function twoStores(phase: 'single' | 'replicated' | null, replicaCount = 1): FixedView {
  const shards = Array.from({ length: 12 }, () => ({ replicas: { 1: 'v' } }));
  const fixed = fixedView({ stores: [{}, {}], shards, replicaCount });
  if (phase !== null) fixed.state.apply(setGrowthPhase(phase));
  return fixed;
}

const movesReplicas = ({ context }: FixedView): boolean =>
  [balanceReplicas, scatterKeyspaces].some((schedule) => [...schedule(context())].length > 0);

t.test('a growing cluster moves no replica before its shard has all copies', async (t) => {
  t.equal(movesReplicas(twoStores('single')), false);
  t.equal(movesReplicas(twoStores('replicated', 3)), false);
});

t.test('a keyspace for which one replica was chosen is balanced', async (t) => {
  t.equal(movesReplicas(twoStores('replicated')), true);
  t.equal(movesReplicas(twoStores(null)), true);
});

t.test('a growing cluster creates a keyspace in the original directory', async (t) => {
  const select = ({ state, loads }: FixedView): number[] =>
    selectSingleCopyStores(state, [...loads().values()].reverse()).map(({ store }) => store.storeId);
  t.strictSame(select(twoStores('single')), [1]);
  t.strictSame(select(twoStores('replicated')), [2, 1]);
});
