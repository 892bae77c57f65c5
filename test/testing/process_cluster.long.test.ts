import { readdirSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import { startCluster } from '../../src/testing/index.js';
import { assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

/** Counts the child processes. One that has exited is still listed until the next event-loop iteration. */
async function servers(): Promise<number> {
  await setImmediate();
  await setImmediate();
  return process.getActiveResourcesInfo().filter((name) => name === 'ProcessWrap').length;
}

t.test('a process cluster survives faults and leaves no processes or files behind', async (t) => {
  const temporary = testDirectory(t, {});
  t.intercept(process, 'env', { value: { ...process.env, TMPDIR: temporary } });
  {
    await using cluster = await startCluster({ processes: true, keyspace: { splitKeys: ['m'] } });
    t.strictSame(
      cluster.stores.map(({ id }) => id),
      [1, 2, 3],
    );
    const [first, second, third] = cluster.stores;
    const kv = await cluster.connect();
    const write = (value: number): Promise<unknown> => Promise.all(['a', 'z'].map((key) => kv.set(key, value)));
    const read = async (): Promise<unknown[]> => (await kv.getMany(['a', 'z'])).map(({ value }) => value);
    await write(1);
    t.equal(await servers(), 4, 'with placement');
    await first?.kill();
    t.equal(await servers(), 3);
    await write(2);
    await first?.start();
    await second?.stall();
    await write(3);
    await second?.start();
    t.strictSame(await read(), [3, 3]);

    await first?.kill();
    await second?.stall();
    await cluster.clear();
    t.equal(await servers(), 4, 'every store runs again');
    t.strictSame(await read(), [null, null]);
    await third?.stall();
  }
  t.equal(await servers(), 0, 'including the paused one');
  t.strictSame(readdirSync(temporary), []);
});

t.test('rejects an invalid number of stores before any process starts', async (t) => {
  for (const stores of [0, 0.5, 100])
    await assertRejects(t, startCluster({ processes: true, stores }), { code: 'INVALID_ARGUMENT' });
});
