import { spawn } from 'node:child_process';
import type { ChildProcess } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t from 'tap';
import { exitCodes } from '../../src/base/config/exit_codes.js';
import { packageRoot } from '../../src/base/package_root.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

/** These tests run the real `skerry-placement` command. */
const directory = testDirectory(t);

function run(flags: readonly string[], environment: Record<string, string> = {}): ChildProcess {
  return spawn(process.execPath, [join(packageRoot, 'bin', 'skerry-placement.js'), ...flags], {
    cwd: packageRoot,
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { ...process.env, ...environment },
  });
}

interface Ended {
  readonly code: number | null;
  readonly stderr: string;
}

function ended(child: ChildProcess): Promise<Ended> {
  let stderr = '';
  child.stderr?.on('data', (data: Buffer) => void (stderr += data.toString()));
  return new Promise((resolve) => child.once('close', (code) => resolve({ code, stderr })));
}

function ready(child: ChildProcess): Promise<Record<string, unknown>> {
  return new Promise((resolve, reject) => {
    if (child.stdout === null) throw new Error('no output');
    createInterface({ input: child.stdout }).once('line', (line) =>
      resolve(JSON.parse(line) as Record<string, unknown>),
    );
    child.once('close', (code) => reject(new Error(`ended with ${code}`)));
  });
}

function flagsFor(name: string, member = '1=127.0.0.1:0'): string[] {
  return ['--member-id', '1', '--members', member, '--data-dir', join(directory, name), '--log-level', 'warn'];
}

t.test('prints its addresses, serves metrics, and shuts down cleanly on a signal', async (t) => {
  const child = run(flagsFor('signal'));
  const end = ended(child);
  const line = await ready(child);
  assertMatch(t, line, { event: 'ready', memberId: 1, address: /^127\.0\.0\.1:\d+$/, metrics: /^127\.0\.0\.1:\d+$/ });
  const figures = await fetch(`http://${String(line['metrics'])}/metrics`);
  t.match(await figures.text(), /^skerry_placement_is_leader 1$/m);
  t.equal((await fetch(`http://${String(line['metrics'])}/other`)).status, 404);
  child.kill('SIGTERM');
  assertMatch(t, await end, { code: 0, stderr: '' });
});

t.test('exits when its standard input closes if asked to, and restarts from its directory', async (t) => {
  for (const round of [1, 2]) {
    const child = run([...flagsFor('stdin'), '--exit-on-stdin-end']);
    const end = ended(child);
    await ready(child);
    child.stdin?.end();
    t.equal((await end).code, 0, `round ${round}`);
  }
  const other = run(['--member-id', '2', '--members', '2=127.0.0.1:0', '--data-dir', join(directory, 'stdin')]);
  const { code, stderr } = await ended(other);
  t.equal(code, exitCodes.usage);
  t.match(stderr, /belongs to placement member 1.*give each member its own directory/s);
});

t.test('reports a locked directory, an address in use and a foreign directory with specific errors', async (t) => {
  const child = run(flagsFor('twice'));
  const end = ended(child);
  await ready(child);
  const second = await ended(run(flagsFor('twice')));
  t.equal(second.code, exitCodes.conflict);
  t.match(second.stderr, /lock|in use/i);
  child.kill('SIGTERM');
  await end;

  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', () => resolve()));
  const { port } = server.address() as AddressInfo;
  const blocked = await ended(run(flagsFor('blocked', `1=127.0.0.1:${port}`)));
  server.close();
  t.equal(blocked.code, exitCodes.conflict);
  t.match(blocked.stderr, /is in use by another process/);

  mkdirSync(join(directory, 'foreign'));
  writeFileSync(join(directory, 'foreign', 'holiday.txt'), 'sun');
  const foreign = await ended(run(flagsFor('foreign')));
  t.equal(foreign.code, exitCodes.usage);
  t.match(foreign.stderr, /not empty and not a placement data directory/);
});

t.test('rejects an invalid configuration and lists every problem', async (t) => {
  const bad = await ended(run(['--member-id', '1', '--members', '1=a:1,2=b:2']));
  t.equal(bad.code, exitCodes.usage);
  t.match(bad.stderr, /data_dir: is required/);
  t.match(bad.stderr, /1, 3 or 5 members/);
  const unknown = await ended(run(flagsFor('env'), { SKERRY_PLACEMENT_STORE_DOWN: '5' }));
  t.equal(unknown.code, exitCodes.usage);
  t.match(unknown.stderr, /did you mean SKERRY_PLACEMENT_STORE_DOWN_MS/);
});
