import t from 'tap';
import { runCoordinator } from '../../../src/client/adapters/node_cron.js';
import { connect } from '../../../src/client/index.js';
import { SimWorld } from '../support/sim_world.js';

const world = await SimWorld.start({});

await world.test(t, 'a partitioned process does not repeat a run', async (t, kv) => {
  const lease = 5_000;
  const late = await connect(world.options(world.newProcess(), 'late'));
  await late.get('warm');
  for (const { name } of world.cluster.stores) world.cluster.net.cut('late', name);
  const asked = Promise.resolve(runCoordinator(late).shouldRun('report 03:00', lease)).catch(() => false);
  t.equal(await runCoordinator(kv).shouldRun('report 03:00', lease), true);
  await world.pass(lease + 1_000);
  world.cluster.net.healAll();
  t.equal(await asked, false);
  await late.close();
});
