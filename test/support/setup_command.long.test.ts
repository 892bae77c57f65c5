import t from 'tap';
import { assertRejects } from './assertions.js';
import { runSetupCommand } from './setup_command.js';
import { testDirectory } from './test_directory.js';

t.test('a command that hangs is reported and started again', async (t) => {
  const reported = t.capture(console, 'error');
  const script = 'if [ -e tried ]; then echo done; else : >tried; exec sleep 600; fi';
  t.equal(await runSetupCommand('sh', ['-c', script], { cwd: testDirectory(t), timeout: 5_000 }), 'done\n');
  t.equal(reported().length, 1);
});

t.test('the error names a command that always hangs', async (t) => {
  t.capture(console, 'error');
  const message = /^sleep 600 did not end within 10 ms in attempt 2/;
  await assertRejects(t, runSetupCommand('sleep', ['600'], { timeout: 10 }), { message });
});

t.test('a command that fails is not repeated', async (t) => {
  const message = /ended with 3 in attempt 1\ncause/;
  await assertRejects(t, runSetupCommand('sh', ['-c', 'echo cause >&2; exit 3'], {}), { message });
});
