import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { packageRoot } from '../../../src/base/package_root.js';
import { UsageError } from '../workload.js';
import type { Target } from './target.js';
import type { startSkerryTarget } from './skerry_target.js';

/**
 * Starts a cluster built from another git revision of this repository, driven by that revision's client. The
 * revision is exported to a temporary directory and built there with the dependencies of this checkout.
 * @throws UsageError if git does not know the revision, or if it has no cluster benchmark
 */
export async function startRevisionTarget(
  revision: string,
  options: Parameters<typeof startSkerryTarget>[0],
  repository = packageRoot,
): Promise<Target> {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-revision-'));
  const remove = (): void => rmSync(directory, { recursive: true, force: true });
  try {
    const tree = prepareCheckout(revision, repository, directory);
    const module = (await import(findTargetModule(revision, tree))) as { startSkerryTarget: typeof startSkerryTarget };
    const target = await module.startSkerryTarget(options);
    return { ...target, name: revision, stop: () => target.stop().finally(remove) };
  } catch (error) {
    remove();
    throw error;
  }
}

/**
 * Returns the root of a built checkout. `source` is either such a directory, or a git revision, which is
 * exported to `directory` and built there.
 * @throws UsageError if `source` is neither
 */
export function prepareCheckout(source: string, repository = packageRoot, directory?: string): string {
  if (existsSync(join(source, 'package.json'))) {
    if (existsSync(join(source, 'dist', 'src', 'client', 'index.js'))) return resolve(source);
    throw new UsageError(`--against ${source}: the checkout is not built; run "npm ci" in it`);
  }
  const tree = exportRevision(source, repository, directory ?? mkdtempSync(join(tmpdir(), 'skerry-revision-')));
  console.log(`building ${source}`);
  runCommand('npm', ['run', '--silent', 'build'], tree);
  return tree;
}

/** Exports the revision with `git archive`, which unlike a worktree leaves nothing in the repository. */
function exportRevision(revision: string, repository: string, directory: string): string {
  const [archive, tree] = [join(directory, 'files.tar'), join(directory, 'tree')];
  runCommand('git', ['archive', '--output', archive, '--end-of-options', revision], repository);
  mkdirSync(tree);
  runCommand('tar', ['-xf', archive], tree);
  symlinkSync(join(repository, 'node_modules'), join(tree, 'node_modules'));
  return tree;
}

/** Returns the URL of the revision's compiled `skerry_target` module, whose location varies by revision. */
function findTargetModule(revision: string, tree: string): string {
  const bench = join(tree, 'dist', 'bench');
  const files = existsSync(bench) ? readdirSync(bench, { recursive: true, encoding: 'utf8' }) : [];
  const file = files.find((name) => name.endsWith('skerry_target.js'));
  if (file === undefined) throw new UsageError(`--against ${revision}: it has no benchmark of a cluster`);
  return pathToFileURL(join(bench, file)).href;
}

function runCommand(name: string, args: readonly string[], cwd: string): void {
  const { status, error, stdout, stderr } = spawnSync(name, args, { cwd, encoding: 'utf8' });
  if (status === 0) return;
  throw new UsageError(`--against: "${name} ${args.join(' ')}" failed: ${error?.message ?? `${stdout}${stderr}`}`);
}
