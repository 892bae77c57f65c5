import { execFile, spawnSync } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import type * as Skerry from '../../../src/client/index.js';
import { packageRoot } from '../../../src/base/package_root.js';
import type { LocalCluster, LocalClusterOptions } from '../../../src/tools/local_cluster/local_cluster.js';
import { clusterFor } from '../../cluster/support.js';
import { buildOnce } from '../../support/build_once.js';

/**
 * Builds releases from the git history, for the tests that run them beside the current code.
 *
 * A build is kept in .build/releases, so all test files share it. It lies inside the checkout and therefore
 * uses the current node_modules. Types are not checked, so a package that has since been removed matters only
 * if a test runs the code that imports it. Such a package stays as a development dependency (aws4fetch).
 */

const run = promisify(execFile);

/** From the oldest to the latest. `clusterVersion` is the highest one that the release supports. */
export const releases = {
  '45cd09f': { commit: '45cd09f2e990908bf50d0303646c61256e05a060', clusterVersion: 0 },
  '4643a14e': { commit: '4643a14e7793e5f45a1aa8b2b78bc6aa17732087', clusterVersion: 1 },
  '919ebc38': { commit: '919ebc38f7a107496170f87070ea11c7d71fd856', clusterVersion: 3 },
  '317fdd80': { commit: '317fdd80e005410e1305ecdd65c942c75ca8490b', clusterVersion: 4 },
  '6c698baf': { commit: '6c698bafa2670efe97c8e88c8520519e6b2e481a', clusterVersion: 6 },
  '742047d5': { commit: '742047d52610fb5125705df57e29493330497102', clusterVersion: 8 },
  '92f21a8c': { commit: '92f21a8cec20f4a6473417cdb6dfe2649e467ccb', clusterVersion: 11 },
  '50163e2a': { commit: '50163e2a6bf772a1fa8fa45c2af8f7e98e403e43', clusterVersion: 12 },
  '016b6b2b': { commit: '016b6b2badcdb8fe776b8813d5207bbcb7e9b4ba', clusterVersion: 13 },
} as const;
export type Release = keyof typeof releases;

/** The only release whose servers and clients may run beside the current ones. */
export const previousRelease = '016b6b2b' satisfies Release;

const sources = ['bin', 'src', 'store', 'placement', 'proto', 'deploy/prometheus', 'package.json', 'tsconfig.json'];

function buildConfigOf(release: Release): string {
  // Declarations take most of the compiler's time, and only the surface test reads them.
  const output = { declaration: release === previousRelease, sourceMap: false, inlineSources: false };
  return JSON.stringify({
    extends: './tsconfig.json',
    include: ['src', 'store', 'placement'],
    compilerOptions: { ...output, noCheck: true, incremental: false, tsBuildInfoFile: null },
  });
}

/** Options for t.test() that skip the test, with a reason, if this clone does not contain the release. */
export function requiresRelease(release: Release): { readonly skip: string | false } {
  const found =
    spawnSync('git', ['-C', packageRoot, 'cat-file', '-e', `${releases[release].commit}^{commit}`]).status === 0;
  const reason = `COMPATIBILITY WITH ${release} IS NOT TESTED: the clone lacks that commit; run git fetch --unshallow`;
  return { skip: found ? false : reason };
}

/** Returns the root directory of a built release. */
export function buildRelease(release: Release): Promise<string> {
  const { commit, clusterVersion } = releases[release];
  const buildConfig = buildConfigOf(release);
  // The servers of these releases run from bundles, and the releases include the Go and Python clients.
  const isBundled = clusterVersion >= 6;
  const paths = isBundled ? [...sources, 'scripts', 'clients', 'LICENSE'] : sources;
  return buildOnce(`releases/${release}`, [commit, buildConfig, ...paths], async (root) => {
    const archive = join(root, 'source.tar');
    await run('git', ['-C', packageRoot, 'archive', '--output', archive, commit, ...paths]);
    await run('tar', ['-xf', archive, '-C', root]);
    rmSync(archive);
    writeFileSync(join(root, 'tsconfig.release.json'), buildConfig);
    const compiler = join(packageRoot, 'node_modules/@typescript/native/bin/tsc');
    await run(process.execPath, [compiler, '-p', join(root, 'tsconfig.release.json')]);
    if (isBundled) await run(process.execPath, ['scripts/bundle.js'], { cwd: root });
  });
}

export interface Manifest {
  readonly version: string;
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

/** Starts a cluster whose `root` can be any release. The client of the previous one works with them all. */
export async function releaseClusterFor(t: Test, options: LocalClusterOptions): Promise<LocalCluster> {
  const { AdminClient } = await importEntry(await buildRelease(previousRelease));
  return clusterFor(t, { ...options, adminClient: AdminClient });
}
