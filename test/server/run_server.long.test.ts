import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { packageRoot } from '../../src/base/package_root.js';
import { ended } from '../tools/cli/support/run_skerry.js';
import { assertMatch } from '../support/assertions.js';
import { passStoreThrough } from '../placement/support/running_members.js';
import { testDirectory } from '../support/test_directory.js';

t.test('a startup error is one plain line, with the same exit code for both servers', async (t) => {
  const directory = testDirectory(t, { file: '' });
  const cases: [string, string[], number][] = [
    ['a directory below a file', ['--data-dir', join(directory, 'file', 'x')], exitCodes.failure],
    ['an address that is none', ['--data-dir', join(directory, 'none'), '--address', 'no host:0'], exitCodes.usage],
    ['an option that there is not', ['--data-dir', join(directory, 'none'), '--bogus'], exitCodes.usage],
    ['no directory', [], exitCodes.usage],
  ];
  const servers = {
    'skerry-store': ['--placement', '127.0.0.1:1'],
    'skerry-placement': ['--member-id', '1', '--members', '1=127.0.0.1:0'],
  };
  for (const [name, flags, code] of cases) {
    for (const [server, own] of Object.entries(servers)) {
      const run = await ended(spawn(process.execPath, [join(packageRoot, 'bin', `${server}.js`), ...own, ...flags]));
      t.equal(run.code, code, `${server}: ${name}: ${run.stderr}`);
      t.match(run.stderr, /^(skerry-(store|placement)|error): [^{\n]+\n$/, `${server}: ${name}`);
      t.equal(run.stdout.length, 0);
    }
  }
});

t.test('a server shuts down gracefully on request, and its log is readable by people and programs', async (t) => {
  for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'] as const) {
    const flags = ['--member-id', '1', '--members', '1=127.0.0.1:0', '--data-dir', join(testDirectory(t), 'data')];
    const server = spawn(process.execPath, [join(packageRoot, 'bin/skerry-placement.js'), ...flags]);
    server.stdout.once('data', () => server.kill(signal));
    const { code, stderr } = await ended(server);
    t.equal(code, exitCodes.ok, `${signal}: ${stderr}`);
    for (const line of stderr.trimEnd().split('\n')) {
      assertMatch(t, JSON.parse(line), { level: /^[a-z]+$/, time: /^\d{4}-\d\d-\d\dT.*Z$/, msg: String }, line);
    }
  }
});

t.test('a server keeps running when its standard output is closed', async (t) => {
  const [port = 0] = await freePorts(1);
  const flags = ['--member-id', '1', '--members', `1=127.0.0.1:${port}`, '--data-dir', join(testDirectory(t), 'data')];
  const server = spawn(process.execPath, [
    join(packageRoot, 'bin/skerry-placement.js'),
    ...flags,
    '--metrics-address',
    '',
  ]);
  t.teardown(() => server.kill('SIGKILL'));
  server.stdout.destroy();
  const exited = once(server, 'exit');
  // The cluster is bootstrapped after the member has printed its ready line.
  await passStoreThrough(`127.0.0.1:${port}`);
  server.kill('SIGTERM');
  t.strictSame(await exited, [exitCodes.ok, null]);
});

t.test('a failing server exits even if its log has no reader', async (t) => {
  const start = (): ChildProcess => spawn(process.execPath, [join(packageRoot, 'dist/test/server/failing_server.js')]);
  const { code, stderr } = await ended(start());
  t.equal(code, exitCodes.failure);
  t.match(stderr, /"line":1.*\n.*"line":2.*\n.*"line":3.*\n.*as meant/);
  const unread = start();
  t.teardown(() => unread.kill('SIGKILL'));
  unread.stderr?.destroy();
  t.strictSame(await once(unread, 'exit'), [exitCodes.failure, null]);
});
