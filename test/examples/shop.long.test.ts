import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { connect } from '../../src/client/index.js';
import { goClientRoot, runGo, skipWithoutGo } from '../clients/go_toolchain.js';
import { python, pythonClientRoot, runProgram, skipWithoutPython } from '../clients/python_toolchain.js';
import { clusterFor } from '../cluster/support.js';

const options = { skip: skipWithoutGo || skipWithoutPython };

t.test('shop: TypeScript sells what Go has stocked, and Python ships it', options, async (t) => {
  const cluster = await clusterFor(t, { stores: 1 });
  await cluster.createKeyspace('default', { shards: 2 });
  const { environment } = cluster;
  const env = { ...process.env, ...environment, PYTHONPATH: join(pythonClientRoot, 'src') };
  const shipping = spawn(python, ['examples/shop/shipping.py'], {
    cwd: packageRoot,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const lines = createInterface({ input: shipping.stdout })[Symbol.asyncIterator]();
  try {
    t.equal(await runGo(['run', '../../examples/shop/restock.go', '2'], goClientRoot, environment), '2 in stock\n');
    const orders = [process.execPath, 'dist/examples/shop/orders.js', 'ada', 'grace', 'edsger'];
    const outcomes = (await runProgram(orders, packageRoot, environment)).match(/accepted|sold out/g);
    t.strictSame(outcomes?.toSorted(), ['accepted', 'accepted', 'sold out']);

    const shipped = new Set<string>();
    while (shipped.size < 2) {
      const line = await lines.next();
      if (line.done === true) throw new Error('the shipping service has exited');
      shipped.add(line.value.replace('shipped ', ''));
    }
    await using kv = await connect(cluster.connection);
    for (const id of shipped) t.equal((await kv.get<{ status: string }>(['order', id])).value?.status, 'shipped');
    t.equal((await kv.get(['stock', 'kettle'])).value, 0);
  } finally {
    shipping.kill('SIGKILL');
  }
});
