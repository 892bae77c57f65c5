import t from 'tap';
import { SkerryError } from '../../../src/client/index.js';
import { type ArrivedCall, StartQueue } from '../../../src/frontends/gateway/start_queue.js';
import { startCluster } from '../../../src/testing/index.js';
import { CallCounts } from '../../../store/activity/call_counts.js';
import { assertRejects } from '../../support/assertions.js';
import { Caller, gatewayFor } from './support.js';

t.test('counts each call once, including those that are refused before they start', async (t) => {
  const cluster = await startCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  await cluster.connect();
  const counts = new CallCounts();
  const caller = new Caller(t, (await gatewayFor(t, cluster, { countCall: counts.add.bind(counts) }, 0)).address);
  for (const value of ['a', 'b']) await caller.put('k', value);
  const refused = { status: 'RESOURCE_EXHAUSTED' };
  await assertRejects(t, caller.watch({ range: {} }).next(), refused);
  t.capture(StartQueue.prototype, 'enter', (call: ArrivedCall) =>
    call.refuse(new SkerryError('CLIENT_OVERLOADED', '')),
  );
  await assertRejects(t, caller.put('k', 'c'), refused);
  t.strictSame(counts.list(), [
    [{ method: 'Put', outcome: 'OK' }, 2],
    [{ method: 'Put', outcome: 'CLIENT_OVERLOADED' }, 1],
    [{ method: 'Watch', outcome: 'SERVER_BUSY' }, 1],
  ]);
});
