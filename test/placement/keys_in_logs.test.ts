import t from 'tap';
import { must } from '../../src/base/assert.js';
import { keyspaceName } from '../sim/workload.js';
import { startWholeCluster } from './support/whole_cluster.js';

t.test('placement does not log the keys of a range that it splits off and moves', async (t) => {
  const labels = ['a', 'b', 'c'].map((zone) => ({ zone }));
  const { admin, clock, member } = await startWholeCluster(t, { stores: 3, placements: 1, labels });
  const { logger } = must(member(0).member, 'a member').options;
  const levels = (['debug', 'info', 'warn', 'error'] as const).map((level) => t.capture(logger, level));
  const ranges = [{ prefix: 'private/', voters: 1, leaderOn: [{ key: 'zone', values: ['c'] }] }];
  await admin(async (a) => a.setKeyspacePolicy(keyspaceName, { ...(await a.getKeyspacePolicy(keyspaceName)), ranges }));
  await clock.advance(10_000);
  const log = JSON.stringify(levels.map((calls) => calls.args()));
  t.match(log, /split-at-boundary/);
  t.notMatch(log, new RegExp(`private|${Buffer.from('private').toString('hex')}`));
});
