// Runs the static checks: formatting, protos, types, lint, packaging and generated code.
import { spawnSync } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const steps = [
  ['format', 'npx', ['prettier', '--check', '--log-level', 'warn', '.']],
  ['protos', 'npx', ['buf', 'lint']],
  ['types', 'npx', ['tsc', '-p', 'tsconfig.json', '--noEmit', '--incremental', 'false']],
  ['types of the dashboard', 'npx', ['tsc', '-p', 'src/dashboard/tsconfig.json', '--noEmit', '--incremental', 'false']],
  ['lint', 'npx', ['eslint', '--max-warnings', '0', '.']],
  ['packages', 'npm', ['run', '--silent', 'pack']],
  ...['skerry', 'skerry-client'].flatMap((name) => [
    [`${name} can be installed`, 'npx', ['publint', '--strict', `.build/packages/${name}`]],
    // The packages are ESM only. docs/client.md explains how to use them from CommonJS.
    [`${name} has its types`, 'npx', ['attw', '--quiet', '--profile', 'esm-only', '--pack', `.build/packages/${name}`]],
  ]),
];

let passed = 0;
let failed = 0;
function report(name, ok) {
  console.log(`${ok ? 'ok    ' : 'FAILED'} ${name}`);
  if (ok) passed++;
  else failed++;
}

for (const [name, command, args] of steps) {
  report(name, spawnSync(command, args, { stdio: 'inherit' }).status === 0);
}

// Regenerate the generated code and compare it with a copy of the existing files.
const saved = mkdtempSync(join(tmpdir(), 'skerry-gen-'));
cpSync('src/gen', saved, { recursive: true });
const generated = spawnSync('npm', ['run', '--silent', 'gen'], { stdio: 'inherit' }).status === 0;
const same = generated && spawnSync('diff', ['-r', saved, 'src/gen'], { stdio: 'inherit' }).status === 0;
rmSync(saved, { recursive: true });
report('generated code is up to date', same);

console.log(`${passed} passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
