import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Command } from 'commander';
import t from 'tap';
import { z } from 'zod';
import { placementConfigSchema } from '../../../placement/placement_config.js';
import { ConfigError, configKeys, isServiceLink } from '../../../src/base/config/config_schema.js';
import { addConfigFlags, loadConfig } from '../../../src/base/config/load_config.js';
import { storeConfigSchema } from '../../../store/store_config.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const schema = z.object({
  dataDir: z.string().min(1).describe('Where the data lives'),
  placement: z.array(z.string()).min(1),
  labels: z.record(z.string(), z.string()).default({}),
  verbose: z.boolean().default(false),
  raft: z
    .object({ tickMs: z.number().int().positive().default(100), electionTicks: z.number().default(10) })
    .prefault({}),
});

function load(argv: readonly string[], environment: Record<string, string> = {}) {
  const command = new Command().exitOverride().configureOutput({ writeErr: () => undefined });
  addConfigFlags(command, schema);
  command.parse([...argv], { from: 'user' });
  return loadConfig({ schema, environmentPrefix: 'SKERRY_STORE_', environment, flags: command.opts() });
}

function problemsOf(fn: () => unknown): readonly string[] {
  try {
    fn();
  } catch (error) {
    if (error instanceof ConfigError) return error.problems;
    throw error;
  }
  throw new Error('no ConfigError was thrown');
}

t.test('a key has one spelling each for file, environment and flag', async (t) => {
  const key = configKeys(schema).find((k) => k.path.join() === 'raft,tickMs');
  assertMatch(t, key, { name: 'raft.tick_ms', environment: 'RAFT_TICK_MS', flag: 'raft-tick-ms', kind: 'number' });
});

t.test('the order of precedence is flag, environment, file, default', async (t) => {
  const file = join(
    testDirectory(t, {
      'store.yaml': 'data_dir: /file\nplacement: [p1, p2]\nraft: { tick_ms: 1, election_ticks: 3 }\n',
    }),
    'store.yaml',
  );
  const config = load(['--config', file, '--data-dir', '/flag'], {
    SKERRY_STORE_DATA_DIR: '/environment',
    SKERRY_STORE_RAFT_TICK_MS: '50',
    UNRELATED: 'x',
  });
  t.strictSame(config, {
    dataDir: '/flag',
    placement: ['p1', 'p2'],
    labels: {},
    verbose: false,
    raft: { tickMs: 50, electionTicks: 3 },
  });
});

t.test('the environment may name the file', async (t) => {
  const file = join(testDirectory(t, { 'a.yaml': 'data_dir: /a\nplacement: [p]\n' }), 'a.yaml');
  t.equal(load([], { SKERRY_STORE_CONFIG: file }).dataDir, '/a');
});

t.test('lists, maps and booleans can be written as flags', async (t) => {
  const config = load(['--data-dir', 'd', '--placement', 'a:1, b:2', '--labels', 'host=h1,zone=z', '--verbose']);
  t.strictSame(config.placement, ['a:1', 'b:2']);
  t.strictSame(config.labels, { host: 'h1', zone: 'z' });
  t.equal(config.verbose, true);
});

t.test('an unknown key in the file is rejected with a suggestion', async (t) => {
  const file = join(
    testDirectory(t, { 'a.yaml': 'data_dirr: x\nVERBOSE: true\nraft: { tick_m: 1 }\nnonsense_altogether: 1\n' }),
    'a.yaml',
  );
  t.strictSame(
    problemsOf(() => load(['--config', file])),
    [
      `${file}: unknown key data_dirr; did you mean data_dir?`,
      `${file}: unknown key VERBOSE; did you mean verbose?`,
      `${file}: unknown key raft.tick_m; did you mean raft.tick_ms?`,
      `${file}: unknown key nonsense_altogether`,
    ],
  );
});

t.test('an unknown variable with the prefix is rejected with a suggestion', async (t) => {
  t.strictSame(
    problemsOf(() => load([], { SKERRY_STORE_DATADIR: 'x' })),
    ['environment: unknown key SKERRY_STORE_DATADIR; did you mean SKERRY_STORE_DATA_DIR?'],
  );
});

t.test('the variables that Kubernetes sets for Skerry Services are ignored', async (t) => {
  const linksOf = (name: string): Record<string, string> => ({
    [`${name}_SERVICE_HOST`]: '10.0.0.1',
    [`${name}_SERVICE_PORT`]: '4100',
    [`${name}_SERVICE_PORT_GRPC`]: '4100',
    [`${name}_PORT`]: 'tcp://10.0.0.1:4100',
    [`${name}_PORT_4100_TCP`]: 'tcp://10.0.0.1:4100',
    [`${name}_PORT_4100_TCP_PROTO`]: 'tcp',
    [`${name}_PORT_4100_TCP_PORT`]: '4100',
    [`${name}_PORT_4100_TCP_ADDR`]: '10.0.0.1',
  });
  const links = { ...linksOf('SKERRY_STORE'), ...linksOf('SKERRY_STORE_METRICS'), ...linksOf('SKERRY_STORE_0') };
  t.equal(load(['--placement', 'p'], { ...links, SKERRY_STORE_DATA_DIR: '/d' }).dataDir, '/d');
  const given = problemsOf(() => load([], { SKERRY_STORE_PORT: '4100' }));
  t.match(given[0], /^environment: unknown key SKERRY_STORE_PORT/, 'a port that a user sets is an error');
  for (const schema of [storeConfigSchema, placementConfigSchema]) {
    const taken = configKeys(schema).filter((key) => isServiceLink(`X_${key.environment}`, 'tcp://10.0.0.1:1'));
    t.strictSame(taken, [], 'no key is spelled as such a variable');
  }
});

