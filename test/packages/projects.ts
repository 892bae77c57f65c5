import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Test } from 'tap';
import { packageRoot } from '../../src/config/package_root.js';
import { ended, type Ended } from '../cli/support/run_skerry.js';

/** Empty projects into which both packages are installed as people get them. */
export class Projects {
  readonly root = mkdtempSync(join(tmpdir(), 'skerry-packages-'));

  /** Why nothing can be installed; false: it can. */
  async skip(): Promise<string | false> {
    const probe = ['view', 'typescript', 'version', '--fetch-retries=0', '--fetch-timeout=20000'];
    if ((await this.run('.', 'npm', probe)).code === 0) return false;
    return 'no npm registry can be reached: NOTHING of the two packages is tested';
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true });
  }

  /** The tarballs of the client and of all. */
  async pack(t: Test): Promise<string[]> {
    const packed = await this.succeeds(t, packageRoot, process.execPath, [
      'scripts/pack.js',
      join(this.root, 'packed'),
    ]);
    return [...packed.matchAll(/^\S+\.tgz/gm)].map(([path]) => path);
  }

  /** An empty project with these packages; its directory. */
  create(t: Test, name: string, packages: readonly string[]): Promise<string> {
    return this.createWith(t, name, ['npm', 'install', '--ignore-scripts', ...packages]);
  }

  /** An empty project in which this install command was run; its directory. */
  async createWith(t: Test, name: string, [installer = '', ...args]: readonly string[]): Promise<string> {
    const directory = join(this.root, name);
    mkdirSync(directory);
    writeFileSync(join(directory, 'package.json'), '{ "type": "module" }');
    const settings = { npm_config_audit: 'false', npm_config_fund: 'false', npm_config_prefer_offline: 'true' };
    await this.succeeds(t, directory, installer, args, settings);
    return directory;
  }

  run(cwd: string, command: string, args: readonly string[], env: Record<string, string> = {}): Promise<Ended> {
    // The flags of this test are not for them.
    const clean = { ...process.env, NODE_OPTIONS: undefined, TAP: undefined, NODE_TEST_CONTEXT: undefined, ...env };
    return ended(spawn(command, args, { cwd, env: clean, stdio: ['ignore', 'pipe', 'pipe'] }));
  }

  /** All that it printed. */
  async succeeds(t: Test, ...call: Parameters<Projects['run']>): Promise<string> {
    const { code, stdout, stderr } = await this.run(...call);
    t.equal(code, 0, `${call[1]} ${call[2].join(' ')}\n${stdout.toString()}\n${stderr}`);
    return `${stdout.toString()}${stderr}`;
  }
}
