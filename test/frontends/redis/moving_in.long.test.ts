import { execFile } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../../src/base/package_root.js';
import { argumentBytesMax } from '../../../src/frontends/redis/limits.js';
import { assertMatch } from '../../support/assertions.js';
import { RespClient } from './differential/resp_client.js';
import { startSingleStore } from './differential/single_store.js';
import { fillSource, readCopy } from './source_data.js';
import { skipWithoutValkey, startValkey } from './valkey_server.js';

const skip = skipWithoutValkey('the import of a Redis server');

t.test('examples/redis_import.js copies all databases with types and expiry', { skip }, async (t) => {
  const [valkey, skerry] = [await startValkey(), await startSingleStore()];
  const [source, target] = [new RespClient(valkey.port), new RespClient(skerry.port)];
  t.teardown(async () => {
    for (const client of [source, target]) client.close();
    await Promise.all([valkey.stop(), skerry.stop()]);
  });
  const runImport = (): Promise<{ readonly hasFailed: boolean; readonly output: string }> => {
    const urls = [valkey, skerry].map(({ port }) => `redis://127.0.0.1:${port}`);
    return new Promise((resolve) => {
      execFile(process.execPath, [join(packageRoot, 'examples/redis_import.js'), ...urls], (error, stdout, stderr) =>
        resolve({ hasFailed: error !== null, output: stderr + stdout }),
      );
    });
  };
  await fillSource(source);
  assertMatch(t, await runImport(), { hasFailed: false, output: /database 15: \d+ keys copied, 0 failed/ });
  t.strictSame(await readCopy(target), await readCopy(source));

  await source.call(['FLUSHALL']);
  await source.call(['SELECT', '0']);
  await source.call(['MSET', 'huge', 'x'.repeat(argumentBytesMax + 1), 'hash:8', 'replaced']);
  const repeated = await runImport();
  assertMatch(t, repeated, { hasFailed: true, output: /key "huge": ERR.*\ndatabase 0: 1 keys copied, 1 failed/ });
  await target.call(['SELECT', '0']);
  t.equal((await target.call(['GET', 'hash:8'])).text, 'replaced', 'the other keys are still copied');
});
