import { once } from 'node:events';
import { mkdirSync, readdirSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import t from 'tap';
import { placementConfigSchema } from '../../../placement/placement_config.js';
import { type ConfigObject, configKeys, resolveConfig } from '../../../src/base/config/config_schema.js';
import { storeConfigSchema } from '../../../store/store_config.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { runSkerry } from '../../tools/cli/support/run_skerry.js';

const directory = testDirectory(t);
const original = process.cwd();
t.beforeEach(() => process.chdir(directory));
t.afterEach(() => process.chdir(original));

const settings = [storeConfigSchema, placementConfigSchema].flatMap((schema) =>
  configKeys(schema)
    .filter(({ description }) => /^(directory|file|PEM file) /.test(description))
    .map(({ name }) => ({ schema, name })),
);

function resolveWith(schema: ConfigObject, name: string, path: string): unknown {
  const values = new Map(Object.entries({ data_dir: 'data', placement: ['127.0.0.1:1'], [name]: path }));
  return resolveConfig(schema, [{ values, describe: () => 'the file' }]);
}

t.test('every path setting rejects a ~ that no shell has expanded', async (t) => {
  t.ok(settings.length >= 13, 'the pattern finds the settings');
  for (const { schema, name } of settings) {
    for (const path of ['~', '~/skerry'])
      assertThrows(t, () => resolveWith(schema, name, path), {
        message: new RegExp(`^${name}: .*only a shell expands`),
      });
    for (const path of ['./~/skerry', '~old', 'a/~/b']) t.ok(resolveWith(schema, name, path), path);
  }
});

t.test('so do the options, arguments and variables of skerry', async (t) => {
  const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
  t.teardown(() => listener.close());
  await once(listener, 'listening');
  const placement = `--placement=127.0.0.1:${(listener.address() as AddressInfo).port}`;
  for (const [args, env] of [
    [['cert', '--dir=~/certs'], {}],
    [['store', 'salvage', 'a', '~/b', '--to=c'], {}],
    [['backup', 'create', '--to=~/backups', placement], {}],
    [['backup', 'restore', '--from=a'], { SKERRY_DATABASE: '~/data' }],
    [['store', 'list', placement], { SKERRY_TLS_CA: '~/ca.pem' }],
  ] as const) {
    const { code, stderr } = await runSkerry(args, { env });
    t.equal(code, 2);
    assertMatch(t, stderr, /only a shell expands/, args.join(' '));
  }
  t.strictSame(readdirSync('.'), []);
});

t.test('a directory that an earlier release has named ~ stays usable', async (t) => {
  mkdirSync('~');
  for (const { schema, name } of settings) t.ok(resolveWith(schema, name, '~/skerry'), name);
  assertMatch(t, resolveWith(storeConfigSchema, 'data_dir', '~/skerry'), { dataDir: '~/skerry' });
});
