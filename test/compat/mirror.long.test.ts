import t from 'tap';
import { clusterFor, eventually, reasonOf } from '../cluster/support.js';
import { assertMatch } from '../support/assertions.js';
import { ended, runSkerry, startSkerry } from '../tools/cli/support/run_skerry.js';
import { buildRelease, importEntry, requiresRelease } from './support/releases.js';

t.test(
  'a cluster of 317fdd80 can be a source, and its client cannot write to the standby',
  requiresRelease('317fdd80'),
  async (t) => {
    const root = await buildRelease('317fdd80');
    const released = await importEntry(root);
    const [source, standby] = [
      await clusterFor(t, { stores: 1, root: () => root }),
      await clusterFor(t, { stores: 1 }),
    ];
    for (const cluster of [source, standby]) await cluster.createKeyspace('default', { splitKeys: ['m'] });
    const [old, copy] = [await released.connect(source.connection), await released.connect(standby.connection)];
    t.teardown(() => Promise.all([old.close(), copy.close()]));
    await old.raw.history.setRetention(3_600_000);
    await copy.raw.history.setRetention(3_600_000);
    const reversed = await runSkerry(['mirror', 'run', '--source', standby.placement, '--placement', source.placement]);
    assertMatch(t, reversed, { code: 6, stderr: /upgrade all servers/ }, 'it cannot be a standby');

    const pair = ['--source', source.placement, '--placement', standby.placement];
    const mirror = startSkerry(['mirror', 'run', ...pair]);
    t.teardown(() => void mirror.kill('SIGKILL'));
    const exit = ended(mirror);
    const arrives = (key: string): Promise<Buffer> =>
      eventually(`${key} arrives`, () =>
        copy.raw.get(key).catch((error: unknown) => {
          if (reasonOf(error) === 'STANDBY_INCOMPLETE') return null;
          throw error;
        }),
      );
    await old.raw.set('first', '1');
    await arrives('first');
    for (const write of [copy.set('a', 1), copy.atomic().set('b', 1).set('z', 1).commit()].map((one) =>
      one.then(() => null, reasonOf),
    ))
      t.equal(await write, 'KEYSPACE_READ_ONLY');
    assertMatch(t, await runSkerry(['mirror', 'promote', ...pair]), {
      code: 6,
      stderr: /at the source: .*upgrade all servers/,
    });
    await old.raw.set('second', '2');
    await arrives('second');
    assertMatch(t, await runSkerry(['mirror', 'promote', '--force', ...pair]), { code: 0 });
    assertMatch(t, await exit, { code: 0 });
    await copy.set('a', 1);
  },
);
