import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import type { SimMutant } from '../sim/mutants/mutant.js';
import { assertMatch } from '../support/assertions.js';
import { allDecoders } from './decoders.js';
import { fuzzAll } from './rounds.js';

t.test('the decoders accept or cleanly reject a total of 200,000 mutated inputs', async (t) => {
  const { inputs } = fuzzAll(allDecoders, { inputs: 200_000, milliseconds: Infinity, seed: 1 });
  t.equal(inputs, 200_000);
});

/** Runs the fuzzer with a bug injected into a compiled file. */
function fuzzWith(
  fault: Pick<SimMutant, 'file' | 'find' | 'replace'>,
  only: string,
): { status: number | null; output: string } {
  const hook = import.meta.resolve('../sim/mutants/mutant_hook.js');
  const data = JSON.stringify({ name: only, ...fault });
  const plant = `import { plant } from ${JSON.stringify(hook)}; plant(${data});`;
  const main = fileURLToPath(import.meta.resolve('./main.js'));
  const flags = ['--import', `data:text/javascript,${encodeURIComponent(plant)}`];
  const args = [...flags, main, '--only', only, '--inputs', '100000', '--hang-after', '3'];
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  return { status, output: stderr };
}

t.test('finds an injected bug that throws an unexpected error', async (t) => {
  const fault = {
    file: 'src/raft/confchange/conf_change.js',
    find: 'data.length < contextAt',
    replace: 'false',
  };
  assertMatch(t, fuzzWith(fault, 'configuration change'), {
    status: 1,
    output: /FOUND.*RangeError.*\n[^]*input \(hex\): [0-9a-f]+/,
  });
});

t.test('finds an injected bug that allocates memory from an unchecked length', async (t) => {
  const find = 'this.#neededBytes = neededBytes;';
  const fault = {
    file: 'src/net/transport/frames/frame_format.js',
    find,
    replace: `${find} Buffer.alloc(neededBytes);`,
  };
  assertMatch(t, fuzzWith(fault, 'frames'), { status: 1, output: /FOUND frames: TooLarge: allocates \d+ bytes/ });
});

t.test('finds an injected infinite loop', async (t) => {
  const find = 'at = bytes.indexOf(frameMagicBytes, at + 1);';
  const replace = 'at = bytes.indexOf(frameMagicBytes, at);';
  const fault = { file: 'src/consensus/log/opening/log_scan.js', find, replace };
  assertMatch(t, fuzzWith(fault, 'log segment'), {
    status: 1,
    output: /FOUND a decoder hangs\ninput \(hex\): [0-9a-f]+/,
  });
});
