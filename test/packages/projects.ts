import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { ended, type Ended } from '../tools/cli/support/run_skerry.js';
import { registryEnv } from '../support/registry_env.js';
import { installerEnv, runSetupCommand } from '../support/setup_command.js';

/** Creates empty projects and installs the packages into them as a user would. */
export class Projects {
  readonly root = mkdtempSync(join(tmpdir(), 'skerry-packages-'));

  /** Returns the reason why packages cannot be installed, or false if they can. */
  async skip(): Promise<string | false> {
    const probe = ['view', 'ms', 'version', '--fetch-retries=0', '--fetch-timeout=20000'];
    if ((await this.run('.', 'npm', probe, registryEnv)).code === 0) return false;
    return 'no npm registry can be reached: NOTHING of the two packages is tested';
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true });
  }

  /** Packs both packages and returns the paths of the skerry-client and skerry tarballs. */
  async pack(): Promise<string[]> {
    const args = ['scripts/pack.js', join(this.root, 'packed')];
    const packed = await runSetupCommand(process.execPath, args, { cwd: packageRoot });
    return [...packed.matchAll(/^\S+\.tgz/gm)].map(([path]) => path);
  }

  /** Creates a project with these packages installed and returns its directory. */
  create(t: Test, name: string, packages: readonly string[]): Promise<string> {
    return this.createWith(t, name, ['npm', 'install', '--ignore-scripts', ...packages]);
  }

  /** Creates an empty project, runs the install command in it, and returns its directory. */
  async createWith(t: Test, name: string, command: readonly string[]): Promise<string> {
    const directory = join(this.root, name);
    mkdirSync(directory);
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    await this.install(t, directory, command);
    return directory;
  }

  /** Runs a command that downloads packages, and asserts that it succeeds. */
  async install(t: Test, directory: string, [installer = '', ...args]: readonly string[]): Promise<void> {
    await this.succeeds(t, directory, installer, args, installerEnv);
  }

  run(cwd: string, command: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Ended> {
    // Child processes must not inherit the settings of the test runner.
    const unset = { NODE_OPTIONS: undefined, TAP: undefined, NODE_TEST_CONTEXT: undefined };
    const clean = { ...process.env, DENO_NO_UPDATE_CHECK: '1', ...env, ...unset };
    return ended(spawn(command, args, { cwd, env: clean, stdio: ['ignore', 'pipe', 'pipe'] }));
  }

  /** Runs a command, asserts that it succeeds, and returns its standard output and standard error. */
  async succeeds(t: Test, ...call: Parameters<Projects['run']>): Promise<string> {
    const { code, stdout, stderr } = await this.run(...call);
    t.equal(code, 0, `${call[1]} ${call[2].join(' ')}\n${stdout.toString()}\n${stderr}`);
    return `${stdout.toString()}${stderr}`;
  }
}
