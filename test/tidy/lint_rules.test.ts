import { dirname, relative, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { Linter } from 'eslint';
import t from 'tap';
import tseslint from 'typescript-eslint';

/**
 * Tests each architectural restriction in eslint.config.js with code that violates it. Only these rules run,
 * without type information.
 */
const wallRules = [
  'skerry/exact-powers',
  'skerry/layers',
  'no-restricted-imports',
  'no-restricted-syntax',
  'no-restricted-globals',
];

const { default: config } = (await import(pathToFileURL(resolve('eslint.config.js')).href)) as {
  default: readonly Linter.Config[];
};
const rules = config
  .filter(({ files }) => files !== undefined)
  .map(({ files, ignores, plugins = {}, rules = {} }): Linter.Config => ({
    ...(files === undefined ? {} : { files }),
    ...(ignores === undefined ? {} : { ignores }),
    plugins,
    rules: Object.fromEntries(Object.entries(rules).filter(([name]) => wallRules.includes(name))),
  }));
const linter = new Linter({ configType: 'flat' });

/** Returns the rules that a file with this code violates. */
function broken(filename: string, code: string): (string | null)[] {
  return linter.verify(code, rules, { filename }).map(({ ruleId, message }) => ruleId ?? message);
}

const forbiddenPackages: Readonly<Record<string, readonly string[]>> = {
  'src/base': ['node:fs', 'pino'],
  'src/model': ['node:fs'],
  'src/raft': ['node:fs'],
  'src/consensus/log': ['@grpc/grpc-js'],
  'src/consensus/host': ['@nxtedition/rocksdb', '@grpc/grpc-js'],
  'src/storage': ['@grpc/grpc-js'],
  'src/access': ['@grpc/grpc-js'],
  'src/net/wire': ['node:net'],
  'src/net/rpc': ['@grpc/grpc-js'],
  'src/net/transport': ['@nxtedition/rocksdb'],
  'src/client': ['@grpc/grpc-js'],
  'src/testing': ['rocksdb'],
  'src/tools/dashboard': ['preact', 'node:fs'],
  'src/tools/cli': ['rocksdb'],
  store: ['@nxtedition/rocksdb'],
  placement: ['@nxtedition/rocksdb'],
  'placement/state': ['node:fs', '@grpc/grpc-js'],
  'placement/planning': ['node:fs', '@prometheus-io/client'],
};

const aboveKernel = [
  'src/client',
  'src/frontends/redis',
  'src/frontends/deno_kv',
  'src/tools/cli',
  'src/tools/backup',
  'src/tools/dashboard',
  'src/migration',
  'src/testing',
];
const forbiddenFolders: Readonly<Record<string, readonly string[]>> = {
  'src/base': ['src/model', 'src/raft', 'src/net/wire', 'store'],
  'src/raft': ['src/gen', 'src/net/wire', 'src/consensus/log'],
  'src/consensus/log': ['src/storage', 'src/consensus/host'],
  'src/consensus/host': [...aboveKernel, 'store'],
  'src/storage': [...aboveKernel, 'src/consensus/log', 'store'],
  'src/access': ['src/net/wire', 'store'],
  'src/net/wire': ['src/consensus/host', 'src/net/transport'],
  'src/net/tls': ['src/net/rpc', 'src/net/transport'],
  'src/net/rpc': ['src/net/transport', 'src/client'],
  'src/net/transport': [...aboveKernel, 'src/consensus/host', 'src/server', 'placement'],
  'src/client': ['src/raft', 'src/frontends/redis', 'src/migration', 'store'],
  'src/testing': ['src/tools/cli'],
  'src/tools/local_cluster': ['src/tools/cli', 'src/testing', 'store'],
  'src/tools/dashboard': ['src/base', 'src/gen'],
  'src/tools/cli': ['src/testing', 'src/storage', 'placement/state'],
  store: [...aboveKernel, 'placement/state'],
  placement: [...aboveKernel, 'store'],
  'placement/state': ['store', 'placement/services'],
  'placement/planning': ['src/client', 'placement/leader'],
};

const filesIn = (folder: string): string[] => [`${folder}/file.ts`, `${folder}/inner/deeper/file.ts`];
const specifier = (file: string, target: string): string => `./${relative(dirname(file), target)}`;

t.test('a directory and its subdirectories cannot import from higher layers', async (t) => {
  for (const [folder, targets] of Object.entries(forbiddenFolders)) {
    for (const file of filesIn(folder)) {
      const accepted = targets.filter(
        (target) => !broken(file, `import '${specifier(file, `${target}/a.js`)}';`).includes('skerry/layers'),
      );
      t.strictSame(accepted, [], file);
      t.strictSame(broken(file, "import './other.js';"), [], `${file}: its own`);
    }
  }
  for (const [folder, names] of Object.entries(forbiddenPackages)) {
    for (const file of filesIn(folder)) {
      for (const name of names)
        t.strictSame(broken(file, `import '${name}';`), ['no-restricted-imports'], `${file}: ${name}`);
    }
  }
});

t.test('the kernel of a store reaches no code for earlier releases, in any form of import', async (t) => {
  const file = 'store/kv/file.ts';
  for (const form of ["import 'PATH';", "import('PATH');", "export * from 'PATH';", "export { a } from 'PATH';"]) {
    const check = (target: string): unknown => broken(file, form.replace('PATH', specifier(file, target)));
    for (const other of ['migration/format1/index', 'frontends/redis/index']) {
      t.strictSame(check(`src/${other}.js`), ['skerry/layers'], `${form} ${other}`);
    }
  }
});

t.test('only the entry files of programs import src/migration', async (t) => {
  const check = (file: string): unknown => broken(file, `import '${specifier(file, 'src/migration/index.js')}';`);
  for (const file of ['store/run_store.ts', 'placement/run_placement.ts', 'src/embedded/server_pair.ts'])
    t.strictSame(check(file), [], file);
  for (const file of ['store/store_server.ts', 'src/embedded/owner.ts', 'src/tools/salvage/catalog.ts'])
    t.strictSame(check(file), ['skerry/layers'], file);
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
  const pure = ['src/base', 'src/model', 'src/raft/log', 'src/net/wire', 'placement/state', 'placement/planning'];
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

t.test('the storage thread reads the real clock in only one file', async (t) => {
  const calls = ['performance.now', 'Date.now', 'new Date', 'process.hrtime.bigint', 'globalThis.performance.now'];
  for (const code of [...calls.map((name) => `${name}();`), "import { performance } from 'node:perf_hooks';"]) {
    t.equal(broken('src/storage/rocksdb/live_scans.ts', code).length, 1, code);
    t.strictSame(broken('src/storage/rocksdb/storage_clock.ts', code), [], code);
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

t.test('code that the simulator runs has no fractional power', async (t) => {
  for (const file of ['src/model/x.ts', 'store/x.ts', 'test/sim/x.ts']) {
    for (const code of ['2 ** (n / 2)', '0.5 ** n', 'Math.SQRT2 ** n', 'n ** prng.random()', 'Math.pow(n, -1.5)']) {
      t.strictSame(broken(file, code), ['skerry/exact-powers'], `${file}: ${code}`);
    }
    t.strictSame(broken(file, '2 ** Math.floor(n / 2) + 2 ** Math.min(n, 30) / 4'), []);
  }
});
