import { basename, dirname, join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { runFile, scriptFiles } from './run_files.js';

function runAll(folder: string): void {
  const files = scriptFiles(folder);
  t.ok(files.length > 0, 'the folder has conformance files');
  for (const file of files) {
    const name = `${basename(dirname(file))}/${basename(file)}`;
    t.equal(runFile(file).failure, null, `the core does what ${name} says`);
  }
}

runAll(join(packageRoot, 'test/conformance/cases'));

// CONFORMANCE_CASES names a directory of additional cases, such as those of another Raft implementation.
const additional = process.env['CONFORMANCE_CASES'] ?? '';
if (additional !== '') runAll(additional);
