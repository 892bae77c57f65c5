import { existsSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** Only the last tier counts. Maglev's compilations are cheap, and continue for rarely used functions. */
const completion = /^\[completed compiling .*\(target TURBOFAN/gm;

/** Makes every Node.js process that starts from now on record the work of V8's optimizing compilers. */
export function traceCompilers(): void {
  const preload = new URL('./parts/trace_compiler.js', import.meta.url);
  process.env['NODE_OPTIONS'] = `${process.env['NODE_OPTIONS'] ?? ''} --import=${preload.href}`;
}

/** Returns the number of functions that V8 has optimized in these processes. Untraced processes add none. */
export function countCompilations(pids: readonly number[]): number {
  return pids
    .map((pid) => join(tmpdir(), `v8-${pid}.log`))
    .filter((file) => existsSync(file))
    .reduce((sum, file) => sum + (readFileSync(file, 'latin1').match(completion)?.length ?? 0), 0);
}
