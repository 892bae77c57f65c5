import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';
import { installTools } from '../packages/tools.js';

const main = fileURLToPath(import.meta.resolve('./main.js'));
const seedCount = 5;

async function listTraces(node: string, options: readonly string[]): Promise<string[]> {
  const { stdout } = await promisify(execFile)(node, [main, '--seeds', `1..${seedCount}`, '--jobs', '1', ...options]);
  return stdout.match(/trace \w+$/gm) ?? [];
}

t.test('a seed has the same trace on every version of Node.js', async (t) => {
  const nodes = [...(await installTools()).runtimes].filter(([name]) => name.startsWith('Node.js'));
  for (const options of [
    ['--steps', '80'],
    ['--focus', 'lifecycle'],
  ]) {
    let expected: string[] | undefined;
    for (const [name, [node]] of nodes) {
      const traces = await listTraces(node, options);
      if (expected === undefined) t.equal(new Set(traces).size, seedCount, `${name} prints a trace for each seed`);
      else t.strictSame(traces, expected, `${name} with ${options.join(' ')}`);
      expected ??= traces;
    }
  }
});
