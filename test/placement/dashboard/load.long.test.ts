import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { buildPage } from '../../../placement/dashboard/pages.js';
import type { PageContext } from '../../../placement/dashboard/page_query.js';
import { finish } from '../../../placement/paced_work.js';
import type { PageResponses } from '../../../src/model/dashboard_responses.js';
import { keyspaceName } from '../../sim/workload.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { startWholeCluster } from '../support/whole_cluster.js';

t.test('the pages show only successful writes as writes, and only while they last', async (t) => {
  const { clock, cluster, connect } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const client = await connect();
  const look = <P extends 'overview' | 'keys'>(page: P): PageResponses[P] => {
    const member = must(cluster.placementLeader(), 'a leader');
    const context = { member, work: must(member.leading, 'its work') } as PageContext;
    return finish(buildPage(context, page, { keyspace: keyspaceName })) as PageResponses[P];
  };
  const repeat = async (times: number, step: () => Promise<unknown>): Promise<void> => {
    for (let n = 0; n < times; n++) {
      await clock.resolve(step());
      await clock.advance(100);
    }
  };
  await repeat(50, () => client.set('a', 'text'));
  t.ok(must(look('keys').hottest[0], 'a shard').writesPerS >= 5);
  await clock.advance(6_000);
  t.equal(look('keys').hottest[0]?.writesPerS, 0);

  const increment = () => client.write({ mutations: [{ type: 'fold', by: 'sum', key: 'a', operand: 1n }] });
  await repeat(60, () => assertRejects(t, increment(), { message: /counter/ }));
  await clock.advance(2_000);
  const { errors, samples } = look('overview');
  assertMatch(t, errors, [{ count: 60 }]);
  const failing = must(
    samples.findLast(({ errorsPerS }) => (errorsPerS ?? 0) > 0),
    'a sample with errors',
  );
  t.equal(failing.writesPerS, 0);
  t.equal(look('keys').hottest[0]?.writesPerS, 0);
  client.close();
});
