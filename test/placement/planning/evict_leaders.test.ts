import t from 'tap';
import { candidatesPerRoundMax } from '../../../placement/limits.js';
import { evictLeaders } from '../../../placement/planning/schedulers/evict_leaders.js';
import { fixedView, type ShardSpec } from '../support/fixed_view.js';

t.test('a round examines a bounded number of leaders, and starves neither shards nor stores', async (t) => {
  // These shards have no other voter, so their leaders cannot move.
  const stuck = Array.from({ length: candidatesPerRoundMax }, (): ShardSpec => ({ replicas: { 1: 'v' } }));
  const context = fixedView({
    stores: [{ state: 'maintenance' }, { state: 'maintenance' }, {}, {}],
    shards: [...stuck, { replicas: { 1: 'v', 3: 'v', 4: 'v' } }, { replicas: { 2: 'v', 3: 'v', 4: 'v' } }],
  }).context();
  const planRound = (): number[] => evictLeaders(context).map(({ shardId }) => shardId);
  const [behindStuck, onOtherStore] = [stuck.length + 1, stuck.length + 2];
  t.strictSame(planRound(), [onOtherStore]);
  t.notOk(planRound().includes(behindStuck), 'each of the two stores has half of the budget');
  t.ok(planRound().includes(behindStuck), 'the third round continues where the second one stopped');
});
