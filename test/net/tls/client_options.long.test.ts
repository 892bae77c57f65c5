import { createPrivateKey } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { connect, type ConnectOptions } from '../../../src/client/index.js';
import { runSkerry } from '../../tools/cli/support/run_skerry.js';
import { clusterFor } from '../../cluster/support.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';

const passphrase = 'correct horse';
const encrypt = (file: string): string =>
  createPrivateKey(readFileSync(file)).export({ type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase });

/** Writes through a new client, which reaches both placement and a store. */
async function write(placement: string, tls: unknown, connectTimeoutMs = 60_000): Promise<void> {
  const kv = await connect({ placement, tls, connectTimeoutMs } as ConnectOptions);
  await kv.set('key', 1).finally(() => kv.close());
}

t.test('false turns TLS off', async (t) => {
  const cluster = await clusterFor(t, { stores: 1 });
  await cluster.createKeyspace('default');
  for (const tls of [false, null]) await t.resolves(write(cluster.placement, tls));
  for (const SKERRY_TLS of ['false', '']) {
    const env = { SKERRY_PLACEMENT: cluster.placement, SKERRY_TLS };
    assertMatch(t, await runSkerry(['kv', 'set', 'a', 'b'], { env }), { code: 0 });
  }
});

t.test('with TLS', async (t) => {
  const dataDir = testDirectory(t);
  // The cluster keeps the CA and the keys that it finds here.
  const directory = join(dataDir, 'certs');
  await writeCertificates({ directory, hosts: ['127.0.0.1'], users: ['ada'], days: 1 });
  const ca = join(directory, 'ca.pem');
  const flagsOf = (server: string): string[] => [
    '--tls-key',
    encrypt(certificatePaths(directory, server).key),
    '--tls-passphrase',
    passphrase,
  ];
  const user = { ca, ...certificatePaths(directory, 'user-ada') };
  const cluster = await clusterFor(t, {
    stores: 1,
    tls: true,
    redis: true,
    dataDir,
    storeFlags: flagsOf('store'),
    placementFlags: flagsOf('placement'),
  });
  await cluster.createKeyspace('default');
  await cluster.withAdmin((admin) => admin.setUser('ada', ['admin']));
  const { placement } = cluster;

  await t.test('an encrypted key needs its passphrase', async (t) => {
    const tls = { ...user, key: encrypt(user.key) };
    await t.resolves(write(placement, { ...tls, passphrase }));
    await assertRejects(t, write(placement, tls), { code: 'INVALID_ARGUMENT', message: /encrypted: set passphrase/ });
    await assertRejects(t, write(placement, { ...tls, passphrase: 'wrong' }), {
      message: /encrypted: check passphrase/,
    });
    const env = { ...cluster.environment, SKERRY_TLS_CERT: user.cert, SKERRY_TLS_KEY: tls.key };
    const args = ['kv', 'set', 'a', 'b', '--tls-servername', 'localhost'];
    assertMatch(t, await runSkerry(args, { env: { ...env, SKERRY_TLS_PASSPHRASE: passphrase } }), { code: 0 });
  });

  await t.test('servername replaces the dialled host in the certificate check', async (t) => {
    await t.resolves(write(placement, { ...user, servername: 'localhost' }));
    await assertRejects(t, write(placement, { ...user, servername: 'other.example.net' }, 5_000), {
      message: /does not name other.example.net.*set `servername`/,
    });
  });

  await t.test('Buffers and arrays are accepted as by node:tls', async (t) => {
    await t.resolves(write(placement, { ca: [readFileSync(ca)], cert: readFileSync(user.cert), key: [user.key] }));
  });

  await t.test('an unknown name causes one warning, and a misspelt revoked an error', async (t) => {
    const warnings: string[] = [];
    const record = (warning: Error): void => void warnings.push(warning.message);
    process.on('warning', record);
    await write(placement, { ...user, rejectUnauthorized: true });
    process.off('warning', record);
    t.equal(warnings.filter((text) => text.includes('unknown option tls.rejectUnauthorized')).length, 1);
    await assertRejects(t, write(placement, { ...user, revokd: ca }), {
      code: 'INVALID_ARGUMENT',
      message: /mean revoked/,
    });
  });
});
