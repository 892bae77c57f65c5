import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { startCluster } from '../../src/testing/index.js';
import { serveRedis } from '../frontends/redis/support.js';

/**
 * Runs Valkey's own test suite against a cluster in this process:
 *
 *     node dist/test/compat/valkey.js FOLDER [UNIT...] [-- OPTION...]
 *
 * FOLDER has the sources of Valkey; nothing is fetched. It needs tclsh. The options go to the suite, such as
 * `--only NAME`. With `--verbose`, its whole output is shown. The results are in
 * docs/internals/redis_suites.md.
 */
const defaultUnits = [
  ...['string', 'incr', 'hash', 'set', 'list', 'list-2', 'list-3', 'zset'].map((type) => `type/${type}`),
  ...['expire', 'keyspace', 'scan', 'sort', 'multi', 'scripting', 'pubsub', 'protocol'],
];

/** Tests that need replicas, the internals of a Redis process, `maxmemory`, or a server of their own. */
const tags = '-needs:repl -needs:debug -needs:config-maxmemory -external:skip';

/**
 * Tests that wait for a script to make the server reply BUSY, which a store never does. They would leave
 * their connection in a transaction, or stall the unit.
 */
const busyServerTests = '/script timeout$|^Timedout|timedout script';

/**
 * The store has its own settings. So that the suite continues, CONFIG SET is replaced by another command with
 * the same reply, except for keyspace notifications. Scripts are tested only with EVAL.
 */
function adapt(folder: string): void {
  const change = (file: string, from: string, to: string): void => {
    const path = join(folder, file);
    const text = readFileSync(path, 'utf8');
    if (!text.includes(from)) throw new Error(`${file} is not as expected: it lacks ${from}`);
    writeFileSync(path, text.replace(from, to));
  };
  const dispatch = 'proc ::valkey::__dispatch__raw__ {id method argv} {';
  const isSetting =
    '[string equal -nocase $method config] && [string equal -nocase [lindex $argv 0] set] && ' +
    '[lindex $argv 1] ne {notify-keyspace-events}';
  change('tests/support/valkey.tcl', dispatch, `${dispatch}\n    if {${isSetting}} { set method select; set argv 0 }`);
  change('tests/unit/scripting.tcl', 'foreach is_eval {0 1}', 'foreach is_eval {1}');
  // The test before this one fails while it reads raw replies, which would fail all later tests too.
  const next = 'test {Script check unpack with massive arguments}';
  change('tests/unit/scripting.tcl', next, `r readraw 0\n    ${next}`);
}

async function runUnit(folder: string, port: number, unit: string, options: readonly string[]): Promise<void> {
  const address = ['--host', '127.0.0.1', '--port', String(port), '--baseport', String(port + 1)];
  const flags = [
    '--singledb',
    '--ignore-encoding',
    '--ignore-digest',
    '--durable',
    '--tags',
    tags,
    '--skiptest',
    busyServerTests,
  ];
  const all = ['tests/test_helper.tcl', ...address, ...flags, ...options, '--single', `unit/${unit}`];
  const suite = spawn('tclsh', all, { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(suite, 'exit');
  let [passed, skipped] = [0, 0];
  let isComplete = false;
  const failed: string[] = [];
  for await (const line of createInterface({ input: suite.stdout })) {
    if (options.includes('--verbose')) console.log(line);
    isComplete ||= line.trim() === 'The End';
    // Remove the colour codes.
    const [, outcome, name = ''] = /^\[(\w+)\]: (.*)/.exec(line.replaceAll(/\x1b\[[\d;]*m/g, '')) ?? [];
    if (outcome === 'ok') passed++;
    else if (outcome === 'err' || outcome === 'exception') failed.push(name.replace(/ in tests\/unit.*/, ''));
    else if (outcome === 'TIMEOUT') failed.push('(the unit timed out, and its other tests did not run)');
    else if (outcome === 'skip' || outcome === 'ignore') skipped++;
  }
  await ended;
  if (passed + failed.length === 0 || !isComplete) {
    const cause = isComplete ? 'no test ran' : `tclsh ended early with ${suite.signalCode ?? suite.exitCode}`;
    failed.push(`(${cause}: run the unit again with -- --verbose)`);
    // Failed tests alone do not fail the run, because some differences are known.
    process.exitCode = 1;
  }
  console.log(`${unit}: ${passed} passed, ${failed.length} failed, ${skipped} skipped`);
  for (const name of failed) console.log(`  ${name}`);
}

const [source, ...words] = process.argv.slice(2);
const separator = words.includes('--') ? words.indexOf('--') : words.length;
const [units, options] = [words.slice(0, separator), words.slice(separator + 1)];
if (source === undefined) {
  console.error('usage: node dist/test/compat/valkey.js FOLDER [UNIT...] [-- OPTION...]');
  process.exit(2);
}
const folder = mkdtempSync(join(tmpdir(), 'skerry-valkey-'));
const cluster = await startCluster();
const server = await serveRedis(cluster, 1);
try {
  cpSync(join(source, 'tests'), join(folder, 'tests'), { recursive: true });
  adapt(folder);
  for (const unit of units.length > 0 ? units : defaultUnits) await runUnit(folder, server.port, unit, options);
} finally {
  await server.close();
  await cluster.stop();
  rmSync(folder, { recursive: true });
}
