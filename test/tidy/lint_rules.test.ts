import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Linter } from 'eslint';
import t from 'tap';
import tseslint from 'typescript-eslint';

/**
 * Tests each architectural restriction in eslint.config.js with code that violates it. Only these rules run,
 * without type information.
 */
const wallRules = ['no-restricted-imports', 'no-restricted-syntax', 'no-restricted-globals'];

const { default: config } = (await import(pathToFileURL(resolve('eslint.config.js')).href)) as {
  default: readonly Linter.Config[];
};
const rules = config
  .filter(({ files }) => files !== undefined)
  .map(({ files, ignores, rules = {} }): Linter.Config => ({
    ...(files === undefined ? {} : { files }),
    ...(ignores === undefined ? {} : { ignores }),
    rules: Object.fromEntries(Object.entries(rules).filter(([name]) => wallRules.includes(name))),
  }));
const linter = new Linter({ configType: 'flat' });

/** Returns the rules that a file with this code violates. */
function broken(filename: string, code: string): (string | null)[] {
  return linter.verify(code, rules, { filename }).map(({ ruleId, message }) => ruleId ?? message);
}

const forbiddenImports: Readonly<Record<string, readonly string[]>> = {
  'src/base': ['node:fs', 'pino', '../raft/core.js', '../wire/reader.js', '../../store/store.js'],
  'src/consensus/raft': ['node:fs', '../gen/skerry/v1/kv.js', '../wire/reader.js', '../raftlog/raft_log.js'],
  'src/net/wire': ['node:net', '../multiraft/host.js', '../transport/transport.js'],
  'src/access': ['@grpc/grpc-js', '../wire/reader.js', '../../store/store.js'],
  'src/net/tls': ['../rpc/channel.js', '../transport/transport.js'],
  'src/net/rpc': ['@grpc/grpc-js', '../transport/transport.js', '../client/errors.js'],
  'src/consensus/log': ['@grpc/grpc-js', '../engine/engine.js', '../multiraft/host.js'],
  'src/storage': ['@grpc/grpc-js', '../raftlog/raft_log.js', '../../store/store.js'],
  'src/net/transport': [
    '@nxtedition/rocksdb',
    '../multiraft/host.js',
    '../config/run_server.js',
    '../../placement/limits.js',
  ],
  'src/consensus/host': ['@nxtedition/rocksdb', '@grpc/grpc-js', '../../store/store.js'],
  'src/client': ['@grpc/grpc-js', '../raft/core.js', '../../store/store.js'],
  'src/tools/local_cluster': ['../cli/output.js', '../testing/index.js', '../../store/store.js'],
  'src/testing': ['rocksdb', '../cli/playground/command.js'],
  'src/tools/dashboard': ['preact', 'node:fs', '../base/assert.js', '../gen/skerry/v1/admin.js'],
  'src/tools/cli': ['rocksdb', '../testing/index.js', '../engine/engine.js', '../../placement/state/commands.js'],
  store: ['@nxtedition/rocksdb', '../src/testing/index.js', '../src/client/index.js', '../placement/state/commands.js'],
  placement: ['@nxtedition/rocksdb', '../src/client/index.js', '../store/store.js'],
  'placement/state': ['node:fs', '@grpc/grpc-js', '../../store/store.js', '../services/unary.js'],
  'placement/planning': ['node:fs', 'prom-client', '../../src/client/index.js', '../leader/leader_work.js'],
};

t.test('a directory and its subdirectories cannot import from higher layers', async (t) => {
  for (const [folder, names] of Object.entries(forbiddenImports)) {
    for (const name of names) {
      for (const file of [`${folder}/file.ts`, `${folder}/inner/deeper/file.ts`]) {
        t.strictSame(broken(file, `import { x } from '${name}'; x();`), ['no-restricted-imports'], `${file}: ${name}`);
      }
    }
    t.strictSame(broken(`${folder}/file.ts`, "import { x } from './other.js'; x();"), [], `${folder}: its own`);
  }
});

const impure = {
  'export async function f() {}': 'no-restricted-syntax',
  'export const f = Date.now();': 'no-restricted-syntax',
  'export const f = new Date();': 'no-restricted-syntax',
  'export const f = Math.random();': 'no-restricted-syntax',
  'setTimeout(f, 1);': 'no-restricted-globals',
  'process.exit();': 'no-restricted-globals',
};

t.test('pure folders have no clock, randomness, timer or promise', async (t) => {
  const pure = ['src/base', 'src/consensus/raft/log', 'src/net/wire', 'placement/state', 'placement/planning'];
  const directories = ['checkers', 'schedulers', 'rules'].map((directory) => `placement/planning/${directory}`);
  for (const folder of [...pure, ...directories]) {
    for (const [code, rule] of Object.entries(impure)) {
      t.strictSame(broken(`${folder}/file.ts`, code), [rule], `${folder}: ${code}`);
    }
  }
  for (const code of Object.keys(impure)) t.strictSame(broken('store/store_server.ts', code), [], `server: ${code}`);
});

t.test('code that runs in the process of a user cannot use what fake timers replace', async (t) => {
  const faked = [
    ...['setTimeout', 'clearInterval', 'setImmediate', 'queueMicrotask', 'performance.now', 'Date.now', 'new Date'],
    ...['process.nextTick', 'process.hrtime.bigint', 'globalThis.setTimeout'],
  ].map((name) => `${name}();`);
  faked.push("import { setTimeout } from 'node:timers/promises';", "import { nodeRuntime } from './node_runtime.js';");
  for (const folder of [
    'src/client',
    'src/net/rpc',
    'src/client/adapters',
    'src/testing',
    'src/tools/local_cluster',
    'store/kv',
  ]) {
    for (const code of faked) t.ok(broken(`${folder}/file.ts`, code).length > 0, `${folder}: ${code}`);
    t.strictSame(broken(`${folder}/file.ts`, 'new Date(0);'), []);
  }
});

t.test('tests cannot use the assertions that accept a wrong value', async (t) => {
  const loose = [
    'same(a, b)',
    'has(a, {})',
    'hasStrict(a, {})',
    'match(a, { rows: [] })',
    "match(a, 'b')",
    'rejects(a)',
  ];
  for (const call of [...loose, "throws(a, 'title')", "rejects(a, { code: 'B' })"]) {
    t.strictSame(broken('test/a.test.ts', `t.${call};`), ['no-restricted-syntax'], call);
  }
  for (const call of ['strictSame(a, b)', 'match(a, /b/)', 'rejects(a, new RegExp(b))']) {
    t.strictSame(broken('test/a.test.ts', `t.${call};`), [], call);
  }
});

t.test('class members are #private, and only a constructor has the private modifier', async (t) => {
  const rule = config.filter(({ rules = {} }) => 'skerry/hash-private' in rules);
  const typeScript = { files: ['**/*.ts'], languageOptions: { parser: tseslint.parser } };
  const violations = (member: string): (string | null)[] =>
    linter.verify(`class A { ${member} }`, [typeScript, ...rule], { filename: 'store/a.ts' }).map((m) => m.ruleId);
  for (const member of ['private a = 1;', 'private a() {}']) t.strictSame(violations(member), ['skerry/hash-private']);
  for (const member of ['#a = 1;', 'private constructor() {}']) t.strictSame(violations(member), []);
});
