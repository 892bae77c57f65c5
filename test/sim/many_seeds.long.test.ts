import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { firstSeed, listSeeds } from '../support/seeds.js';

const count = listSeeds(125).length;
const args = ['--seeds', `${firstSeed}..${firstSeed + count - 1}`];

t.test(`the simulator passes with ${args.join(' ')}`, async (t) => {
  const main = fileURLToPath(import.meta.resolve('./main.js'));
  const child = spawn(process.execPath, [...process.execArgv, main, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  t.teardown(() => void child.kill());
  const [chunks, exit] = await Promise.all([child.stdout.toArray(), once(child, 'exit')]);
  const lines = Buffer.concat(chunks).toString().split('\n');
  const isPass = (line: string): boolean => /^seed \d+ ok:/.test(line);
  t.strictSame(exit, [0, null], 'the simulator succeeds', { output: lines.filter((line) => !isPass(line)) });
  t.equal(lines.filter(isPass).length, count);
});
