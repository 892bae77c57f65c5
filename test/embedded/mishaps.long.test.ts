import { mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { open } from '../../src/embedded/index.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { runSkerry } from '../tools/cli/support/run_skerry.js';
import { newPath, Program, startHolder, startProgram } from './support.js';

t.setTimeout(600_000);

/** Lets a program make `spawnSync()` fail with the code in `spawnFailure`, and counts those failures. */
const spawnFaults = `import children from 'node:child_process';
  import { syncBuiltinESMExports } from 'node:module';
  const { spawnSync } = children;
  let spawnFailure = null;
  let failedSpawns = 0;
  children.spawnSync = (...args) => {
    if (spawnFailure === null) return spawnSync(...args);
    failedSpawns++;
    return { status: null, error: Object.assign(new Error('spawnSync ' + spawnFailure), { code: spawnFailure }) };
  };
  syncBuiltinESMExports();`;

t.test('a fatal error ends consumers, locks and leases, and the program then exits normally', async (t) => {
  const program = startProgram(
    t,
    newPath(t),
    `import { once } from 'node:events';
    import { renameSync } from 'node:fs';
    const kv = await open(directory, { timeoutMs: 60_000 });
    const held = [await kv.lock('lock', { ttl: 3_600_000 }), await kv.lease({ ttl: 3_600_000 })];
    kv.queue('jobs').consume(() => undefined, { onError: (error) => console.log(error.details.reason) });
    renameSync(directory, directory + '.moved');
    await Promise.all(held.map(({ signal }) => once(signal, 'abort')));
    for (const { signal } of held) console.log(signal.reason.cause.details.reason);
    await kv.lease({ ttl: 60_000 }).catch((error) => console.log(error.code, /deleted or moved/.test(error.message)));`,
  );
  await program.printed(/CLIENT_CLOSED/);
  const { exit, lines, stderr } = await program.outcome();
  t.strictSame([exit, stderr, lines.at(-1)], [0, '', 'CLIENT_CLOSED true']);
  t.equal(lines.filter((line) => line === 'DATABASE_FAILED').length, 3);
});

t.test("a user's files that have the names of a database's entries are left alone", async (t) => {
  const describe = (directory: string): string[] =>
    readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
      const { mode, ino } = statSync(join(directory, name));
      return `${name} ${mode} ${ino}`;
    });
  const check = async (name: string, create: (path: string) => void): Promise<void> => {
    const directory = newPath(t);
    const path = join(directory, name);
    mkdirSync(dirname(path), { recursive: true });
    create(path);
    const before = describe(dirname(directory));
    const refusal = { details: { reason: 'DIRECTORY_UNUSABLE' }, message: new RegExp(name.replace(/\/.*/, '')) };
    await assertRejects(
      t,
      open(directory).then((kv) => kv.close()),
      refusal,
    );
    t.strictSame(describe(dirname(directory)), before, name);
  };
  for (const name of ['lock', 'run', 'store', 'store/staging/notes', 'placement/notes', 'run/served'])
    await check(name, (path) => writeFileSync(path, 'mine'));
  await check('lock', (path) => writeFileSync(path, ''));
  await check('run', (path) => mkdirSync(path, { mode: 0o755 }));
  await check('run', (path) => {
    mkdirSync(join(path, '../../public'));
    symlinkSync('../public', path);
  });
  await assertRejects(t, open('~/data'), { details: { reason: 'NOT_A_PATH' }, message: /homedir/ });
});

t.test('without flock, open() fails with the remedy and prints nothing', async (t) => {
  const source = `${spawnFaults} spawnFailure = 'ENOENT';
    await open(directory).catch((error) => console.log(error.details.reason, error.message));`;
  assertMatch(t, await startProgram(t, newPath(t), source).outcome(), {
    exit: 0,
    lines: [/^DIRECTORY_UNUSABLE .*flock is not installed \(package util-linux\)/],
    stderr: /^$/,
  });
});

t.test('a client survives a time in which its process cannot try the lock', async (t) => {
  const directory = newPath(t);
  const owner = await startHolder(t, directory);
  const program = startProgram(
    t,
    directory,
    `${spawnFaults}
    const kv = await open(directory, { timeoutMs: 120_000 });
    spawnFailure = 'EAGAIN';
    console.log('attached');
    await inputEnded();
    const counting = kv.increment('count');
    while (failedSpawns === 0) await new Promise((resolve) => setTimeout(resolve, 20));
    await open(directory).catch((error) => console.log(error.retryable, /EAGAIN/.test(error.message)));
    spawnFailure = null;
    console.log(await counting);`,
  );
  await program.printed(/attached/);
  await owner.kill();
  program.endInput();
  t.strictSame(await program.outcome(), { exit: 0, lines: ['attached', 'true true', '1n'], stderr: '' });
});

t.test('open() waits for a paused owner beyond the timeout of a call, or names its process', async (t) => {
  const directory = newPath(t);
  const { pid } = await startHolder(t, directory);
  process.kill(pid, 'SIGSTOP');
  const patient = open(directory).then((kv) => kv.close().then(() => 'opened'), String);
  await assertRejects(t, open(directory, { connectTimeoutMs: 12_000 }), {
    details: { reason: 'DIRECTORY_IN_USE' },
    message: new RegExp(`process ${pid} has locked`),
  });
  const { stderr } = await runSkerry(['--database', directory, 'kv', 'get', 'key', '--timeout', '500']);
  t.match(stderr, new RegExp(`process ${pid} has locked`));
  process.kill(pid, 'SIGCONT');
  t.equal(await patient, 'opened');
});

t.test('connectTimeoutMs does not limit the start of the own servers', async (t) => {
  const kv = await open(newPath(t), { connectTimeoutMs: 1 });
  t.equal(await kv.increment('count'), 1n);
  await kv.close();
});

t.test('a directory that has joined a cluster is not served without its address and labels', async (t) => {
  const directory = newPath(t);
  const [placement = '', store = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const start = (program: string, ...args: string[]): Program =>
    new Program(t, [join(packageRoot, `bin/${program}.js`), ...args, '--exit-on-stdin-end']);
  const flags = ['--address', placement, '--store-address', store, '--labels', 'host=h1'];
  const server = start('skerry', 'serve', directory, ...flags);
  await server.printed(/"ready"/);
  await start('skerry-store', '--data-dir', `${directory}-2`, '--placement', placement).printed(/"ready"/);
  await server.kill();

  const command = new RegExp(`skerry serve ${directory} ${flags.join(' ')}.*--certificates`);
  await assertRejects(t, open(directory), { details: { reason: 'JOINED_CLUSTER' }, message: command });
  for (const someFlags of [[], flags.slice(0, -2)]) {
    const bare = start('skerry', 'serve', directory, ...someFlags);
    bare.printed(/"ready"/).then(
      () => bare.kill(),
      () => undefined,
    );
    assertMatch(t, await bare.outcome(), { exit: 2, stderr: command });
  }
  await assertRejects(t, open(directory), { message: command }, 'the refusals have recorded no address');
  const unlabelled = start('skerry', 'serve', directory, ...flags.slice(0, -1), '');
  await unlabelled.printed(/"ready"/);
  await unlabelled.kill();
  await start('skerry', 'serve', directory, ...flags.slice(0, -2)).printed(/"ready"/);
});
