// Finds the test files that a change can affect, from the text of the compiled files.
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';

/** A change to one of these can affect any test. */
const sharedInputs = /^(package(-lock)?\.json|tsconfig.*\.json|bin\/|proto\/|scripts\/)/;
/** A module that names one of the programs runs it as a process, and so depends on all that bin/ runs. */
const startsPrograms = /\bbin\/(skerry|\$\{)|'bin'/;
const programs = ['dist/src/tools/cli/main.js', 'dist/store/run_store.js', 'dist/placement/run_placement.js'];

/** Returns the files that differ from a commit, including deleted and untracked ones. */
export function listChangedFiles(commit = 'HEAD') {
  const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).split('\0').slice(0, -1);
  return [
    ...git('diff', '-z', '--name-only', '--no-renames', commit),
    ...git('ls-files', '-z', '-o', '--exclude-standard'),
  ];
}

const compiledPath = (file) => join('dist', file.replace(/\.tsx?$/, '.js'));

/** Returns the modules that a module imports, or starts as a thread or a process. */
function listDependencies(file, text) {
  const named = [...text.matchAll(/['"]([\w./-]+\.js)['"]/g)].map(([, name]) =>
    name.startsWith('dist/') ? name : join(dirname(file), name),
  );
  return startsPrograms.test(text) ? [...named, ...programs] : named;
}

/** Whether a module may read a file that it does not import: it names the file or one of its directories. */
function mayRead(text, file) {
  if (text.includes(basename(file))) return true;
  for (let directory = dirname(file); directory !== '.'; directory = dirname(directory)) {
    if (text.includes(`'${directory}'`) || text.includes(`'${directory}/'`)) return true;
  }
  return false;
}

/** `read` returns the text of a compiled file, or null if it does not exist. */
export function selectAffected(testFiles, changedFiles, read = readIfExists) {
  if (changedFiles.some((file) => sharedInputs.test(file))) return testFiles;
  const dataFiles = changedFiles.filter((file) => !file.endsWith('.ts') || file.startsWith('src/tools/dashboard/'));
  const affected = new Set(changedFiles.map(compiledPath));
  const dependents = new Map(testFiles.map((file) => [file, []]));
  // Both loops also visit the entries that they add.
  for (const file of dependents.keys()) {
    const text = read(file) ?? '';
    if (dataFiles.some((data) => mayRead(text, data))) affected.add(file);
    for (const dependency of listDependencies(file, text)) {
      if (!dependents.has(dependency)) dependents.set(dependency, []);
      dependents.get(dependency).push(file);
    }
  }
  for (const file of affected) for (const dependent of dependents.get(file) ?? []) affected.add(dependent);
  // The checks of the repository read all of it.
  return testFiles.filter((file) => affected.has(file) || (changedFiles.length > 0 && file.includes('/test/tidy/')));
}

/** Comments mention files that the code does not read. */
function readIfExists(file) {
  return existsSync(file) ? readFileSync(file, 'utf8').replace(/^\s*(\/\/|\/?\*).*$/gm, '') : null;
}
