// Joins the compiled modules of the servers, the `skerry` command and `skerry/embedded` into a few files in
// dist/programs. Node.js spends more time on finding and linking 500 modules than on running them.
// Dependencies stay separate packages, except the AWS SDK. The library (`import 'skerry'`) is not bundled.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { build } from 'esbuild';
import { bundleAwsSdk } from './bundle_aws_sdk.js';
import { filesIn, programsFolder } from './compiled_files.js';

const programs = {
  skerry: 'dist/src/tools/cli/main.js',
  'skerry-store': 'dist/store/run_store.js',
  'skerry-placement': 'dist/placement/run_placement.js',
  embedded: 'dist/src/embedded/index.js',
  // Threads and child processes are started by the name of a file next to the running one.
  embedded_thread: 'dist/src/embedded/embedded_thread.js',
  storage_thread: 'dist/src/storage/rocksdb/storage_thread.js',
  reader_thread: 'dist/src/storage/rocksdb/reader_thread.js',
  script_worker: 'dist/src/frontends/redis/scripts/script_worker.js',
  job_watchdog: 'dist/src/tools/cli/job_watchdog.js',
};

const { outputFiles } = await build({
  entryPoints: programs,
  outdir: programsFolder,
  bundle: true,
  splitting: true,
  format: 'esm',
  platform: 'node',
  packages: 'external',
  logLevel: 'warning',
  write: false,
});

// Unchanged files are left alone, because a running cluster may be loading them.
const stale = new Set(filesIn([programsFolder]).map((file) => resolve(file)));
mkdirSync(programsFolder, { recursive: true });
for (const { path, contents } of [...outputFiles, ...(await bundleAwsSdk(programsFolder))]) {
  if (!stale.delete(path) || !readFileSync(path).equals(contents)) writeFileSync(path, contents);
}
for (const file of stale) rmSync(file);
