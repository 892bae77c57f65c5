import { spawnSync } from 'node:child_process';
import { basename, join } from 'node:path';
import { Readable } from 'node:stream';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { placementConfigSchema } from '../../placement/placement_config.js';
import { configKeys, fileValues, resolveConfig } from '../../src/base/config/config_schema.js';
import { ImportReport } from '../../src/tools/cli/import/import_report.js';
import { readEntries } from '../../src/tools/cli/import/read_entries.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { blocks, manualPages, readBlocks } from '../support/pages.js';
import { testDirectory } from '../support/test_directory.js';

/* Checks every TypeScript, JavaScript, YAML and JSON example of the manual, even if no test runs it. */

/** The names that fragments assume, and the packages that this repository does not install. */
const assumed = `
declare const kv: import('skerry').Kv;
declare const connect: typeof import('skerry').connect, codecs: typeof import('skerry').codecs;
declare const users: import('skerry').Collection<{ id: number }>;
declare const cluster: import('skerry/testing').TestCluster;
declare const assert: typeof import('node:assert/strict');
declare const id: string, address: string;
declare function migrate(options: { signal: AbortSignal }): Promise<void>;
declare function schedule(signal: AbortSignal): Promise<void>;
declare function fetchPrice(item: string): Promise<number>;
declare function sendReceipt(order: number, options: { idempotencyKey: string; signal: AbortSignal }): Promise<void>;
declare module '@opentelemetry/sdk-node';
declare module 'vitest';
`;

/** On the page about Deno KV, `kv` has Deno's interface. */
const denoKv = "declare const kv: Awaited<ReturnType<typeof import('skerry/adapters/deno-kv').openKv>>;\n";

function checkTypes(t: Test, language: 'ts' | 'js', strictness: string): void {
  const files: Record<string, string> = { 'assumed.d.ts': assumed };
  for (const page of manualPages) {
    for (const [i, code] of blocks(page, language).entries()) {
      const usesDenoKv = page === 'docs/deno_kv.md' && !code.startsWith('import ');
      files[`${basename(page, '.md')}_${i + 1}.m${language}`] = usesDenoKv ? code + denoKv : code;
    }
  }
  const directory = testDirectory(t, files);
  const paths = Object.keys(files).map((name) => join(directory, name));
  t.ok(paths.length > 5, 'the pattern finds the examples');
  const flags = `--ignoreConfig --noEmit --skipLibCheck --module nodenext --target es2022 --types node ${strictness}`;
  const args = ['node_modules/@typescript/native/bin/tsc', ...flags.split(' '), ...paths];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' });
  t.strictSame({ status, output: stdout + stderr }, { status: 0, output: '' });
}

/** Reads a part of a configuration file as its server would. @throws ConfigError */
function parseConfiguration(text: string, page: string): void {
  const schema = /^(member_id|balance_windows):/m.test(text) ? placementConfigSchema : storeConfigSchema;
  const required = new Map(Object.entries({ data_dir: 'data', address: '127.0.0.1:1', placement: ['127.0.0.1:2'] }));
  const sources = [fileValues(configKeys(schema), parse(text), page), required];
  resolveConfig(
    schema,
    sources.map((values) => ({ values, describe: () => page })),
  );
}

t.test('the TypeScript examples compile', async (t) => checkTypes(t, 'ts', '--strict'));

t.test('the JavaScript examples compile', async (t) => checkTypes(t, 'js', '--checkJs --strict false'));

t.test('each YAML example is a valid policy or configuration', async (t) => {
  const examples = manualPages.flatMap((page) => blocks(page, 'yaml').map((text) => ({ page, text })));
  t.ok(examples.length > 5, 'the pattern finds the examples');
  for (const { page, text } of examples) {
    t.doesNotThrow(() => (/^voters:/m.test(text) ? parsePolicy(text) : parseConfiguration(text, page)), page);
  }
});

t.test('each line of the JSON examples is a record that can be imported', async (t) => {
  const text = manualPages.flatMap((page) => blocks(page, 'json')).join('');
  const entries = readEntries(Readable.from([Buffer.from(text)]), {}, new ImportReport());
  t.equal((await Readable.from(entries).toArray()).length, text.trim().split('\n').length);
});

t.test('no example is in a language that nothing checks', async (t) => {
  const checked = ['ts', 'js', 'yaml', 'json', 'sh', 'console'];
  const others = manualPages.flatMap((page) =>
    readBlocks(page).flatMap(({ language }) => (checked.includes(language) ? [] : [`${page}: ${language}`])),
  );
  // test/packages/first_steps.ts, test/contract/nginx.ts, test/frontends/redis/redis_shake.ts and
  // test/cluster/admin_examples.long.test.ts read these.
  t.strictSame(
    [...new Set(others)],
    [
      'README.md: text',
      'docs/grpc.md: nginx',
      'docs/redis.md: toml',
      'docs/replicas.md: python',
      'docs/replicas.md: bash',
    ],
  );
});
