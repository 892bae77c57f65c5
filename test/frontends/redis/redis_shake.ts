import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { eventually } from '../../cluster/support.js';
import { blocks } from '../../support/pages.js';
import { isError, RespClient } from './differential/resp_client.js';
import { startSingleStore } from './differential/single_store.js';
import { fillSource, readCopy } from './source_data.js';
import { startValkey } from './valkey_server.js';

/**
 * Checks the live migration of docs/redis.md. It is not part of CI, which cannot install
 * redis-shake.
 *
 *     node dist/test/frontends/redis/redis_shake.js PATH_TO_REDIS_SHAKE PATH_TO_REDIS_SERVER
 */
const [shakeProgram, serverProgram] = process.argv.slice(2).map((path) => resolve(path));
if (shakeProgram === undefined || serverProgram === undefined) {
  console.error('usage: node dist/test/frontends/redis/redis_shake.js PATH_TO_REDIS_SHAKE PATH_TO_REDIS_SERVER');
  process.exit(2);
}

/** These are sent after the first copy, so they reach Skerry through the replication stream. */
const laterWrites = [
  ...['SELECT 1', 'SET later 1 EX 100000', 'MULTI', 'INCR later', 'LPOP list:8', 'EXEC', 'SPOP set:8 2'],
  ...['EXPIRE zset:8 200000', 'MOVE hash:8 2', 'SELECT 15', 'DEL key:1', 'XADD group:8 * f v'],
  ...['XREADGROUP GROUP workers third COUNT 2 STREAMS group:8 >', 'XACK group:8 workers 0-1'],
];

const [redis, skerry] = [await startValkey(serverProgram), await startSingleStore()];
const [source, target] = [new RespClient(redis.port), new RespClient(skerry.port)];
await fillSource(source);
const directory = mkdtempSync(join(tmpdir(), 'skerry-shake-'));
const settings = blocks('docs/redis.md', 'toml')
  .join('')
  .replace('"127.0.0.1:6379"', `"127.0.0.1:${skerry.port}"`)
  .replace('"old-server:6379"', `"127.0.0.1:${redis.port}"`);
assert.deepEqual(
  settings.match(/(?<=^address = ").*(?=")/gm),
  [redis, skerry].map(({ port }) => `127.0.0.1:${port}`),
  'the example of the manual has other addresses',
);
writeFileSync(join(directory, 'shake.toml'), settings);
const shake = spawn(shakeProgram, ['shake.toml'], { cwd: directory, stdio: ['ignore', 'inherit', 'inherit'] });
const exited = once(shake, 'exit');

/** Waits until redis-shake has applied all earlier writes. */
async function awaitMarker(value: string): Promise<void> {
  for (const client of [source, target]) await client.call(['SELECT', '0']);
  await source.call(['SET', 'marker', value]);
  await eventually('the marker arrives', async () => {
    assert.equal(shake.exitCode, null, 'redis-shake has exited');
    return (await target.call(['GET', 'marker'])).text === value || null;
  });
}

try {
  await awaitMarker('copied');
  for (const line of laterWrites) assert(!isError(await source.call(line.split(' '))), line);
  await awaitMarker('followed');
  assert.deepEqual(await readCopy(target), await readCopy(source));
  console.log('1 passed, 0 failed');
} finally {
  shake.kill('SIGKILL');
  await exited;
  for (const client of [source, target]) client.close();
  await Promise.all([redis.stop(), skerry.stop()]);
  rmSync(directory, { recursive: true });
}
