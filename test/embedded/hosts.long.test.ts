import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { open } from '../../src/embedded/index.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { descriptorFaults, newPath, Program, startProgram } from './support.js';

const quietly = (...lines: string[]): object => ({ exit: 0, lines, stderr: '' });

t.test('writes that meet a shortage of descriptors are applied once after it', async (t) => {
  // The large values need new segments of the log.
  const source = `${descriptorFaults}
    const kv = await open(directory, { timeoutMs: 120_000 });
    for (let round = 0; round < 2; round++) {
      await kv.get('count');
      const shortage = exhaust(3000);
      for (let n = 0; n < 30; n++) await Promise.all([kv.set('large', 'x'.repeat(500_000)), kv.increment('count')]);
      await shortage;
    }
    console.log(await kv.increment('count'));`;
  t.strictSame(await startProgram(t, newPath(t), source).outcome(), quietly('61n'));
});

t.test("calls complete while all threads of libuv's pool are blocked", async (t) => {
  const directory = newPath(t);
  execFileSync('mkfifo', [`${directory}.pipe`]);
  const source = `import fs from 'node:fs';
    const kv = await open(directory, { timeoutMs: 60_000 });
    for (let n = 0; n < 4; n++) fs.open(directory + '.pipe', 'r', () => undefined);
    try {
      for (let n = 0; n < 30; n++) await kv.set('large', 'x'.repeat(500_000));
      const other = await open(directory, { keyspace: 'other', timeoutMs: 60_000 });
      await other.set('key', 'value');
      console.log((await (await other.snapshot()).get('key')).value);
    } finally {
      fs.openSync(directory + '.pipe', 'w');
    }`;
  const program = startProgram(t, directory, source, packageRoot, { UV_THREADPOOL_SIZE: '4', UV_USE_IO_URING: '0' });
  t.strictSame(await program.outcome(), quietly('value'));
});

t.test("a preload runs once, and the threads work with Yarn's FileHandle, which cannot sync", async (t) => {
  const directory = newPath(t);
  const [agent, yarn] = [join(dirname(directory), 'agent.cjs'), join(dirname(directory), '.pnp.cjs')];
  writeFileSync(agent, `require('node:fs').writeSync(1, 'preloaded\\n');`);
  writeFileSync(
    yarn,
    `const { promises } = require('node:fs');
    const { open } = promises;
    promises.open = async (...args) => Object.assign(await open(...args), { sync: null, datasync: null });`,
  );
  const source = `console.log(await (await open(directory)).increment('count'));`;
  const program = startProgram(t, directory, source, packageRoot, { NODE_OPTIONS: `-r ${agent} -r ${yarn}` });
  t.strictSame(await program.outcome(), quietly('preloaded', '1n'));
});

t.test('a start keeps the identity of an interrupted one, so that a file watcher lets it finish', async (t) => {
  const directory = newPath(t);
  const path = join(directory, 'placement/identity.json');
  const ids = { kind: 'placement', memberId: 1, transportId: 7, directoryId: 'first' };
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, JSON.stringify({ ...ids, format: 1, takesPart: false, firstDirectories: [] }));
  await (await open(directory)).close();
  assertMatch(t, JSON.parse(readFileSync(path, 'utf8')), ids);
});

t.test('open() can refuse a missing database, and serve says when it creates one', async (t) => {
  const directory = newPath(t);
  await assertRejects(t, open(directory, { create: false }), { details: { reason: 'DATABASE_MISSING' } });
  await assertRejects(t, open(directory, { create: 'no' } as object), { details: { reason: 'WRONG_TYPE' } });
  t.equal(existsSync(directory), false);
  for (const created of [true, false]) {
    const server = new Program(t, [join(packageRoot, 'bin/skerry.js'), 'serve', directory, '--address', '127.0.0.1:0']);
    assertMatch(t, JSON.parse(await server.printed(/"ready"/)), { created });
    await server.kill('SIGTERM');
    t.equal(server.stderr.includes(`created a new, empty database in ${directory}`), created);
  }
  await (await open(directory, { create: false })).close();
});
