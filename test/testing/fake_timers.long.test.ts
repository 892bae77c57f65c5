import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import t from 'tap';

const program = fileURLToPath(new URL('fake_timers_program.js', import.meta.url));

for (const kind of ['memory', 'processes']) {
  for (const when of ['before', 'after']) {
    await t.test(`a cluster in ${kind} and its client ignore fake timers installed ${when} the import`, async (t) => {
      const { stdout } = await promisify(execFile)(process.execPath, [program, when, kind], { timeout: 60_000 });
      t.equal(stdout, 'done');
    });
  }
}
