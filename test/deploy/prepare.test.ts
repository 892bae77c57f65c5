import { X509Certificate } from 'node:crypto';
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { placementConfigSchema } from '../../placement/placement_config.js';
import { loadConfig } from '../../src/base/config/load_config.js';
import { applyProfile } from '../../src/client/core/connections/profile.js';
import { AdminClient, connect, MetaClient } from '../../src/client/index.js';
import { storeConfigSchema } from '../../store/store_config.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';

/* No command of this file opens a connection. guide.long.test.ts installs the folders. */

const hosts = ['127.0.0.11', 'db2.localhost', '::1'];
const root = testDirectory(t);
const original = join(root, 'original');
const prepare = (directory: string, ...args: string[]): ReturnType<typeof runHosted> =>
  runHosted(['deploy', 'prepare', '--dir', directory, ...args]);
t.equal((await prepare(original, ...hosts)).code, 0);

function readFiles(directory: string): Record<string, string> {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort();
  const files = names.filter((name) => statSync(join(directory, name)).isFile());
  return Object.fromEntries(files.map((name) => [name, readFileSync(join(directory, name), 'utf8')]));
}

function copyCluster(t: Test): string {
  const directory = join(testDirectory(t), 'cluster');
  cpSync(original, directory, { recursive: true });
  return directory;
}

/** Returns the files of the original that differ in a copy. */
function listChanges(directory: string): string[] {
  const now = readFiles(directory);
  return Object.entries(readFiles(original)).flatMap(([name, text]) => (now[name] === text ? [] : [name]));
}

function readSources(directory: string, host: string, server: string) {
  const config = join(directory, 'machines', host, `${server}.yaml`);
  return { environmentPrefix: 'SKERRY_', environment: {}, flags: { config } };
}

t.test('each machine gets valid configurations and keys of its own', async (t) => {
  for (const [at, host] of hosts.entries()) {
    t.equal(
      loadConfig({ schema: placementConfigSchema, ...readSources(original, host, 'placement') }).memberId,
      at + 1,
    );
    t.equal(loadConfig({ schema: storeConfigSchema, ...readSources(original, host, 'store') }).placement.length, 3);
  }
  const files = readFiles(original);
  const keys = Object.keys(files).filter((name) => files[name]?.includes('PRIVATE KEY'));
  t.equal(new Set(keys.map((name) => files[name])).size, 8);
  for (const name of ['.', ...keys]) t.equal(statSync(join(original, name)).mode & 0o077, 0, name);
  t.equal(new X509Certificate(files['machines/::1/certs/store.pem'] ?? '').checkIP('127.0.0.11'), undefined);
});

t.test('a repeated command and an added machine change no file', async (t) => {
  const directory = copyCluster(t);
  t.notMatch((await prepare(directory, ...hosts)).stdout.toString(), /written/);
  t.match((await prepare(directory, '127.0.0.14')).stdout.toString(), /127\.0\.0\.14 +store +written/);
  t.strictSame(listChanges(directory), []);
});

t.test('a repeated command completes an interrupted one with the same keys', async (t) => {
  const directory = copyCluster(t);
  for (const name of ['certs/store.pem', 'store.yaml', 'machine.json']) rmSync(join(directory, 'machines/::1', name));
  t.equal((await prepare(directory, ...hosts)).code, 0);
  t.strictSame(listChanges(directory), ['machines/::1/certs/placement.pem', 'machines/::1/certs/store.pem']);
});

t.test('a renewal replaces only the certificates', async (t) => {
  const directory = copyCluster(t);
  await prepare(directory, '--renew');
  const certificates = Object.keys(readFiles(original)).filter((name) => /(store|placement|admin)\.pem$/.test(name));
  t.strictSame(listChanges(directory), certificates);
});

t.test('a replacement joins, also at the old address', async (t) => {
  for (const host of ['127.0.0.14', '127.0.0.11']) {
    const directory = join(root, host);
    cpSync(original, directory, { recursive: true });
    for (let run = 0; run < 2; run++) t.equal((await prepare(directory, '--replace', '127.0.0.11', host)).code, 0);
    const config = loadConfig({ schema: placementConfigSchema, ...readSources(directory, host, 'placement') });
    t.strictSame(config.join, ['db2.localhost:4000', '[::1]:4000']);
  }
});

