import type { Test } from 'tap';
import { packageRoot } from '../../../src/base/package_root.js';
import { newPath, type Program, skerry, startProgram } from '../../embedded/support.js';
import { buildRelease, previousRelease, type Release } from './releases.js';

/** Prints all data, and counts the programs that have done so. */
const printData = `
  const kv = await open(directory);
  const other = await open(directory, { keyspace: 'other' });
  const entries = await Promise.all([kv.get(['closed']), kv.get(['killed']), other.get(['key'])]);
  const messages = [];
  for await (const { value } of kv.queue(['jobs']).list()) messages.push(value);
  console.log(JSON.stringify({
    values: entries.map(({ value }) => value),
    expires: entries.map(({ expiresAt }) => expiresAt !== null),
    messages,
    isLocked: (await kv.lock('held', { wait: false })) === null,
    count: Number(await kv.increment('count')),
  }));`;

/**
 * The `open()` of a release fills a directory and is killed. The current code opens the directory. Programs of
 * the previous release also share it with current ones, as they do while an application is being upgraded.
 */
export async function checkEmbeddedDirectory(t: Test, release: Release): Promise<void> {
  const released = await buildRelease(release);
  const directory = newPath(t);
  const startOwner = async (root: string, source: string): Promise<Program> => {
    const program = startProgram(t, directory, `${source}; console.log('ready'); await inputEnded();`, root);
    await program.printed(/^ready$/);
    return program;
  };
  let count = 0;
  const checkData = async (root: string, what: string): Promise<void> => {
    const { exit, lines, stderr } = await startProgram(t, directory, printData, root).outcome();
    const data = { values: [{ n: 1 }, 'two', 3], expires: [false, true, false], messages: ['job'], isLocked: true };
    t.strictSame(
      { exit, lines, stderr },
      { exit: 0, lines: [JSON.stringify({ ...data, count: ++count })], stderr: '' },
      what,
    );
  };

  // After close() the first entry is in the engine's files. The others may be only in the Raft log.
  const writer = await startOwner(
    released,
    `const first = await open(directory);
    await first.set(['closed'], { n: 1 });
    await first.close();
    const kv = await open(directory);
    await kv.set(['killed'], 'two', { expireIn: 86_400_000 });
    await kv.enqueue(['jobs'], 'job');
    await kv.lock('held', { ttl: 3_600_000 });
    await (await open(directory, { keyspace: 'other' })).set(['key'], 3)`,
  );
  const isSupported = release === previousRelease;
  if (isSupported) await checkData(packageRoot, 'a current program attaches to a released owner');
  await writer.kill();
  await checkData(packageRoot, 'the current code opens the directory');

  await startOwner(packageRoot, 'await open(directory)');
  if (isSupported) await checkData(released, 'a released program attaches to a current owner');
  t.match(await skerry('--database', directory, 'kv', 'get', '["killed"]'), /two/);
}
