import t, { type Test } from 'tap';
import { sleep } from '../../src/base/runtime.js';
import { AdminClient } from '../../src/client/index.js';
import { type Dial, RpcError } from '../../src/net/rpc/channel.js';
import { keyspaceName } from '../sim/workload.js';
import { assertRejects } from '../support/assertions.js';
import { startWholeCluster } from './support/whole_cluster.js';

/** Connects through channels that delay the calls with a policy, or lose their responses. */
async function setUp(t: Test) {
  const { clock, cluster, runtime, dial } = await startWholeCluster(t, { stores: 3, placements: 1 });
  const faults = { delayMs: 0, losses: 0 };
  const faultyDial: Dial = (address) => {
    const channel = dial(address);
    const unary = channel.unary.bind(channel);
    channel.unary = async (method, request, options) => {
      const reply = await unary(method, request, options);
      if (!/\/(SetKeyspacePolicy|CreateKeyspace)$/.test(method.path)) return reply;
      await sleep(runtime, Math.min(faults.delayMs, options.timeoutMs));
      if (faults.delayMs > options.timeoutMs) throw new RpcError('deadline', 'no response in time');
      if (faults.losses-- > 0) throw new RpcError('failed', 'the connection was lost');
      return reply;
    };
    return channel;
  };
  const placement = cluster.environment.placementSeeds();
  const admin = await clock.resolve(AdminClient.connect({ placement, runtime, dial: faultyDial, timeoutMs: 5_000 }));
  t.teardown(() => admin.close());
  const policy = await clock.resolve(admin.getKeyspacePolicy(keyspaceName));
  const setPolicy = (plan: boolean) => clock.resolve(admin.setKeyspacePolicy(keyspaceName, policy, { dryRun: plan }));
  return { faults, setPolicy, planKeyspace: () => clock.resolve(admin.planKeyspace('other', { policy })) };
}

t.test("placement may use the client's whole timeout to plan a policy", async (t) => {
  const { faults, setPolicy, planKeyspace } = await setUp(t);
  faults.delayMs = 4_000;
  await t.resolves(setPolicy(true), 'a dry run');
  await t.resolves(setPolicy(false), 'a change');
  await t.resolves(planKeyspace(), 'a new keyspace');
  faults.delayMs = 6_000;
  await assertRejects(t, setPolicy(false), { code: 'UNDETERMINED' });
});

t.test('a dry run and a change are repeated after a lost response', async (t) => {
  const { faults, setPolicy } = await setUp(t);
  faults.losses = 1;
  await t.resolves(setPolicy(true));
  faults.losses = 1;
  await t.resolves(setPolicy(false));
});
