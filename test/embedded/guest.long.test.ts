import {
  chmodSync,
  cpSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import t from 'tap';
import { findDirectoryHolder } from '../../src/base/locks/directory_lock.js';
import { packageRoot } from '../../src/base/package_root.js';
import { open } from '../../src/embedded/index.js';
import { eventually } from '../cluster/support.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { backupNames, readManifest, writeManifest } from '../../src/tools/backup/manifest.js';
import { openLocation } from '../../src/tools/backup/open_target.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { newPath, Program, skerry, startHolder, startProgram } from './support.js';

t.setTimeout(900_000);

const quietly = (...lines: string[]): object => ({ exit: 0, lines, stderr: '' });
const failure = (reason: string, message: RegExp): object => ({
  code: 'FAILED_PRECONDITION',
  details: { reason },
  message,
});

t.test('the features of a cluster work, and the program then exits without close()', async (t) => {
  const program = startProgram(
    t,
    newPath(t),
    `const kv = await open(directory, { timeoutMs: 60_000 });
    await kv.raw.history.setRetention(3_600_000);
    const after = await kv.set('before', 1);
    await kv.transaction(async (tx) => tx.set('a', ((await tx.get('a')).value ?? 0) + 1));
    for await (const { changes } of kv.changes({}, { after })) {
      if (changes.length > 0) { console.log(changes[0].key); break; }
    }
    await kv.set('brief', 1, { expireIn: 200 });
    for await (const [change] of kv.watch('brief')) if (change.type !== 'set') break;
    await (await kv.lock('lock')).release();
    await kv.enqueue('jobs', 'job');
    const consumer = kv.queue('jobs').consume(({ value }) => { console.log(value); void consumer.stop(); });
    await consumer.done;
    const unclosed = await kv.snapshot();
    console.log((await unclosed.get('a')).value);
    console.log(process.eventNames().filter((name) => /^SIG(?!WINCH)|^uncaught|^unhandled/.test(name)).length);`,
  );
  t.strictSame(await program.outcome(), quietly('a', 'job', '1', '0'));
});

t.test('a watch, a lock and a consumer each keep the process alive', async (t) => {
  const directory = newPath(t);
  const kv = await open(directory, { timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  const start = (body: string): Program => startProgram(t, directory, `const kv = await open(directory); ${body}`);
  const watcher = start(
    `for await (const [{ type }] of kv.watch('go')) { console.log(type); if (type === 'set') break; }`,
  );
  const holder = start(`const { signal } = await kv.lock('lock', { ttl: 20_000 });
    signal.onabort = () => console.log('lost');
    console.log('locked');`);
  const consumer = start(`const consumer = kv.queue('jobs').consume(({ value }) => {
    console.log(value);
    if (value === 'last') void consumer.stop();
  });`);
  await kv.enqueue('jobs', 'first');
  await Promise.all([watcher.printed(/./), holder.printed(/locked/), consumer.printed(/first/)]);
  // The owner leaves, so one of them takes over, and may exit before the others.
  await kv.close();
  const again = await open(directory, { timeoutMs: 60_000 });
  await Promise.all([again.set('go', 1), again.locks.delete('lock'), again.enqueue('jobs', 'last')]);
  await again.close();
  t.equal((await watcher.outcome()).lines.at(-1), 'set');
  t.equal(await watcher.exited, 0);
  t.strictSame(await holder.outcome(), quietly('locked', 'lost'));
  t.equal((await consumer.outcome()).lines.at(-1), 'last');
});

t.test('an open database has no TCP socket, a private socket directory, and takes little space', async (t) => {
  const directory = newPath(t);
  // `du` fails if RocksDB deletes an obsolete file during the walk.
  const usedMiB = (): number =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' })
      .map((name) => lstatSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0)
      .reduce((mib, blocks) => mib + blocks / 2_048, 0);
  const first = await startHolder(t, directory);
  t.ok(usedMiB() < 16, `a new database takes ${usedMiB()} MiB`);
  await first.kill();
  chmodSync(join(directory, 'run'), 0o777);
  const { pid } = await startHolder(t, directory);
  t.ok(usedMiB() < 16, `a reopened database takes ${usedMiB()} MiB`);
  t.equal(statSync(join(directory, 'run')).mode & 0o777, 0o700);
  const tcp = ['tcp', 'tcp6'].map((name) => `/proc/${pid}/net/${name}`).filter((path) => existsSync(path));
  const inodes = tcp.flatMap((path) => readFileSync(path, 'utf8').split('\n')).map((row) => row.trim().split(/ +/)[9]);
  const files = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    const link = `/proc/${pid}/fd/${fd}`;
    return statSync(link, { throwIfNoEntry: false })?.isSocket() === true ? [readlinkSync(link)] : [];
  });
  t.ok(files.length > 0);
  t.strictSame(
    files.filter((file) => inodes.some((inode) => file === `socket:[${inode}]`)),
    [],
  );
});

t.test('the clients of one process share the servers, and the last close() of any view unlocks', async (t) => {
  const directory = newPath(t);
  const [first, second] = await Promise.all([open(directory), open(pathToFileURL(directory), { keyspace: 'other' })]);
  const link = join(dirname(directory), 'link');
  symlinkSync(directory, link);
  const third = await open(link);
  await first.set('key', 1);
  await first.close();
  await first.close();
  t.strictSame([(await second.get('key')).value, (await third.get('key')).value], [null, 1]);
  await assertRejects(t, first.get('key'), { code: 'CLIENT_CLOSED' });
  third.raw.close();
  t.equal(findDirectoryHolder(directory), process.pid);
  await second.at('view').close();
  t.equal(findDirectoryHolder(directory), null);
  t.strictSame(readdirSync(join(directory, 'run')), []);
});

t.test('a path that is too long for a socket works', async (t) => {
  const kv = await open(join(newPath(t), 'ü space'.repeat(30)));
  t.equal(await kv.increment('count'), 1n);
  await kv.close();
});

t.test('reloaded modules, worker threads and the workers of cluster mode share a directory', async (t) => {
  const directory = newPath(t);
  const file = join(dirname(directory), 'main.mjs');
  const entry = JSON.stringify(pathToFileURL(join(packageRoot, 'dist/programs/embedded.js')).href);
  writeFileSync(
    file,
    `import cluster from 'node:cluster';
    import { once } from 'node:events';
    import { isMainThread, parentPort, Worker } from 'node:worker_threads';
    const count = async (query = '') => {
      const { open } = await import(${entry} + query);
      return (await open(${JSON.stringify(directory)}, { timeoutMs: 60_000 })).increment('count');
    };
    if (!isMainThread) {
      parentPort.postMessage(await count());
      parentPort.on('message', () => undefined);
    } else if (cluster.isWorker) {
      await count();
      process.disconnect();
    } else {
      await Promise.all([1, 2, 3].map(() => once(cluster.fork(), 'exit')));
      const owner = new Worker(new URL(import.meta.url));
      console.log(...(await once(owner, 'message')), await count());
      await owner.terminate();
      console.log(await count('?reload=1'), await count('?reload=2'));
    }`,
  );
  t.strictSame(await new Program(t, [file]).outcome(), quietly('4n 5n', '6n 7n'));
});

t.test('an application that blocks its event loop does not delay the other processes', async (t) => {
  const directory = newPath(t);
  const owner = startProgram(t, directory, `await open(directory); console.log('open'); for (;;);`);
  await owner.printed(/open/);
  const kv = await open(directory, { timeoutMs: 60_000 });
  t.equal(await kv.increment('count'), 1n);
  await kv.close();
});

t.test('process.exit() at any time of the start leaves a usable directory', async (t) => {
  const directory = newPath(t);
  for (let delayMs = 100; delayMs < 1_200; delayMs += 130) {
    const source = `setTimeout(() => process.exit(7), ${delayMs}); await (await open(directory)).set('key', 1);`;
    t.strictSame(await startProgram(t, directory, source).outcome(), { exit: 7, lines: [], stderr: '' });
  }
  const kv = await open(directory);
  t.equal(await kv.increment('count'), 1n);
  await kv.close();
});

t.test('deleting an open directory fails its calls, and a new database can take its place', async (t) => {
  const directory = newPath(t);
  const old = await open(directory);
  await old.set('key', 'old');
  const watch = old.watch('key');
  await watch.next();
  const deleted = { code: 'CLIENT_CLOSED', message: /was deleted or moved while it was open/ };
  const failures = [
    assertRejects(t, watch.next(), deleted),
    assertRejects(t, old.queue('jobs').consume(() => undefined).done, { details: { reason: 'DATABASE_FAILED' } }),
  ];
  rmSync(directory, { recursive: true, maxRetries: 5 });
  const kv = await open(directory);
  await Promise.all(failures);
  await assertRejects(t, old.set('key', 'lost'), deleted);
  await old.close();
  t.equal((await kv.get('key')).value, null);
  await kv.close();
});

t.test('rejects bad arguments and directories with a remedy, and creates nothing', async (t) => {
  const directory = newPath(t);
  const invalid = (reason: string): object => ({ code: 'INVALID_ARGUMENT', details: { reason } });
  await assertRejects(t, open(''), invalid('WRONG_TYPE'));
  await assertRejects(t, open(':memory:'), invalid('NOT_A_PATH'));
  await assertRejects(t, open(directory, { placement: 'a:1' } as object), invalid('UNKNOWN_OPTION'));
  await assertRejects(t, open(directory, { timeoutMs: -1 }), { code: 'INVALID_ARGUMENT' });
  t.notOk(existsSync(directory));

  mkdirSync(directory);
  writeFileSync(join(directory, 'notes.txt'), '');
  await assertRejects(t, open(directory), failure('DIRECTORY_UNUSABLE', /is not empty \(it contains notes.txt\)/));
  await assertRejects(t, open(join(directory, 'notes.txt')), failure('DIRECTORY_UNUSABLE', /use a directory on/));
  t.strictSame(readdirSync(directory), ['notes.txt']);

  const whole = newPath(t);
  await assertRejects(t, open(whole, { keyspace: 'no spaces' }), invalid('NAME_INVALID'));
  t.equal(findDirectoryHolder(whole), null, 'a failed open() unlocks');
  for (const part of ['store', 'placement']) {
    const copy = newPath(t);
    cpSync(whole, copy, { recursive: true });
    rmSync(join(copy, part), { recursive: true });
    await assertRejects(t, open(copy), failure('DIRECTORY_UNUSABLE', new RegExp(`${part} is missing: restore`)));
  }
});

t.test('without a production binding, open() fails although the development engine is installed', async (t) => {
  const directory = newPath(t);
  const project = dirname(directory);
  for (const name of ['package.json', 'dist/programs'])
    cpSync(join(packageRoot, name), join(project, name), { recursive: true });
  mkdirSync(join(project, 'node_modules'));
  for (const name of readdirSync(join(packageRoot, 'node_modules'))) {
    if (!['@nxtedition', '@harperfast'].includes(name))
      symlinkSync(join(packageRoot, 'node_modules', name), join(project, 'node_modules', name));
  }
  const source = `await open(directory).catch((error) => console.log(error.details.reason, error.message));`;
  assertMatch(t, await startProgram(t, directory, source, project).outcome(), {
    exit: 0,
    lines: [/^ENGINE_UNSUPPORTED cannot load a RocksDB binding.*reinstall the packages.*never uses the development/],
    stderr: '',
  });
});

t.test('the command reads, exports, backs up and restores, with and without a running application', async (t) => {
  const directory = newPath(t);
  const backup = join(dirname(directory), 'backup');
  const run = (...args: string[]): Promise<string> => skerry('--database', directory, ...args);
  const missing = await runSkerry(['--database', directory, 'kv', 'get', 'key']);
  assertMatch(t, [missing.code === 0, missing.stderr, existsSync(directory)], [false, /is not an embedded/, false]);

  const application = await startHolder(t, directory);
  await run('kv', 'set', 'key', 'value');
  t.match(await run('kv', 'export'), /"key".*"value"/);
  await run('backup', 'create', '--to', backup);
  t.equal(findDirectoryHolder(directory), application.pid);
  application.endInput();
  await application.exited;

  await run('backup', 'restore', '--from', backup, '--keyspace', 'default', '--as', 'restored');
  t.match(await run('kv', 'get', 'key', '--keyspace', 'restored'), /value/);
  await eventually('the command has unlocked the directory', () => findDirectoryHolder(directory) === null || null);
  const both = await runSkerry(['--database', directory, '--placement', '127.0.0.1:1', 'kv', 'get', 'key']);
  t.match(both.stderr, /either --placement or --database/);
});

t.test('a restore creates a missing database only after it has checked the backup', async (t) => {
  const [source, backup, restored] = [newPath(t), newPath(t), newPath(t)];
  const assertFails = async (what: string, ...flags: string[]): Promise<void> => {
    const directory = newPath(t);
    const { code, stderr } = await runSkerry([
      '--database',
      directory,
      'backup',
      'restore',
      '--from',
      backup,
      ...flags,
    ]);
    t.strictSame([code === 0, existsSync(directory)], [false, false], `${what}: ${stderr}`);
  };
  await assertFails('no backup');
  await using kv = await open(source);
  await kv.set('key', 'value');
  await skerry('--database', source, 'backup', 'create', '--to', backup);
  const target = await openLocation(backup, {}, {});
  for (const name of await backupNames(target)) {
    const manifest = await readManifest(target, name);
    const keyspaces = manifest.keyspaces.map((keyspace) => ({ ...keyspace, replicas: 3 }));
    await writeManifest(target, name, { ...manifest, keyspaces });
  }
  await assertFails('a backup of three replicas');
  await skerry('--database', restored, 'backup', 'restore', '--from', backup, '--replicas', '1');
  t.match(await skerry('--database', restored, 'kv', 'get', 'key'), /value/);
  for (const name of readdirSync(backup, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith('.json') && statSync(join(backup, name)).isFile()) rmSync(join(backup, name));
  }
  await assertFails('a backup without its chunks', '--replicas', '1');
});

t.test('no keyspace of a failed restore opens, even if the restore had not begun it', async (t) => {
  const [source, backup, damaged, restored] = [newPath(t), newPath(t), newPath(t), newPath(t)];
  const keyspaces = ['books', 'default', 'users'];
  for (const keyspace of keyspaces) {
    await using kv = await open(source, { keyspace });
    await kv.set('key', keyspace);
  }
  await skerry('--database', source, 'backup', 'create', '--to', backup);
  cpSync(backup, damaged, { recursive: true, filter: (path) => path.endsWith('.json') || !statSync(path).isFile() });
  const restore = ['--database', restored, 'backup', 'restore', '--no-verify', '--from'];
  t.not((await runSkerry([...restore, damaged])).code, 0);
  for (const keyspace of keyspaces) {
    await assertRejects(t, open(restored, { keyspace }), { details: { reason: 'KEYSPACE_RESTORING' } });
  }
  const { code, stderr } = await runSkerry([...restore, backup]);
  t.strictSame([code, stderr.match(/waiting/g)?.length], [0, 1], `only the begun keyspace waits: ${stderr}`);
  for (const keyspace of keyspaces) {
    await using kv = await open(restored, { keyspace });
    t.equal((await kv.get('key')).value, keyspace);
  }
});
