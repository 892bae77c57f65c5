// Runs the static checks: formatting, protos, types, lint, packaging, generated code, and the Go and Python
// clients.
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findToolchain, source as acceleratorSource } from './accelerator_compiler.js';

const tsc = ['npm', 'run', '--silent', 'tsc', '--'];

let passed = 0;
let failed = 0;

/** Runs the commands until one fails. Their output is printed at the end, so that checks do not mix it. */
async function check(name, ...commands) {
  const begin = performance.now();
  const output = [];
  let ok = true;
  for (const [command, ...args] of commands) {
    const child = spawn(command, args, { stdio: ['ignore', 'pipe', 'pipe'] });
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => output.push(chunk));
    const [code] = await once(child, 'close');
    ok = code === 0;
    if (!ok) break;
  }
  process.stdout.write(Buffer.concat(output));
  console.log(`${ok ? 'ok    ' : 'FAILED'} ${((performance.now() - begin) / 1000).toFixed(1).padStart(6)} s  ${name}`);
  if (ok) passed++;
  else failed++;
}

async function checkGeneratedCode() {
  const directory = mkdtempSync(join(tmpdir(), 'skerry-gen-'));
  const generated = join(directory, 'src/gen');
  await check(
    'generated code is up to date',
    ['npx', 'buf', 'generate', '--output', directory],
    ['npx', 'prettier', '--write', '--log-level', 'warn', '--config', '.prettierrc.json', generated],
    ['diff', '-r', 'src/gen', generated],
    ['npx', 'buf', 'build', '--exclude-source-info', '--as-file-descriptor-set', '-o', join(directory, 'set.binpb')],
    ['cmp', 'proto/descriptors.binpb', join(directory, 'set.binpb')],
  );
  rmSync(directory, { recursive: true });
}

/** Says whether the programs are on the PATH, and reports the checks that are skipped without them. */
function hasPrograms(checks, ...programs) {
  const missing = programs.filter((program) => spawnSync(program, ['--help']).error !== undefined);
  if (missing.length > 0) console.log(`SKIPPED: ${checks}: there is no ${missing.join(' or ')} on the PATH`);
  return missing.length === 0;
}

async function checkGo() {
  if (!hasPrograms('the checks of the Go client', 'go', 'gofmt')) return;
  await check('Go format', ['sh', '-c', 'files=$(gofmt -l clients/go bench/go examples) && ! echo "$files" | grep .']);
  // With the race detector, these commands share their compiled packages with the tests.
  const withRace = ['env', 'GOFLAGS=-race -buildvcs=false'];
  await check('go vet', [...withRace, 'go', '-C', 'clients/go', 'vet', '-tags=cluster', './...']);
  await check('go vet of the shop', [...withRace, 'go', '-C', 'clients/go', 'vet', '../../examples/shop/restock.go']);
  const directory = mkdtempSync(join(tmpdir(), 'skerry-gen-'));
  await check(
    'generated Go code is up to date (node scripts/generate_go.js)',
    [...withRace, 'node', 'scripts/generate_go.js', directory],
    ['diff', '-r', 'clients/go/internal/pb', directory],
  );
  rmSync(directory, { recursive: true });
}

async function checkPython() {
  if (!hasPrograms('the checks of the Python client', 'ruff', 'mypy')) return;
  // Both tools find their configuration, and the files to check, from the working directory.
  const inClient = (command) => ['sh', '-c', `cd clients/python && ${command}`];
  await check('Python format', inClient('ruff format --check --quiet'));
  await check('Python lint', inClient('ruff check --quiet'));
  await check('Python types', inClient('mypy --no-error-summary'));
  const shop = '../../examples/shop/shipping.py';
  const shopChecks = ['ruff format --check', 'ruff check'].map((tool) => `${tool} --quiet --config pyproject.toml`);
  await check(
    'Python of the shop',
    ...[...shopChecks, 'mypy --no-error-summary'].map((tool) => inClient(`${tool} ${shop}`)),
  );
}

async function checkAllButLint() {
  await check('format', ['npx', 'prettier', '--check', '--log-level', 'warn', '.']);
  const cSources = execFileSync('git', ['ls-files', 'bench/*.c'], { encoding: 'utf8' }).trim().split('\n');
  // These programs use system calls that only Linux has.
  if (process.platform === 'linux') {
    await check('C', ['cc', '-fsyntax-only', '-Wall', '-Wextra', '-Wpedantic', '-Werror', ...cSources]);
  }
  const { obstacle, compiler, flags } = findToolchain();
  if (obstacle === undefined) {
    const warnings = ['-Wall', '-Wextra', '-Wpedantic', '-Wconversion', '-Werror'];
    await check('C++', [compiler, ...flags, '-fsyntax-only', ...warnings, acceleratorSource]);
  } else {
    console.log(`SKIPPED: the check of the accelerator's C++: ${obstacle}`);
  }
  await check('protos', ['npx', 'buf', 'lint']);
  // The compiler reuses the results of the last build for the files that have not changed.
  await check('types', [...tsc, '-p', 'tsconfig.json', '--noEmit']);
  await check('types of the dashboard', [...tsc, '-p', 'src/tools/dashboard/tsconfig.json', '--noEmit']);
  await check('packages', ['npm', 'run', '--silent', 'pack']);
  for (const name of ['skerry', 'skerry-client']) {
    const directory = `.build/packages/${name}`;
    await check(`${name} can be installed`, ['npx', 'publint', '--strict', directory]);
    // The packages are ESM only. docs/client_reference.md explains how to use them from CommonJS.
    await check(`${name} has its types`, ['npx', 'attw', '--quiet', '--profile', 'esm-only', '--pack', directory]);
  }
  await checkGeneratedCode();
  await checkGo();
  await checkPython();
}

// The linter is the slowest check, and reads nothing that the others write.
await Promise.all([check('lint', ['npx', 'eslint', '--max-warnings', '0', '.']), checkAllButLint()]);

console.log(`${passed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
