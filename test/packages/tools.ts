import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { buildOnce } from '../support/build_once.js';
import { npmInstall, runSetupCommand } from '../support/setup_command.js';

/** Other runtimes and pnpm. They are installed once in .build/runtimes, for all test files. */

const platform = `${process.platform}-${process.arch}`;
const nodePackage = platform === 'darwin-arm64' ? `node-bin-${platform}` : `node-${platform}`;
const bunPackage = `@oven/bun-${platform.replace('arm64', 'aarch64')}`;
/** The first is the oldest version that the README names. */
const nodeVersions = ['26.0.0', '26.15.1'];
const packages = [
  ...nodeVersions.map((version) => `node-${version}@npm:${nodePackage}@${version}`),
  ...[`${bunPackage}@1.5.0`, 'deno@2.9.6', 'pnpm@10.34.10'],
];

/** A program and its first arguments. */
export type Command = readonly [string, ...string[]];

export interface Tools {
  /** The commands that run a JavaScript file, by the name of the runtime. */
  readonly runtimes: ReadonlyMap<string, Command>;
  readonly deno: Command;
  readonly pnpm: Command;
}

export async function installTools(): Promise<Tools> {
  const directory = await buildOnce('runtimes/all', packages, async (cwd) => {
    writeFileSync(join(cwd, 'package.json'), '{}');
    await npmInstall(cwd, ['--no-bin-links', ...packages]);
    // The first run puts Deno's executable in place, which concurrent tests must not both do.
    await runSetupCommand(process.execPath, ['node_modules/deno/bin.cjs', '--version'], { cwd });
  });
  const installed = (path: string): string => join(directory, 'node_modules', path);
  const deno: Command = [installed('deno/deno'), 'run', '--allow-all'];
  const runtimes = new Map<string, Command>();
  for (const version of nodeVersions) runtimes.set(`Node.js ${version}`, [installed(`node-${version}/bin/node`)]);
  runtimes.set('Bun', [installed(`${bunPackage}/bin/bun`), '--no-install']).set('Deno', deno);
  return { runtimes, deno, pnpm: [process.execPath, installed('pnpm/bin/pnpm.cjs')] };
}
