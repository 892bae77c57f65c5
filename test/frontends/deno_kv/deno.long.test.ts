import { join } from 'node:path';
import t from 'tap';
import { startLocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { Projects } from '../../packages/projects.js';
import { installTools } from '../../packages/tools.js';

/** Runs a program with the real Deno, installed from npm, against a cluster of real stores. */

const projects = new Projects();
t.teardown(() => projects.remove());
const unreachable = await projects.skip();
const skip = unreachable === false ? false : `no npm registry can be reached: Deno itself is NOT tested`;

t.test('an unmodified Deno program runs on a cluster', { skip }, async (t) => {
  const [deno, ...flags] = (await installTools()).deno;
  const stores = await startLocalCluster({ storeFlags: ['--deno-kv-address', '127.0.0.1:0'] });
  t.teardown(() => stores.stop());
  const program = join(packageRoot, 'test/frontends/deno_kv/deno_program.js');
  const environment = {
    DENO_KV_DEFAULT_PATH: `http://${stores.stores[1]?.ready.denoKv ?? ''}`,
    DENO_KV_ACCESS_TOKEN: 'any',
  };
  const args = [...flags, '--unstable-kv', '--no-config', program];
  const output = await projects.succeeds(t, projects.root, deno, args, environment);
  t.match(output, /totals 300, now 300, 30 transfers/);
});
