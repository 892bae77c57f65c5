import t from 'tap';
import { balanceReplicas } from '../../../placement/planning/schedulers/balance_replicas.js';
import { fixedView, type ShardSpec } from '../support/fixed_view.js';

t.test('the moves to a new store are spread over the leaders that send them', async (t) => {
  const orders = { alternating: (n: number) => n % 3, 'in runs': (n: number) => (n >> 2) % 3 };
  for (const [name, toLeader] of Object.entries(orders)) {
    const toShard = (n: number): ShardSpec => ({ replicas: { 1: 'v', 2: 'v', 3: 'v' }, leader: 1 + toLeader(n) });
    const fixed = fixedView({ stores: [{}, {}, {}, {}], shards: Array.from({ length: 60 }, (_, n) => toShard(n)) });
    const plans = [...balanceReplicas(fixed.context({ movesPerStore: 9 }))];
    const senders = plans.map(({ shardId }) => fixed.view.findLeader(shardId)?.leaderStoreId);
    const counts = [1, 2, 3].map((storeId) => senders.filter((sender) => sender === storeId).length);
    t.equal(plans.length, 9);
    t.ok(Math.max(...counts) - Math.min(...counts) <= 2, `${name}: ${counts.join(', ')}`);
  }
});
