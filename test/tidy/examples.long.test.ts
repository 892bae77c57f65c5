import { spawnSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { basename, join } from 'node:path';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { placementConfigSchema } from '../../placement/placement_config.js';
import { configKeys, fileValues, resolveConfig } from '../../src/base/config/config_schema.js';
import { parsePolicy } from '../../src/tools/cli/placement_policy.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { blocks } from '../support/pages.js';
import { testDirectory } from '../support/test_directory.js';

/* Checks every TypeScript, JavaScript and YAML example of the manual, including those that no test runs. */

const pages = ['README.md', ...readdirSync('docs').map((name) => `docs/${name}`)].filter((page) =>
  page.endsWith('.md'),
);

/** The names that fragments assume, and the packages that this repository does not install. */
const assumed = `
declare const kv: import('skerry').Kv;
declare const connect: typeof import('skerry').connect, codecs: typeof import('skerry').codecs;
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
  for (const page of pages) {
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
  const examples = pages.flatMap((page) => blocks(page, 'yaml').map((text) => ({ page, text })));
  t.ok(examples.length > 5, 'the pattern finds the examples');
  for (const { page, text } of examples) {
    t.doesNotThrow(() => (/^voters:/m.test(text) ? parsePolicy(text) : parseConfiguration(text, page)), page);
  }
});
