import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { createInterface } from 'node:readline';
import sqlite from 'node-sqlite3-wasm';
import t from 'tap';
import { exitCodes } from '../../src/tools/cli/command_errors.js';
import { connect } from '../../src/client/index.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { type Ended, runSkerry } from '../tools/cli/support/run_skerry.js';
import { assertMatch } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';

/** The history commands and examples/sqlite_copy.js, against real processes. */

const cluster = await startLocalCluster({ stores: 3 });
const kv = await connect({ ...cluster.connection, timeoutMs: 60_000 });
t.teardown(() => kv.close().then(() => cluster.stop()));

const skerry = (...words: string[]): Promise<Ended> => runSkerry(words, { env: cluster.environment });
const records = ({ stdout }: Ended): Record<string, string>[] =>
  stdout
    .toString()
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as Record<string, string>);

await t.test('history is turned on from the command line, and kv changes prints JSON Lines', async (t) => {
  t.match((await skerry('kv', 'changes')).stderr, /skerry keyspace history set default --retain 24h/);
  t.equal((await skerry('keyspace', 'history', 'set', 'default', '--retain', '24')).code, exitCodes.usage);
  await kv.set('note/old', 1);
  const set = await skerry('keyspace', 'history', 'set', 'default', '--retain', '1h30m');
  t.match(set.stdout.toString(), /HISTORY +on\nRETENTION +90m\n/);
  const initial = records(await skerry('kv', 'changes', '--prefix', 'note/', '--snapshot', '--limit', '1'));
  assertMatch(t, initial, [{ type: 'set', key: 'note/old', value: '1', initial: true }, { type: 'cursor' }]);
  await kv.delete('note/old');
  await kv.deleteRange({ prefix: 'note/a' });
  const after = initial[1]?.['cursor'] ?? '';
  const later = records(await skerry('kv', 'changes', '--prefix', 'note/', '--after', after, '--limit', '2'));
  assertMatch(
    t,
    later.filter(({ type }) => type !== 'cursor'),
    [
      { type: 'delete', key: 'note/old' },
      { type: 'deleteRange', start: 'note/a', end: 'note/b' },
    ],
  );
});

await t.test('sqlite_copy applies each change exactly once, although it and a store are killed', async (t) => {
  const file = `${testDirectory(t)}/orders.db`;
  let program: ChildProcess | undefined;
  t.teardown(() => program?.kill('SIGKILL'));
  /** Runs the example until it has applied this many changes, and kills it. */
  const runUntil = async (changes: () => number): Promise<void> => {
    const env = { ...process.env, ...cluster.environment, SQLITE_FILE: file };
    const child = spawn(process.execPath, ['examples/sqlite_copy.js'], { env, stdio: ['ignore', 'pipe', 'inherit'] });
    program = child;
    const exited = once(child, 'exit');
    for await (const line of createInterface({ input: child.stdout })) if (Number.parseInt(line) >= changes()) break;
    child.kill('SIGKILL');
    t.strictSame(await exited, [null, 'SIGKILL']);
  };
  let written = 50;
  await Promise.all(Array.from({ length: written }, (_, i) => kv.set(`order/${i}`, { amount: i })));
  await runUntil(() => written);
  const stop = new AbortController();
  const writer = (async (): Promise<void> => {
    for (let n = 0; !stop.signal.aborted; n++) {
      if (n % 40 === 39) await kv.deleteRange({ prefix: 'order/2' });
      else
        await kv
          .atomic()
          .set(`order/${n % 70}`, { amount: n })
          .delete(`order/${(n + 35) % 70}`)
          .commit();
      written += n % 40 === 39 ? 1 : 2;
    }
  })();
  for (let kills = 0; kills < 4; kills++) {
    const wanted = written + 20;
    if (kills === 2) cluster.stores[0]?.killNow();
    await runUntil(() => wanted);
  }
  stop.abort();
  await writer;
  await kv.set('order/last', {});
  await runUntil(() => written + 1);
  rmSync(`${file}.lock`, { recursive: true, force: true });
  const db = new sqlite.Database(file);
  db.exec('PRAGMA locking_mode = EXCLUSIVE');
  const stored = [];
  for await (const { key, value } of kv.list({ prefix: 'order/' })) stored.push({ key, value: JSON.stringify(value) });
  t.strictSame(db.all('SELECT key, value FROM orders ORDER BY sort_key'), stored);
  t.strictSame(db.get('SELECT changes FROM progress'), { changes: written + 1 });
  db.close();
});

await t.test('history is turned off from the command line', async (t) => {
  await skerry('keyspace', 'history', 'off', 'default');
  const shown = await skerry('keyspace', 'history', 'show', 'default', '--output', 'json');
  assertMatch(t, JSON.parse(shown.stdout.toString()), {
    state: 'off',
    retainMs: 0,
    availableSince: null,
    loggingShards: 0,
  });
});
