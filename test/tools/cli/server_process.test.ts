import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { ServerProcess } from '../../../src/tools/local_cluster/server_process.js';
import { testDirectory } from '../../support/test_directory.js';

t.test('a log file that cannot be written causes a warning and does not crash the parent', async (t) => {
  const script = `console.log('{"event":"ready","address":"127.0.0.1:1"}'); process.stdin.resume();`;
  const root = testDirectory(t, { bin: { 'skerry-store.js': script } });
  const logFile = join(root, 'missing', 'store.log');
  const server = new ServerProcess({
    name: 'store',
    binary: 'skerry-store',
    flags: () => [],
    logFile,
    root: () => root,
  });
  const warned = once(process, 'warning');
  await server.start();
  t.match(String(await warned), /the log of store cannot be written.*ENOENT/);
  t.ok(server.running);
  await server.stop();
});
