import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { freePorts } from '../../src/tools/local_cluster/free_ports.js';
import { Program, startProgram } from '../embedded/support.js';
import { testDirectory } from '../support/test_directory.js';

process.umask(0o022);
const isPrivate = (path: string): boolean => (statSync(path).mode & 0o077) === 0;
const bin = (name: string): string => join(packageRoot, 'bin', `${name}.js`);

const root = testDirectory(t);

function existingDirectory(name: string): string {
  const path = join(root, name);
  mkdirSync(path);
  return path;
}

/** Starts a program on an existing directory, and again after everything in it was opened to all users. */
async function checkStarts(t: Test, directory: string, start: () => Program, ready: RegExp): Promise<void> {
  for (const when of ['first', 'later']) {
    const program = start();
    await program.printed(ready);
    t.ok(isPrivate(directory), `at the ${when} start`);
    await program.kill();
    execFileSync('chmod', ['-R', 'a+rX', directory]);
  }
}

t.test('placement, its audit log, a store and a supervisor keep their data private', async (t) => {
  const [port = 0] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const [dataDir, auditLog] = [existingDirectory('placement'), join(root, 'audit.log')];
  writeFileSync(auditLog, '');
  const member = ['--member-id=1', `--members=1=${address}`, '--metrics-address=', '--dashboard-address='];
  const startMember = (): Program =>
    new Program(t, [bin('skerry-placement'), ...member, '--data-dir', dataDir, '--audit-log', auditLog]);
  await checkStarts(t, dataDir, startMember, /"ready"/);
  t.ok(isPrivate(auditLog));

  await startMember().printed(/"ready"/);
  for (const processes of ['1', '2']) {
    const directory = existingDirectory(`store-${processes}`);
    const flags = ['--address=127.0.0.1:0', '--metrics-address=127.0.0.1:0', `--placement=${address}`];
    const args = [bin('skerry-store'), ...flags, '--data-dir', directory, '--processes', processes];
    const first = new Program(t, [...args, '--exit-on-stdin-end']);
    await first.printed(/"ready"/);
    const paths = [directory, ...readdirSync(directory).map((name) => join(directory, name))];
    t.strictSame(
      paths.filter((path) => !isPrivate(path)),
      [],
      `${processes} processes`,
    );
    first.endInput();
    await first.outcome();
  }
});

t.test('so does skerry serve', async (t) => {
  const directory = existingDirectory('served');
  const [port = 0] = await freePorts(1);
  const args = [bin('skerry'), 'serve', directory, `--address=127.0.0.1:${port}`, '--store-address=127.0.0.1:0'];
  await checkStarts(t, directory, () => new Program(t, args), /"ready"/);
});

t.test("so does open(), which leaves the application's umask", async (t) => {
  const directory = existingDirectory('embedded');
  const source = `await open(directory); console.log('umask', process.umask(0).toString(8)); await inputEnded();`;
  await checkStarts(t, directory, () => startProgram(t, directory, source), /^umask 22$/);
});
