import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { assertMatch } from '../../support/assertions.js';
import { runSkerry } from './support/run_skerry.js';

t.test('keyspace drop prints the keyspace as dropped', async (t) => {
  const cluster = await startLocalCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  await cluster.createKeyspace('orders');
  const args = ['--timeout', '60000', '--output', 'json', 'keyspace', 'drop', 'orders', '--confirm', 'orders'];
  const { code, stdout, stderr } = await runSkerry(args, { env: cluster.environment });
  t.equal(code, exitCodes.ok, stderr);
  assertMatch(t, JSON.parse(stdout.toString()), [{ name: 'orders', replicas: 1, state: 'dropped' }]);
});
