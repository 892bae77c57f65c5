// Compiles the product into dist/, without tests, benchmarks or type checks. npm runs this after `npm ci`,
// before `npm pack` and for an install from a git URL. It skips the compiler if dist/ is up to date.
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import {
  compiledProductFiles,
  filesIn,
  hasSource,
  productFolders,
  programsFolder,
  withoutPrivateMembers,
  withoutSourceMap,
} from './compiled_files.js';

const stampFile = 'dist/.product_stamp';
const settings = [
  'tsconfig.json',
  'tsconfig.product.json',
  'package.json',
  'scripts/compiled_files.js',
  'scripts/bundle.js',
  'scripts/bundle_aws_sdk.js',
  'scripts/bundled_licences.js',
];

/** Ignores the references to source maps, which are removed below. */
function hashOf(files) {
  const hash = createHash('sha256');
  for (const file of files) hash.update(`${file}\0`).update(withoutSourceMap(readFileSync(file, 'latin1')), 'latin1');
  return hash.digest('hex');
}

const hashOfSources = () => hashOf([...settings, ...filesIn(productFolders)]);
const hashOfCode = () => hashOf(compiledProductFiles().filter((file) => file.endsWith('.js')));
/**
 * The stamp covers the output too, because `npm run build` writes to the same files. The source maps stand in
 * for the declarations, which are edited below.
 */
function stampOf(sources) {
  const output = [...compiledProductFiles(), ...filesIn([programsFolder])];
  return `${sources} ${hashOf(output.filter((file) => !file.endsWith('.d.ts')))}`;
}

function findCompiler() {
  try {
    return join(dirname(createRequire(import.meta.url).resolve('@typescript/native/package.json')), 'bin/tsc');
  } catch (error) {
    if (error.code !== 'MODULE_NOT_FOUND') throw error;
    console.error('skerry was not compiled because TypeScript is not installed; run: npm ci --include=dev');
    // `npm ci --omit=dev` is a valid way to install the dependencies of code that is compiled already.
    const { npm_command: command, npm_lifecycle_event: event } = process.env;
    return process.exit(event === 'prepare' && ['ci', 'install'].includes(command) ? 0 : 1);
  }
}

async function compile(compiler, ...args) {
  // Standard output belongs to the caller: `npm pack` prints the name of the tarball there.
  const [code] = await once(spawn(process.execPath, [compiler, ...args], { stdio: ['ignore', 2, 2] }), 'exit');
  return code === 0;
}

const sources = hashOfSources();
if (!existsSync(stampFile) || readFileSync(stampFile, 'utf8') !== stampOf(sources)) {
  const compiler = findCompiler();
  const codeBefore = hashOfCode();
  const dashboard = ['--noCheck', '--incremental', 'false', '--tsBuildInfoFile', 'null'];
  const results = await Promise.all([
    compile(compiler, '-p', 'tsconfig.product.json'),
    compile(compiler, '-p', 'src/tools/dashboard/tsconfig.json', ...dashboard),
  ]);
  // The incremental state of `npm run build` does not describe files that were changed here.
  if (hashOfCode() !== codeBefore) {
    for (const name of ['.tsbuildinfo', '.tsbuildinfo.dashboard']) rmSync(`dist/${name}`, { force: true });
  }
  if (results.includes(false)) process.exit(1);
  for (const file of compiledProductFiles()) if (!hasSource(file)) rmSync(file);
  await import('./bundle.js');
  writeFileSync(stampFile, stampOf(sources));
}
for (const file of compiledProductFiles().filter((name) => /\.(d\.ts|js)$/.test(name))) {
  const text = readFileSync(file, 'utf8');
  const edited = file.endsWith('.js') ? withoutSourceMap(text) : withoutPrivateMembers(file, text);
  if (edited !== text) writeFileSync(file, edited);
}
await import('./build_accelerator.js');
