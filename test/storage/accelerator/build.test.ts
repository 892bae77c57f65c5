import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { packageRoot } from '../../../src/base/package_root.js';
import { loadAddon, supportedBindingVersion } from '../../../src/storage/accelerator/addon.js';
import { buildScript, skip } from './availability.js';

function newDirectory(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-addon-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  return directory;
}

function copyOfBuild(t: Test): string {
  const directory = newDirectory(t);
  cpSync(join(packageRoot, 'dist/native'), directory, { recursive: true });
  return directory;
}

function build(directory: string, env: NodeJS.ProcessEnv): [number | null, string, string] {
  const options = { env: { ...process.env, ...env }, encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, [buildScript, directory], options);
  return [status, stdout, stderr];
}

void t.test('a build that is impossible or fails succeeds, and says why in one line', { skip }, (t) => {
  const directory = newDirectory(t);
  for (const [env, reason] of [
    [{ CXX: 'no-such-compiler' }, 'there is no C++ compiler (no-such-compiler)'],
    [{ CXX: 'false' }, 'false failed: it exited with 1'],
    [{ npm_config_nodedir: directory }, `the headers of Node.js are not in ${directory}/include/node`],
  ] as const) {
    t.strictSame(build(directory, env), [0, '', `skerry: the optional accelerator was not built: ${reason}\n`]);
    t.strictSame(readdirSync(directory), []);
  }
  t.match(loadAddon(directory), /^it is not built; to build it, run: node \S+build_accelerator\.js$/);
  t.end();
});

void t.test('only a changed source is compiled, and an outdated addon is not loaded', { skip }, (t) => {
  const directory = copyOfBuild(t);
  const modified = (): number => statSync(join(directory, 'accelerator.node')).mtimeMs;
  const before = modified();
  t.strictSame(build(directory, { CXX: 'false' }), [0, '', '']);
  t.equal(modified(), before);
  const outdated = JSON.stringify({ binding: supportedBindingVersion, source: 'a' });
  for (const env of [{ CXX: 'false' }, { npm_config_nodedir: directory }]) {
    writeFileSync(join(directory, 'accelerator.json'), outdated);
    t.match(build(directory, env)[2], /was not built/);
    t.match(loadAddon(directory), /^it is not built/);
  }
  t.end();
});

void t.test('an addon for another binding or a damaged one is not loaded', { skip }, (t) => {
  const other = copyOfBuild(t);
  writeFileSync(join(other, 'accelerator.json'), JSON.stringify({ binding: '12.2.13' }));
  t.match(loadAddon(other), /^it was built for another binding; to build it/);
  const damaged = copyOfBuild(t);
  writeFileSync(join(damaged, 'accelerator.node'), 'not a library');
  t.match(loadAddon(damaged), /^it failed to load \(.+\); remove /);
  const truncated = copyOfBuild(t);
  truncateSync(join(truncated, 'accelerator.node'), 20_000);
  t.match(loadAddon(truncated), /^it failed to load \(the file is incomplete or corrupt\); remove /);
  t.match(build(truncated, { CXX: 'false' })[2], /false failed/, 'the script compiles it again');
  t.end();
});

void t.test('an addon from the source of another release is not loaded', { skip }, (t) => {
  const directory = copyOfBuild(t);
  const stamp = join(directory, 'accelerator.json');
  writeFileSync(stamp, JSON.stringify({ ...(JSON.parse(readFileSync(stamp, 'utf8')) as object), source: 'a' }));
  t.match(loadAddon(directory), /^it was built for another release; to build it/);
  t.end();
});
