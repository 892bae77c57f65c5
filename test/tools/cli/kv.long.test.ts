import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { MockServers, failure } from '../../client/support/mock_servers.js';
import { assertMatch } from '../../support/assertions.js';
import { runHosted } from './support/run_hosted.js';
import { type Ended, noTerminal, onTerminal, runSkerry, skerryInShell } from './support/run_skerry.js';

t.test('skerry kv', async (t) => {
  const cluster = await MockServers.start();
  t.teardown(() => cluster.stop());
  const env = { SKERRY_PLACEMENT: cluster.placement };
  const kv = (args: string[], input: string | Buffer = ''): Promise<Ended> =>
    runHosted(['kv', ...args], { env, input });
  /** Runs the command in its own process, with real pipes and a real exit code. */
  const kvProcess = (args: string[], input: string | Buffer = ''): Promise<Ended> =>
    runSkerry(['kv', ...args], { env, input });

  await t.test('get prints exactly the bytes that set stored', async (t) => {
    const set = await kv(['set', 'greeting', 'hällo']);
    t.equal(set.code, exitCodes.ok, set.stderr);
    t.equal(set.stdout.length, 0);
    const get = await kv(['get', 'greeting']);
    t.equal(get.stdout.toString(), 'hällo', 'and no newline that was not there');
    const bytes = Buffer.from([0, 1, 254, 255, 10]);
    await kvProcess(['set', 'binary'], bytes);
    t.strictSame((await kvProcess(['get', 'binary'])).stdout, bytes, 'a value may come from standard input');
    t.equal((await kv(['get', 'binary', '--base64'])).stderr !== '', true, 'with --base64 the key is base64, too');
    const key = Buffer.from('binary').toString('base64');
    t.equal((await kv(['get', key, '--base64'])).stdout.toString(), `${bytes.toString('base64')}\n`);
  });

  await t.test('a missing key has its own exit code', async (t) => {
    const get = await kvProcess(['get', 'nothing']);
    t.equal(get.code, exitCodes.notFound);
    t.match(get.stderr, /no value at key nothing/);
    t.equal(get.stdout.length, 0);
    const exists = await kv(['exists', 'nothing']);
    t.equal(exists.code, exitCodes.notFound);
    t.equal(exists.stdout.toString(), 'false\n');
    await kv(['set', 'something', '']);
    t.equal((await kv(['exists', 'something'])).code, exitCodes.ok);
    t.equal((await kv(['delete', 'something'])).code, exitCodes.ok);
    t.equal((await kv(['exists', 'something', '--output', 'json'])).stdout.toString().includes('false'), true);
  });

  await t.test('delete takes a key or a prefix, and counts what a prefix would remove', async (t) => {
    for (const key of ['gone/1', 'gone/2', 'stays']) await kv(['set', key, 'x']);
    const counted = await kv(['delete', '--prefix', 'gone/', '--full-scan', '--dry-run']);
    t.equal(counted.stdout.toString(), '2\n', counted.stderr);
    t.equal((await kv(['delete', '--prefix', 'gone/', '--full-scan'])).code, exitCodes.ok);
    t.equal((await kv(['exists', 'gone/1'])).code, exitCodes.notFound);
    t.equal((await kv(['exists', 'stays'])).code, exitCodes.ok);
    const emptyPrefixes = [
      ['--prefix', ''],
      ['stays', '--prefix', ''],
      ['--prefix', 'text("")', '--dry-run'],
      ['--prefix', 'bytes(0x)', '--full-scan'],
    ];
    for (const wrong of [[], ['a', '--prefix', 'b'], ['a', '--dry-run'], ...emptyPrefixes]) {
      t.equal((await kv(['delete', ...wrong])).code, exitCodes.usage, wrong.join(' '));
    }
  });

  await t.test('an unknown keyspace is not found', async (t) => {
    const run = await kv(['get', 'a', '--keyspace', 'nowhere']);
    t.equal(run.code, exitCodes.notFound);
    t.match(run.stderr, /nowhere.*KEYSPACE_NOT_FOUND/);
  });

  await t.test('text and binary records round-trip through import and export', async (t) => {
    const directory = await mkdtemp(join(tmpdir(), 'skerry-kv-test-'));
    t.teardown(() => rm(directory, { recursive: true }));
    const lines = Array.from({ length: 500 }, (_, i) => JSON.stringify({ key: `import/${i}`, value: `value ${i}\n` }));
    lines.push(
      JSON.stringify({ key: 'aW1wb3J0L/8=', value: 'AP8=', encoding: 'base64', keyText: 'raw(0x696d706f72742fff)' }),
    );
    await writeFile(join(directory, 'in'), `${lines.join('\n')}\n\n`);
    const imported = await kv(['import', join(directory, 'in')]);
    t.equal(imported.code, exitCodes.ok, imported.stderr);
    t.match(imported.stderr, /501 records imported/);
    const exported = await kv(['export', join(directory, 'out'), '--prefix', 'import/']);
    t.equal(exported.code, exitCodes.ok, exported.stderr);
    const out = (await readFile(join(directory, 'out'), 'utf8')).trimEnd().split('\n');
    const withoutRevision = (line: string): string => line.replace(/,"revision":"[0-9a-f]{20}"}$/, '}');
    t.strictSame(new Set(out.map(withoutRevision)), new Set(lines));
    cluster.fault = () => 'ignore';
    const failed = await kv(['export', join(directory, 'out'), '--timeout', '200']).finally(
      () => (cluster.fault = () => null),
    );
    t.not(failed.code, exitCodes.ok);
    t.strictSame(
      (await readFile(join(directory, 'out'), 'utf8')).trimEnd().split('\n'),
      out,
      'a failed export changes nothing',
    );
    const piped = await kvProcess(['export', '--prefix', 'import/1', '--base64']);
    const first = JSON.parse(piped.stdout.toString().split('\n')[0] ?? '') as { key: string };
    t.match(Buffer.from(first.key, 'base64').toString(), /^import\/1/);
  });

  await t.test('an import error names the line number', async (t) => {
    for (const [line, words] of [
      ['{"key": "a"', /line 2 is not JSON/],
      ['{"key": "a"}', /line 2: expected/],
      ['{"key": "YQ==", "value": "not base64 !!", "encoding": "base64"}', /line 2: "not base64 !!" is not base64/],
    ] as const) {
      const run = await kv(['import'], `{"key": "k", "value": "v"}\n${line}\n`);
      t.equal(run.code, exitCodes.usage, line);
      assertMatch(t, run.stderr, words);
    }
  });

  await t.test('a file error is reported in one line', async (t) => {
    await kv(['set', 'exported', 'x']);
    const lost = [
      ['export', '/nowhere/x'],
      ['import', '/nowhere/x'],
      ['import', '/'],
    ];
    for (const args of lost) {
      const run = await kv(args);
      t.equal(run.code, exitCodes.failure);
      t.match(run.stderr, /^error: E[A-Z]+: .+\n$/m, args.join(' '));
      t.notMatch(run.stderr, /^ +at /m, 'no stack');
    }
  });

  await t.test('get, scan and export use the same JSON format for values', async (t) => {
    const values = new Map([
      ['json/text', Buffer.from('hello')],
      ['json/escaped', Buffer.from('\\x00')],
      ['json/zero', Buffer.from([0])],
      ['json/bytes', Buffer.from([255, 10])],
    ]);
    for (const [key, value] of values) await kv(['set', key], value);
    const lines = async (args: string[]): Promise<Set<string>> =>
      new Set((await kv(args)).stdout.toString().trimEnd().split('\n'));
    const scanned = await lines(['scan', '--prefix', 'json/', '--full-scan', '--output', 'json']);
    t.strictSame(scanned, await lines(['export', '--prefix', 'json/']));
    for (const [key, value] of values) {
      const got = JSON.parse((await kv(['get', key, '--output', 'json'])).stdout.toString()) as Record<string, string>;
      t.ok(scanned.has(JSON.stringify(got)), key);
      t.strictSame(Buffer.from(got['value'] ?? '', got['encoding'] === 'base64' ? 'base64' : 'utf8'), value, key);
    }
  });

  await t.test(
    'on a terminal, a value ends with a newline and a missing value is prompted for',
    { skip: noTerminal },
    async (t) => {
      await kv(['set', 'shown', 'hello']);
      const shown = await onTerminal(`${skerryInShell()} kv get shown`, '', env);
      t.equal(shown, 'hello\r\n');
      await kv(['set', 'coloured', '\u001b[31mred\nline']);
      t.equal(await onTerminal(`${skerryInShell()} kv get coloured`, '', env), '\\u001b[31mred\r\nline\r\n');
      const typed = await onTerminal(`${skerryInShell()} kv set typed`, 'by hand\n\u0004', env);
      t.match(typed, /reading the value from standard input; press Ctrl-D/);
      t.equal((await kv(['get', 'typed'])).stdout.toString(), 'by hand\n');
    },
  );

  await t.test('scan prints rows as text and as JSON', async (t) => {
    await kv(['set', 'scan/a', 'one']);
    await kv(['set', 'scan/b', 'tab\there']);
    const table = (await kv(['scan', '--prefix', 'scan/', '--full-scan'])).stdout
      .toString()
      .trimEnd()
      .split('\n')
      .sort();
    t.strictSame(table, ['scan/a\tone', 'scan/b\ttext("tab\\there")']);
    const json = (
      await kv(['scan', '--prefix', 'scan/', '--full-scan', '--output', 'json', '--limit', '1'])
    ).stdout.toString();
    assertMatch(t, JSON.parse(json), { key: /^scan/ });
    t.equal((await kv(['scan', '--start', 'a'])).code, exitCodes.usage, 'a hash keyspace has no order to start in');
  });

  await t.test('a write with an unknown outcome has its own exit code', async (t) => {
    cluster.fault = () => 'ignore';
    // The timeout must let the process connect on a busy machine, because only a sent write can be
    // undetermined.
    const run = await kv(['set', 'a', 'b', '--codec', 'bytes', '--timeout', '6000']);
    t.equal(run.code, exitCodes.undetermined);
    t.match(run.stderr, /may or may not take effect.*UNDETERMINED/);
    const read = await kv(['get', 'a', '--timeout', '1500']);
    t.equal(read.code, exitCodes.unavailable);
    cluster.fault = () =>
      failure('no', { $case: 'clusterMismatch', value: { requestedClusterId: 1, actualClusterId: 2 } });
    t.equal((await kv(['get', 'a'])).code, exitCodes.failure);
    cluster.fault = () => null;
  });
});
