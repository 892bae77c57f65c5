import t from 'tap';
import { newPath, startHolder, startProgram } from './support.js';

t.test('a second process attaches, takes over after a kill, and exits by itself', async (t) => {
  const directory = newPath(t);
  const owner = await startHolder(t, directory);
  const other = startProgram(
    t,
    directory,
    `const kv = await open(directory, { timeoutMs: 60_000 });
    console.log(await kv.increment('count'));
    await inputEnded();
    console.log(await kv.increment('count'));`,
  );
  await other.printed(/^1n$/);
  await owner.kill();
  other.endInput();
  t.strictSame(await other.outcome(), { exit: 0, lines: ['1n', '2n'], stderr: '' });
});
