import t from 'tap';
import { noTerminal, onTerminal } from './support/run_skerry.js';

t.test('a progress bar estimates the time left on a terminal', { skip: noTerminal }, async (t) => {
  const program = `const { ProgressBar } = await import('./dist/src/tools/cli/output.js');
    let nowMs = 1000;
    performance.now = () => nowMs;
    const bar = new ProgressBar('bytes', 1000, 'byte');
    for (const bytes of [1, 249, 740]) {
      nowMs += 20000;
      bar.add(bytes);
    }
    bar.finish();`;
  const output = await onTerminal(`"${process.execPath}" --input-type=module -e "$PROGRAM"`, '', { PROGRAM: program });
  t.match(output, /\] 0%, 1 byte,.*\r.*\] 25%, 2 min 0 s left, 250 bytes.*\r.*\] 99%, 1 s left, 990 bytes/);
});
