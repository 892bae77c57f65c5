import { readFileSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { clusterFor } from '../cluster/support.js';
import { python, pythonClientRoot, runProgram, skipWithoutPython as skip } from './python_toolchain.js';

const options = { skip };

t.test('the generated code of the Python client is up to date', options, async (t) => {
  t.equal(await runProgram([python, 'tools/generate.py', '--check']), '');
});

t.test('the tests of the Python client pass', options, async (t) => {
  const output = await runProgram([python, '-m', 'pytest', '-v', '--tb=short', '-p', 'no:cacheprovider']);
  const results = [...output.matchAll(/^tests\/(\S+::.+) ([A-Z]+) +\[ *\d+%\]$/gm)];
  t.ok(results.length > 0, 'pytest finds the tests');
  for (const [, name = '', verdict] of results) t.equal(verdict, 'PASSED', name);
});

t.test("pip installs the client outside the checkout, where the README's examples run", options, async (t) => {
  const directory = await mkdtemp(join(tmpdir(), 'skerry-python-'));
  t.teardown(() => rm(directory, { recursive: true }));
  const installed = join(directory, 'bin', 'python');
  await runProgram([python, '-m', 'venv', '--without-pip', directory]);
  await runProgram(
    [python, '-m', 'pip', '--python', installed, 'install', '--no-compile', pythonClientRoot],
    directory,
  );
  const hasTypes = 'from importlib.resources import files; print(files("skerry").joinpath("py.typed").is_file())';
  t.equal(await runProgram([installed, '-c', hasTypes], directory), 'True\n');

  const files = 'from importlib.metadata import files; print(*(file.name for file in files("skerry")))';
  t.match(await runProgram([installed, '-c', files], directory), /\bLICENSE\b/);

  const cluster = await clusterFor(t, { stores: 1 });
  await cluster.createKeyspace('default', { shards: 2 });
  const examples = [...readFileSync(join(pythonClientRoot, 'README.md'), 'utf8').matchAll(/```python\n(.*?)```/gs)];
  t.equal(examples.length, 4);
  for (const [, code = ''] of examples) {
    const printed = [...code.matchAll(/print\(.* {2}# (.*)/g)].map(([, line]) => line);
    const output = await runProgram([installed, '-W', 'error', '-c', code], directory, cluster.environment);
    t.strictSame(output.trimEnd().split('\n'), printed);
  }
});
