import t from 'tap';
import { must } from '../../src/base/assert.js';
import { HeldReplica } from '../../src/gen/skerry/v1/placement.js';
import { fixedView, nowMs } from './support/fixed_view.js';

const cases = [
  { store: 'is up', state: 'up', silenceMs: 0, holder: 2, kept: [101, 102] },
  { store: 'is down and still has a replica', state: 'up', silenceMs: 50_000, holder: 1, kept: [101, 102] },
  { store: 'is down and was replaced', state: 'up', silenceMs: 50_000, holder: 2, kept: [102] },
  { store: 'was removed', state: 'tombstone', silenceMs: 0, holder: 2, kept: [] },
] as const;

for (const { store, state, silenceMs, holder, kept } of cases) {
  t.test(`${kept.length} of 2 quarantined replicas count if their store ${store}`, async (t) => {
    const { view } = fixedView({ stores: [{ state }, {}], shards: [{ replicas: { [holder]: 'v' } }] });
    view.storeHeartbeat(1, {
      ...must(view.report(1), 'a report'),
      quarantined: [HeldReplica.create({ shardId: 1, replicaId: 101 })],
      contradicted: [HeldReplica.create({ shardId: 2, replicaId: 102 })],
      quarantinedCount: 2,
    });
    view.setTime(nowMs + silenceMs);
    view.expireQuarantines();
    const quarantined = [101, 102].filter((replicaId) => view.isQuarantined(replicaId));
    t.strictSame(quarantined, kept);
    t.equal(view.report(1)?.quarantinedCount, kept.length);
  });
}

t.test('a missing replica, which its store lists without counting it, is forgotten too', async (t) => {
  const { view } = fixedView({ stores: [{}], shards: [] });
  const quarantined = [HeldReplica.create({ shardId: 1, replicaId: 101 })];
  view.storeHeartbeat(1, { ...must(view.report(1), 'a report'), quarantined });
  view.setTime(nowMs + 50_000);
  view.expireQuarantines();
  t.strictSame([view.isQuarantined(101), view.report(1)?.quarantined], [false, []]);
});
