import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join, normalize, relative } from 'node:path';
import t from 'tap';
import { manualPages } from '../support/pages.js';

/** Repository checks that the linter does not cover, such as circular imports, focused tests and file names. */
const roots = ['src', 'store', 'placement', 'test', 'bench'];

function sources(directory: string): string[] {
  return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    const path = join(directory, entry.name);
    if (entry.isDirectory()) return path === join('src', 'gen') ? [] : sources(path);
    return entry.name.endsWith('.ts') ? [path] : [];
  });
}

const files = roots.flatMap(sources);
const text = new Map(files.map((file) => [file, readFileSync(file, 'utf8')]));

/** Type-only imports count too, because they are also dependencies for a reader. */
function importsOf(file: string): string[] {
  const found: string[] = [];
  for (const match of (text.get(file) ?? '').matchAll(/^(?:import|export) [^;]*?from '(\.[^']+)\.js';/gm)) {
    const target = normalize(join(dirname(file), `${match[1] ?? ''}.ts`));
    if (text.has(target)) found.push(target);
  }
  return found;
}

t.test('there are no circular imports', async (t) => {
  const done = new Set<string>();
  const path: string[] = [];
  const cycles: string[] = [];
  const visit = (file: string): void => {
    if (done.has(file)) return;
    const at = path.indexOf(file);
    if (at !== -1) {
      cycles.push([...path.slice(at), file].join(' -> '));
      return;
    }
    path.push(file);
    for (const next of importsOf(file)) visit(next);
    path.pop();
    done.add(file);
  };
  for (const file of files) visit(file);
  t.strictSame(cycles, []);
});

t.test('no two modules export a type with the same name', async (t) => {
  // Both are public: the native API's class, and the one that mirrors Deno.Kv.
  const allowed = { Kv: [join('src', 'client', 'kv', 'kv.ts'), join('src', 'frontends', 'deno_kv', 'kv', 'kv.ts')] };
  const declared = new Map<string, string[]>();
  for (const file of files.filter((name) => !/^(test|bench)\b/.test(name))) {
    const types = (text.get(file) ?? '').matchAll(/^export (?:abstract )?(?:class|interface|type|enum) (\w+)/gm);
    for (const name of new Set([...types].map((match) => match[1] ?? ''))) {
      declared.set(name, [...(declared.get(name) ?? []), file]);
    }
  }
  t.strictSame(Object.fromEntries([...declared].filter(([, where]) => where.length > 1)), allowed);
});

t.test('the development engine has a single entry point', async (t) => {
  const directory = join('src', 'storage', 'dev');
  const entered = files
    .filter((file) => !file.startsWith(directory) && !file.startsWith('test'))
    .filter((file) => importsOf(file).some((target) => target.startsWith(directory)));
  t.strictSame(entered, [join('src', 'storage', 'open_engine.ts')]);
});

t.test('only tests import from test/', async (t) => {
  const isTest = (file: string): boolean => file.startsWith(join('test', '/'));
  const imports = files
    .filter((file) => !isTest(file))
    .flatMap((file) =>
      importsOf(file)
        .filter(isTest)
        .map((target) => `${file} imports ${target}`),
    );
  t.strictSame(imports, []);
});

t.test('comments have at most 120 columns', async (t) => {
  const wide = [...text].flatMap(([file, content]) =>
    content
      .split('\n')
      .map((line, at) => ({ line, where: `${file}:${at + 1}` }))
      .filter(({ line }) => line.length > 120 && /^\s*(\*|\/\*|\/\/)/.test(line)),
  );
  t.strictSame(
    wide.map(({ where }) => where),
    [],
  );
});

t.test('file names are snake_case', async (t) => {
  t.strictSame(
    files.filter((file) => !/^[a-z0-9_]+(\.long)?(\.test|\.d)?\.ts$/.test(relative(dirname(file), file))),
    [],
  );
});

t.test('no test is focused and no error is suppressed without a reason', async (t) => {
  const banned = [
    /\bt(est)?\.only\(/,
    /@ts-(ignore|nocheck)/,
    /@ts-expect-error\s*$/m,
    /eslint-disable[^\n]*$(?<!-- .+)/m,
  ];
  const self = join('test', 'tidy', 'tidy.test.ts');
  for (const [file, content] of text) {
    if (file === self) continue;
    for (const pattern of banned) t.notOk(pattern.test(content), `${file} has ${pattern.source}`);
  }
});

t.test('assertions are never compiled out: nothing reads NODE_ENV', async (t) => {
  for (const [file, content] of text) {
    if (file.startsWith('test')) continue;
    t.notOk(content.includes('NODE_ENV'), file);
  }
});

t.test('only the test rigs assemble servers', async (t) => {
  const assembles = /\bnew (MultiRaft|SimNet|StoreMachine|PlacementMachine)\(|\b(Store|PlacementMember)\.open\(/;
  t.strictSame(files.filter((file) => file.startsWith('test') && assembles.test(text.get(file) ?? '')).sort(), [
    // Raft groups on hosts, with a toy state machine.
    'test/consensus/host/cluster.ts',
    // These two add joining placement members to the simulated cluster of src/testing.
    'test/placement/support/placement_group.ts',
    'test/sim/cluster.ts',
    // Stores whose placement service is scripted by the test.
    'test/store/support/store_world.ts',
  ]);
});

t.test(
  'every npx command for skerry ends the options of npx, which would take --version and --placement',
  async (t) => {
    for (const page of [...manualPages, 'deploy/README.md', 'scripts/pack.js']) {
      const commands = readFileSync(page, 'utf8').match(/\bnpx(\s+-\S*)*\s+skerry/g) ?? [];
      for (const command of commands) t.match(command, /^npx --no -- skerry$/, page);
    }
  },
);
