import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import { connect } from '../../../src/client/index.js';
import { clusterFor } from '../../cluster/support.js';
import { assertMatch } from '../../support/assertions.js';
import { runSkerry } from './support/run_skerry.js';
import { testDirectory } from '../../support/test_directory.js';

t.test('an administrator changes settings, reads the events and collects a bundle', async (t) => {
  const cluster = await clusterFor(t, { stores: 3 });
  const skerry = async (...args: string[]) => {
    const { code, stdout, stderr } = await runSkerry(['--placement', cluster.placementAddresses.join(','), ...args]);
    return { code, output: stdout.toString() + stderr };
  };
  const kv = await connect(cluster.connection);
  await kv.set('private-key', 'private-value').finally(() => kv.close());
  await cluster.withAdmin(async (admin) => {
    for await (const { route } of admin.listShards()) {
      await admin.splitShard({ shardId: route?.shard?.shardId ?? 0, splitKey: 'private-key', wait: true });
    }
  });
  assertMatch(t, await skerry('cluster', 'wait', '--stores', '3'), { code: 0, output: /are balanced/ });
  assertMatch(t, await skerry('cluster', 'balance'), { code: 0, output: /^STATE .*\nbalanced +0 +0 / });
  const tooFew = await skerry('cluster', 'wait', '--stores', '4', '--within', '0');
  assertMatch(t, tooFew, { code: exitCodes.failure, output: /only 3 of 4 stores are up/ });
  assertMatch(t, await skerry('cluster', 'settings', 'set', 'pause.balancing=30m'), { code: 0, output: /until 20/ });
  assertMatch(t, await skerry('cluster', 'settings', 'set', 'pause'), { code: exitCodes.usage, output: /NAME=VALUE/ });
  assertMatch(t, await skerry('cluster', 'settings'), { code: 0, output: /store_down_ms +1800000/ });
  assertMatch(t, await skerry('cluster', 'health'), { output: /paused balancing until/ });
  assertMatch(t, await skerry('cluster', 'wait', '--host', '127.0.0.1'), { code: 0 });
  assertMatch(t, await skerry('events', '--since', '1h'), { code: 0, output: /store 1 has joined.*pause\.balancing/s });

  await cluster.stores[2]?.kill();
  const directory = join(testDirectory(t), 'bundle');
  assertMatch(t, await skerry('debug', 'bundle', directory, '--profile', '1'), {
    code: 0,
    output: /not collected: store-/,
  });
  const names = await readdir(directory);
  const texts = await Promise.all(names.map((name) => readFile(join(directory, name), 'utf8')));
  const withSuffix = (suffix: string): string[] => texts.filter((_, at) => names[at]?.endsWith(suffix));
  t.strictSame(
    withSuffix('.metrics.txt').map((text) => text.includes('skerry_build_info')),
    [true, true, true],
  );
  t.strictSame(
    withSuffix('.cpuprofile').map((text) => text.startsWith('{"nodes":')),
    [true, true, true],
  );
  t.equal(withSuffix('.json').length, 6);
  t.notMatch(texts.join(), new RegExp(`private-|${Buffer.from('private').toString('hex')}`));
  assertMatch(t, await skerry('debug', 'bundle', directory), { code: exitCodes.usage, output: /exists already/ });
});