t.test('a mistake is rejected and changes nothing', async (t) => {
  const directory = copyCluster(t);
  const mistyped = ['127.0.0.300', '127.0.0', '127.0.0.1o', '127.0.0.1:4000', 'a,b', '0.0.0.0', '*.a', '../a', ''];
  for (const [args, problem] of [
    ...mistyped.map((host) => [[host], /IP address or host name of one machine/] as const),
    [['a', 'A'], /listed twice/],
    [['127.0.0.11', 'db2.localhost', '127.0.0.13'], /--replace ::1 ADDRESS/],
    [['--replace', '127.0.0.15', '127.0.0.16'], /--replace needs one of these/],
    [['--replace', '127.0.0.11', '::1'], /--replace needs one of these/],
    [['--replace', '127.0.0.11'], /exactly one/],
  ] as const) {
    const { code, stderr } = await prepare(directory, ...args);
    t.equal(code, 2, args.join(' '));
    assertMatch(t, stderr, problem);
  }
  t.strictSame(readFiles(directory), readFiles(original));
  t.match((await prepare(join(root, 'typo'), '127.0.0.14')).stderr, /typo has no cluster/);
  t.notOk(existsSync(join(root, 'typo')));
  for (const name of ['ca/ca-key.pem', 'ca', 'cluster.json']) {
    rmSync(join(directory, name), { recursive: true });
    t.match((await prepare(directory, ...hosts)).stderr, /is missing.*put/, name);
  }
});

t.test('files that an editor has saved with a byte order mark and CRLF still work', async (t) => {
  const directory = copyCluster(t);
  const profile = join(directory, 'users/admin/profile.json');
  const expected = applyProfile({ profile });
  for (const path of [profile, join(directory, 'cluster.json')]) {
    writeFileSync(path, `\ufeff${readFileSync(path, 'utf8').replaceAll('\n', '\r\n')}`);
  }
  t.strictSame(applyProfile({ profile }), expected);
  t.equal((await prepare(directory, ...hosts)).code, 0);
});

t.test('a profile replaces placement and tls', async (t) => {
  const user = join(original, 'users/admin');
  const profile = join(user, 'profile.json');
  t.strictSame(applyProfile({ profile }), {
    profile: undefined,
    placement: ['127.0.0.11:4000', 'db2.localhost:4000', '[::1]:4000'],
    tls: { ca: join(user, 'ca.pem'), cert: join(user, 'user-admin.pem'), key: join(user, 'user-admin-key.pem') },
  });
  writeFileSync(join(root, 'no_tls.json'), '{ "placement": ["127.0.0.1:1"] }');
  for (const [options, problem] of [
    [{ profile, placement: '127.0.0.1:1' }, /replaces placement and tls/],
    [{ profile: user }, /not the path of a \.json file/],
    [{ profile: join(root, 'none.json') }, /none\.json \(ENOENT\)/],
    [{ profile: join(original, 'cluster.json') }, /no list named placement/],
    [{ profile: join(root, 'no_tls.json') }, /has no tls\.ca/],
  ] as const) {
    for (const client of [{ connect }, AdminClient, MetaClient])
      await assertRejects(t, client.connect(options), { message: problem });
  }
  const none = join(root, 'none.json');
  for (const [flags, env, problem] of [
    [['--profile-file', none], { SKERRY_PLACEMENT: '127.0.0.1:1', SKERRY_TLS_CA: 'other.pem' }, /none\.json/],
    [['--placement', 'no port'], { SKERRY_PROFILE: none }, /is not host:port/],
    [[], { SKERRY_PROFILE: none, SKERRY_PLACEMENT: '127.0.0.1:1' }, /either --profile-file or --placement/],
    [['--tls-ca', 'other.pem'], { SKERRY_PROFILE: none }, /replaces the --tls-\* flags/],
  ] as const) {
    assertMatch(t, (await runHosted(['store', 'list', ...flags], { env })).stderr, problem);
  }
});
