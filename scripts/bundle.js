// Joins the compiled modules of the servers, the `skerry` command and the library into a few files in
// dist/programs. Node.js spends more time on finding and linking 500 modules than on running them.
// Dependencies stay separate packages, except the AWS SDK, two parsers, a codec and in the single files below.
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';
import { bundleAwsSdk } from './bundle_aws_sdk.js';
import { formatLicences } from './bundled_licences.js';
import { filesIn, programsFolder, unbundledEntryOf } from './compiled_files.js';

const programs = {
  skerry: 'dist/src/tools/cli/main.js',
  'skerry-store': 'dist/store/run_store.js',
  'skerry-placement': 'dist/placement/run_placement.js',
  // Threads and child processes are started by the name of a file next to the running one.
  reader_thread: 'dist/src/storage/rocksdb/reader_thread.js',
  script_worker: 'dist/src/frontends/redis/scripts/script_worker.js',
  job_watchdog: 'dist/src/tools/cli/job_watchdog.js',
};

/**
 * An application waits for these at every start. Each is one file, which also contains the parts of
 * JavaScript packages that it uses. That saves a quarter of the CPU time of open().
 */
const singleFiles = {
  embedded_thread: 'dist/src/embedded/embedded_thread.js',
  file_thread: 'dist/src/embedded/file_thread.js',
  storage_thread: 'dist/src/storage/rocksdb/storage_thread.js',
};

/** The exports of the package share their chunks, and thus one copy of each class. */
const library = Object.fromEntries(
  Object.values(JSON.parse(readFileSync('package.json', 'utf8')).exports)
    .filter((target) => typeof target === 'object')
    .map((target) => [basename(target.default, '.js'), unbundledEntryOf(target)]),
);

/** What a single file or the library imports on demand, such as the metrics and the frontends, stays in dist. */
const keepDynamicImports = {
  name: 'keep-dynamic-imports',
  setup: (bundler) =>
    bundler.onResolve({ filter: /^\./ }, ({ kind, path, resolveDir }) =>
      kind === 'dynamic-import' ? { path: relative(programsFolder, resolve(resolveDir, path)), external: true } : null,
    ),
};

const include = (filter) => ({
  name: 'include',
  setup: (bundler) => bundler.onResolve({ filter }, ({ path }) => ({ path: fileURLToPath(import.meta.resolve(path)) })),
});
/** Only the command uses the parsers of dates and CSV, and it needs little of the 11 MB that they take on disk. */
const includeParsers = include(/^(chrono-node|csv-parse)(\/|$)/);
/** The client needs two classes of it, and no other package. */
const includeCodec = include(/^@bufbuild\/protobuf\/wire$/);

const common = {
  outdir: programsFolder,
  bundle: true,
  format: 'esm',
  platform: 'node',
  // Names and short lines remain, for stack traces.
  minifyWhitespace: true,
  lineLimit: 160,
  logLevel: 'warning',
  metafile: true,
  write: false,
};
const [shared, exported, single] = await Promise.all([
  build({ ...common, entryPoints: programs, splitting: true, packages: 'external', plugins: [includeParsers] }),
  build({
    ...common,
    entryPoints: library,
    splitting: true,
    chunkNames: 'library-[hash]',
    packages: 'external',
    plugins: [keepDynamicImports, includeCodec],
  }),
  build({
    ...common,
    entryPoints: singleFiles,
    plugins: [keepDynamicImports],
    // These need require() or their own files.
    external: ['hashring', 'node-cron'],
    mainFields: ['module', 'main'],
    banner: { js: '// The licences of this file are in embedded.licenses.txt.' },
  }),
]);

// A single file has no require(), so a CommonJS package that calls it would fail only when the file is loaded.
for (const [file, { imports }] of Object.entries(single.metafile.outputs)) {
  const required = imports.find(({ kind }) => kind === 'require-call');
  if (required !== undefined)
    throw new Error(`${file} has a package that requires ${required.path}: remove its import`);
}

const licences = [
  ['skerry.licenses.txt', 'The files of the skerry command contain', shared],
  ['library.licenses.txt', 'The files library-*.js contain', exported],
  ['embedded.licenses.txt', 'The threads of skerry/embedded contain', single],
].map(([name, subject, { metafile }]) => ({
  path: resolve(programsFolder, name),
  contents: Buffer.from(formatLicences(subject, Object.keys(metafile.inputs))),
}));

/** The bundler prefixes an underscore to a class that refers to itself, which would show in logs and stack traces. */
function restoreClassNames({ path, text }) {
  const renamed = new Set(Array.from(text.matchAll(/\b(\w+)\s*=\s*class\s+_\1\b/g), ([, name]) => name));
  return { path, contents: Buffer.from(text.replace(/\b_(\w+)/g, (word, name) => (renamed.has(name) ? name : word))) };
}
const outputFiles = [
  ...shared.outputFiles,
  ...exported.outputFiles.map(restoreClassNames),
  ...single.outputFiles,
  ...licences,
];

// Unchanged files are left alone, because a running cluster may be loading them.
const stale = new Set(filesIn([programsFolder]).map((file) => resolve(file)));
mkdirSync(programsFolder, { recursive: true });
for (const { path, contents } of [...outputFiles, ...(await bundleAwsSdk(programsFolder))]) {
  if (!stale.delete(path) || !readFileSync(path).equals(contents)) writeFileSync(path, contents);
}
for (const file of stale) rmSync(file);
