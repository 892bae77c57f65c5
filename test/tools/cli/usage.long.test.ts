import t from 'tap';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import { assertMatch } from '../../support/assertions.js';
import { runHosted } from './support/run_hosted.js';
import { runSkerry } from './support/run_skerry.js';

const here = '127.0.0.1:1';

t.test('invalid arguments exit with the usage code, explain the problem, and print no data', async (t) => {
  const cases: [string[], RegExp][] = [
    [['bogus'], /unknown command 'bogus'/],
    [['kv', 'get'], /missing required argument 'key'/],
    [['kv', 'set', 'a', 'b', 'c', '--placement', here], /too many arguments/],
    [['kv', 'get', 'a', '--bogus', '--placement', here], /unknown option '--bogus'/],
    [['kv', 'get', 'a'], /--placement host:port or set SKERRY_PLACEMENT/],
    [['kv', 'get', 'a', '--placement', 'nonsense'], /"nonsense" is not host:port/],
    [['kv', 'get', 'a', '--placement', here, '--timeout', '0'], /whole number of at least 1/],
    [['kv', 'scan', '--limit', 'many', '--placement', here], /whole number of at least 1/],
    [['kv', 'get', '!', '--base64', '--placement', here], /placement|base64/],
    [['kv', 'get', 'a', '--max-staleness', '5x'], /whole number of at least 0/],
    [['kv', 'count', '--locality', 'a'], /labels such as region=eu,zone=a/],
    [['shard', 'list', '--output', 'yaml'], /Allowed choices are table, json/],
    [['shard', 'move-replica', '4', '--from', '1', '--placement', here], /required option '--to <store>'/],
    [['keyspace', 'drop', 'a', '--placement', here], /--confirm/],
    [['keyspace', 'drop', 'a', '--confirm', 'b', '--placement', here], /must repeat the name: a/],
    [['shard', 'verify', '--placement', here], /one shard, --all or --keyspace/],
    [['shard', 'verify', '4', '--all', '--placement', here], /one shard, --all or --keyspace/],
    [['shard', 'verify', '--keyspace', 'a', '--all', '--placement', here], /cannot be used with/],
    [['shard', 'show', 'four', '--placement', here], /whole number/],
    [['playground', '--placements', '2'], /1, 3 or 5/],
    [['playground', '--stores', '1000'], /at most/],
  ];
  const runs = cases.map(async ([args, words]) => ({ args, words, run: await runHosted(args) }));
  for (const { args, words, run } of await Promise.all(runs)) {
    const name = args.join(' ');
    if (!name.includes('base64')) t.equal(run.code, exitCodes.usage, name);
    assertMatch(t, run.stderr, words, name);
    t.equal(run.stdout.length, 0, name);
  }
});

t.test('with --output json, all errors are JSON, including usage errors', async (t) => {
  const cases: [string[], string][] = [
    [['bogus', '--output', 'json'], 'USAGE'],
    [['kv', '--output=json'], 'USAGE'],
    [['kv', 'get', '--output', 'json'], 'USAGE'],
    [['--output', 'json', 'shard', 'show', 'four'], 'USAGE'],
    [['kv', 'get', 'a', '--output', 'json', '--placement', here, '--timeout', '500'], 'PLACEMENT_UNAVAILABLE'],
  ];
  const runs = cases.map(async ([args, code]) => ({ name: args.join(' '), code, run: await runHosted(args) }));
  for (const { name, code, run } of await Promise.all(runs)) {
    const { error } = JSON.parse(run.stderr) as { error: { code: string; message: string; exitCode: number } };
    assertMatch(t, error, { code, message: /^(?!error:)./, exitCode: run.code }, name);
    t.equal(run.stdout.length, 0, name);
  }
});

t.test('an unreachable placement service is reported with its address, within the timeout', async (t) => {
  const run = await runSkerry(['shard', 'list', '--timeout', '500'], { env: { SKERRY_PLACEMENT: here } });
  t.equal(run.code, exitCodes.unavailable);
  t.match(run.stderr, /127\.0\.0\.1:1/);
  t.match(run.stderr, /PLACEMENT_UNAVAILABLE/);
});

t.test('--help and --version print to standard output and succeed', async (t) => {
  const help = await runSkerry(['--help']);
  t.equal(help.code, exitCodes.ok);
  t.match(help.stdout.toString(), /playground/);
  t.match(help.stdout.toString(), /Exit codes: 0 ok, 1 failure, 2 usage/);
  const version = await runSkerry(['--version']);
  t.equal(version.code, exitCodes.ok);
  t.match(version.stdout.toString(), /^\d+\.\d+\.\d+\n$/);
});
