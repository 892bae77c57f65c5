import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { assertMatch } from '../../support/assertions.js';
import { runHosted } from './support/run_hosted.js';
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

t.test('the policy commands say what changes, and whether it is in effect', async (t) => {
  const storeFlags = (n: number): string[] => ['--labels', `host=h${n},region=${n === 1 ? 'us' : 'eu'}`];
  const cluster = await startLocalCluster({ stores: 2, storeFlags });
  t.teardown(() => cluster.stop());
  const run = async (line: string, ...more: string[]): Promise<string> => {
    const args = ['--timeout', '60000', 'keyspace', ...line.split(' '), ...more];
    const { code, stdout, stderr } = await runHosted(args, { env: cluster.environment });
    return `${String(code)} ${stdout.toString()}${stderr}`;
  };
  const file = join(cluster.dataDir, 'policy.yaml');
  writeFileSync(file, '{ voters: 1, on: { region: us } }');
  assertMatch(t, await run('create orders --plan --policy', file), /^0 [^]*nothing was created/);
  assertMatch(t, await run('create orders --policy', file), /^0 /);
  const revision = /# revision (\w+)/.exec(await run('policy get orders'))?.[1] ?? '';
  const set = `range set orders --prefix ["t",7] --if-revision ${revision} --wait --rules`;
  assertMatch(t, await run(set, 'on: { region: eu }'), /^0 added prefix \["t", 7\][^]*is now in effect/);
  assertMatch(t, await run(set, 'voters: 2'), RegExp(`^${exitCodes.conflict} .*has changed`));
  assertMatch(t, await run('locate orders ["t",7,1]'), /1 voter on region=eu; met\n.*\n.*region=eu\n$/);
  for (const flag of ['--dry-run', '--plan'])
    assertMatch(
      t,
      await run(`policy set orders ${flag} --file`, file),
      /^0 removed prefix \["t", 7\][^]*nothing was changed/,
    );
  assertMatch(t, await run('policy status orders'), /prefix \["t", 7\] +met +1 [^]*is in effect/);
  assertMatch(t, await run('range set orders --prefix a --rules', 'voters: 2'), /needs 2 hosts[^]*was set, but/);
  assertMatch(t, await run('range remove orders --prefix a --wait --output json'), /^0 \{[^]*"inEffect": true/);
});
