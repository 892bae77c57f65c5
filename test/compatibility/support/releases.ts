import { execFile, spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type * as Skerry from '../../../src/client/index.js';
import { packageRoot } from '../../../src/base/package_root.js';

/**
 * Builds releases from the git history, for the tests that run them beside the current code.
 *
 * A build is kept in .build/releases, so all test files share it. It lies inside the checkout and therefore
 * uses the current node_modules. Types are not checked, so a package that has since been removed matters only
 * if a test runs the code that imports it. Such a package stays as a development dependency (aws4fetch).
 */

const run = promisify(execFile);

export const releases = {
  '45cd09f': '45cd09f2e990908bf50d0303646c61256e05a060',
  '4643a14e': '4643a14e7793e5f45a1aa8b2b78bc6aa17732087',
} as const;
export type Release = keyof typeof releases;

const sources = ['bin', 'src', 'store', 'placement', 'proto', 'deploy/prometheus', 'package.json', 'tsconfig.json'];

const buildConfig = JSON.stringify({
  extends: './tsconfig.json',
  include: ['src', 'store', 'placement'],
  compilerOptions: { noCheck: true, sourceMap: false, inlineSources: false, incremental: false, tsBuildInfoFile: null },
});

/** Options for t.test() that skip the test, with a reason, if this clone does not contain the release. */
export function requiresRelease(release: Release): { readonly skip: string | false } {
  const found = spawnSync('git', ['-C', packageRoot, 'cat-file', '-e', `${releases[release]}^{commit}`]).status === 0;
  const reason = `COMPATIBILITY WITH ${release} IS NOT TESTED: the clone lacks that commit; run git fetch --unshallow`;
  return { skip: found ? false : reason };
}

/** Returns the root directory of a built release. */
export async function buildRelease(release: Release): Promise<string> {
  const commit = releases[release];
  const cache = join(packageRoot, '.build', 'releases');
  const recipe = createHash('sha256')
    .update([commit, buildConfig, ...sources].join())
    .digest('hex');
  const root = join(cache, `${release}-${recipe.slice(0, 8)}`);
  if (existsSync(root)) return root;
  mkdirSync(cache, { recursive: true });
  // The build is renamed when it is complete, so that an interrupted one is never used.
  const staging = mkdtempSync(join(cache, 'staging-'));
  try {
    const archive = join(staging, 'source.tar');
    await run('git', ['-C', packageRoot, 'archive', '--output', archive, commit, ...sources]);
    await run('tar', ['-xf', archive, '-C', staging]);
    rmSync(archive);
    writeFileSync(join(staging, 'tsconfig.release.json'), buildConfig);
    const compiler = join(packageRoot, 'node_modules/@typescript/native/bin/tsc');
    await run(process.execPath, [compiler, '-p', join(staging, 'tsconfig.release.json')]);
    // Another test file may have finished the same build in the meantime.
    if (!existsSync(root)) renameSync(staging, root);
    return root;
  } finally {
    rmSync(staging, { recursive: true, force: true });
  }
}

export interface Manifest {
  readonly bin: Readonly<Record<string, string>>;
  readonly exports: Readonly<Record<string, string | { readonly types: string; readonly default: string }>>;
}

export function readManifest(root: string): Manifest {
  return JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Manifest;
}

/** Imports an entry point of the package at `root`, such as '.' or './adapters/deno-kv'. */
export async function importEntry<Module = typeof Skerry>(root: string, entry = '.'): Promise<Module> {
  const target = readManifest(root).exports[entry];
  if (typeof target !== 'object') throw new Error(`${root} has no entry point ${entry}`);
  return (await import(pathToFileURL(join(root, target.default)).href)) as Module;
}