t.test('an unknown flag is rejected', async (t) => {
  assertThrows(t, () => load(['--data-dirr', 'x']), { code: 'commander.unknownOption' });
});

t.test('a bad value is rejected with its key and its source', async (t) => {
  const problems = problemsOf(() => load(['--data-dir', 'd', '--placement', 'p', '--raft-tick-ms', 'soon']));
  t.equal(problems.length, 1);
  t.match(problems[0], /^raft\.tick_ms: .*\(from --raft-tick-ms\)$/);
});

t.test('a store needs more than two heartbeats in an election timeout', async (t) => {
  const problems = problemsOf(() =>
    loadConfig({
      schema: storeConfigSchema,
      environmentPrefix: 'SKERRY_STORE_',
      environment: {},
      flags: { dataDir: 'd', placement: 'p:1', raftHeartbeatTicks: '5' },
    }),
  );
  t.match(problems.join(), /election_ticks must exceed twice heartbeat_ticks/);
});

t.test('the error for a missing key lists the ways to set it', async (t) => {
  t.strictSame(
    problemsOf(() => load(['--placement', 'p'])),
    ['data_dir: is required; pass --data-dir or set it in the file'],
  );
});

t.test('errors and warnings about YAML never quote a value, which may be a passphrase', async (t) => {
  const file = join(testDirectory(t), 'store.yaml');
  const warnings = t.capture(process, 'emitWarning');
  for (const value of ['*hunter2', '|hunter2', '>hunter2', '!hunter2', '!x!hunter2 a', '"\\xhunter2"', '{[hunter2]}']) {
    writeFileSync(file, `data_dir: ${value}\n`);
    const problems = problemsOf(() => load(['--config', file, '--placement', 'p']));
    t.ok(problems.length > 0, value);
    t.notMatch(JSON.stringify([problems, warnings().map(({ args }) => args.map(String))]), /hu/, value);
  }
});

t.test('a section that is not a mapping, invalid YAML and a missing file are rejected', async (t) => {
  const dir = testDirectory(t, { 'a.yaml': 'raft: 7\n', 'b.yaml': 'a: [\n' });
  t.match(problemsOf(() => load(['--config', join(dir, 'a.yaml')]))[0], /raft must be a mapping/);
  t.match(problemsOf(() => load(['--config', join(dir, 'b.yaml')]))[0], /cannot read the configuration file/);
  t.match(problemsOf(() => load(['--config', join(dir, 'c.yaml')]))[0], /ENOENT/);
  writeFileSync(join(dir, 'empty.yaml'), '');
  t.equal(load(['--config', join(dir, 'empty.yaml'), '--data-dir', 'd', '--placement', 'p']).dataDir, 'd');
});

t.test('a file means the same in every encoding and with any line ends', async (t) => {
  const file = join(testDirectory(t), 'store.yaml');
  const text = '# Zürich\ndata_dir: /Müller\nplacement:\n  - p\n';
  const utf16 = (): Buffer => Buffer.from(`\ufeff${text}`, 'utf16le');
  const latin1Comment = Buffer.concat([Buffer.from('# Zürich\n', 'latin1'), Buffer.from(text)]);
  const lineEnds = ['\r', '\r\n'].map((end) => text.replaceAll('\n', end));
  for (const content of [...lineEnds, `\ufeff${text}`, utf16(), utf16().swap16(), latin1Comment]) {
    writeFileSync(file, content);
    assertMatch(t, load(['--config', file]), { dataDir: '/Müller', placement: ['p'] });
  }
});

t.test('the error for a mistake in a file names its cause', async (t) => {
  const file = join(testDirectory(t), 'store.yaml');
  const cases: [string | Buffer, RegExp][] = [
    ['raft: { tick_ms: "100" }', /^raft.tick_ms: must be a number, but is quoted text: remove the quotes/],
    ['raft:\n  tick_ms: 1,000', /^raft.tick_ms: must be a number without separators/],
    ['raft:\n  tick_ms: 100MB', /^raft.tick_ms: must be a number of milliseconds, or a time such as/],
    ['raft:\n  tick_ms:', /^raft.tick_ms: has no value/],
    ['verbose: "true"', /^verbose: must be true or false, but is quoted text/],
    ['labels: { rack: 7 }', /^labels.rack: must be text, but YAML reads it as a number: put it in quotes/],
    ['raft:\n\ttick_ms: 1', /at line 2, column 1; indent with spaces/],
    ['verbose: true\nverbose: false', /duplicate key at line 2, column 1; remove one/],
    ['raft:\n\u00a0\u00a0tick_ms: 1', /line 2 has a no-break space/],
    ['labels: { zone: “a” }', /line 1 has typographic quotes/],
    [Buffer.from('\nlabels: { zone: Zürich }', 'latin1'), /line 2 is not valid UTF-8/],
  ];
  for (const [content, expected] of cases) {
    writeFileSync(file, content);
    assertMatch(
      t,
      problemsOf(() => load(['--config', file, '--data-dir', 'd', '--placement', 'p'])),
      [expected],
    );
  }
});
