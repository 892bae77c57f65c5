import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { cp, readFile, rename, writeFile } from 'node:fs/promises';
import { type AddressInfo, connect as connectTcp } from 'node:net';
import { Duplex } from 'node:stream';
import { join } from 'node:path';
import { connect, createServer } from 'node:tls';
import t from 'tap';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { requireName, type ServerTlsSetup } from '../../../src/server/tls_settings.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { TlsFiles, TlsFilesError } from '../../../src/net/tls/tls_files.js';
import { assertMatch, assertThrows } from '../../support/assertions.js';
import { testDirectory } from '../../support/test_directory.js';
import { furtherTest } from '../../support/rounds.js';

const runtime = nodeRuntime();
const directory = testDirectory(t);
const [first, second] = [join(directory, 'first'), join(directory, 'second')];
const subjects = { hosts: ['localhost'], users: [], days: 1 };
await writeCertificates({ directory: first, ...subjects });
await writeCertificates({ directory: second, ...subjects });

/** Creates TLS files that a test can modify, with a manual clock that controls when they are reloaded. */
async function changing(name: string): Promise<{ at: string; nowMs: number; problems: string[]; files: TlsFiles }> {
  const at = join(directory, name);
  await cp(first, at, { recursive: true });
  const world = { at, nowMs: 0, problems: [] as string[] };
  const sources = { ca: certificatePaths(at, 'ca').cert, ...certificatePaths(at, 'store') };
  const files = new TlsFiles(sources, { ...runtime, nowMs: () => world.nowMs }, (problem) =>
    world.problems.push(problem),
  );
  return Object.assign(world, { files });
}

t.test('changed files are loaded once the certificate and the key match', async (t) => {
  const world = await changing('changed');
  const before = world.files.current();
  const replace = (file: 'cert' | 'key'): Promise<void> =>
    cp(certificatePaths(second, 'store')[file], `${world.at}/new`).then(() =>
      rename(`${world.at}/new`, certificatePaths(world.at, 'store')[file]),
    );
  await replace('key');
  t.equal(world.files.current(), before, 'the files are not checked again yet');
  for (let polls = 0; polls < 2; polls++) {
    world.nowMs += 1_000;
    t.equal(world.files.current(), before, 'a new key alone is not used');
  }
  assertMatch(t, world.problems, [/cannot load the certificate, key and CA/]);
  t.equal(world.problems.length, 1, 'it is reported once');
  await replace('cert');
  world.nowMs += 1_000;
  const after = world.files.current();
  t.not(after, before);
  world.nowMs += 1_000;
  t.equal(world.files.current(), after, 'nothing has changed since');
});

t.test('a server keeps its certificate if the new one does not name it', async (t) => {
  const world = await changing('renamed');
  requireName({ accepting: { files: world.files, role: 'store' } } as ServerTlsSetup, 'localhost:4100');
  const before = world.files.current();
  await writeCertificates({ directory: world.at, ...subjects, hosts: ['10.0.0.4'] });
  world.nowMs += 1_000;
  t.equal(world.files.current(), before);
  assertMatch(t, world.problems, [/does not name localhost/]);
});

t.test('a revocation takes effect while the own certificate cannot be loaded', async (t) => {
  const at = join(directory, 'revoked');
  await cp(first, at, { recursive: true });
  const sources = { ...certificatePaths(at, 'store'), revoked: join(at, 'list.pem') };
  await writeFile(sources.revoked, '');
  let nowMs = 0;
  const problems: string[] = [];
  const files = new TlsFiles(sources, { ...runtime, nowMs: () => nowMs }, (problem) => problems.push(problem));
  const reload = (): void => {
    nowMs += 1_000;
    files.current();
  };

  const leaked = await readFile(certificatePaths(at, 'placement').cert);
  await cp(certificatePaths(second, 'store').key, sources.key);
  await writeFile(sources.revoked, leaked);
  reload();
  t.ok(files.revoked.has(new X509Certificate(leaked)));

  await writeFile(sources.revoked, '-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n');
  reload();
  reload();
  assertMatch(
    t,
    problems,
    { length: 2, 0: /cannot load the certificate/, 1: /cannot read a revoked/ },
    'each is reported once',
  );
  t.ok(files.revoked.has(new X509Certificate(leaked)), 'the last valid list stays in use');
});

furtherTest(t, 'a certificate that is about to expire is reported until it is renewed', async (t) => {
  const at = join(directory, 'renewed');
  await writeCertificates({ directory: at, ...subjects });
  const clock = { nowMs: 0, wallMs: Date.now() };
  const own = { ...runtime, nowMs: () => clock.nowMs, wallMs: () => clock.wallMs };
  const files = new TlsFiles(certificatePaths(at, 'store'), own, (problem) => t.fail(problem));
  t.equal(files.overdueMs(), 0);
  clock.wallMs += 23 * 3_600_000;
  const untilMs = files.current().validity?.untilMs ?? 0;
  t.equal(files.overdueMs(), untilMs, 'an hour of its day is left');
  await writeCertificates({ directory: at, ...subjects, days: 90 });
  clock.nowMs += 1_000;
  t.equal(files.overdueMs(), 0);
});

t.test('unusable files are rejected at startup with the reason', async (t) => {
  const world = await changing('broken');
  const { cert, key } = certificatePaths(world.at, 'store');
  const open = (sources: ConstructorParameters<typeof TlsFiles>[0]) => () =>
    new TlsFiles(sources, { ...runtime, nowMs: () => 0 }, () => undefined);
  assertThrows(t, open({ cert }), new TlsFilesError('cert and key must be specified together'));
  t.throws(open({ ca: `${world.at}/none.pem` }), /cannot read .*none.pem: ENOENT/);
  t.throws(open({ cert, key: certificatePaths(second, 'store').key }), /cannot load the certificate, key and CA/);
  // PEM text may start with a blank line, as it often does in tool output and environment variables.
  const text = `\n${await readFile(key, 'utf8')}`;
  t.doesNotThrow(open({ cert, key: text }), 'the text itself is no path');
  await writeFile(cert, 'no certificate');
  t.throws(open({ cert, key }), /cannot load the certificate, key and CA/);
});

t.test('both sides negotiate the fastest cipher', async (t) => {
  const { at, files } = await changing('cipher');
  const { options, context } = files.current();
  const server = createServer({ ...options }, (socket) => socket.on('error', () => undefined)).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  for (const [whose, own] of [
    ['ours', { secureContext: context }],
    ["another program's", { ca: await readFile(certificatePaths(at, 'ca').cert) }],
  ] as const) {
    const socket = connect({ ...own, port, host: '127.0.0.1', servername: 'localhost' });
    await once(socket, 'secureConnect');
    t.equal(socket.getCipher().standardName, 'TLS_AES_128_GCM_SHA256', whose);
    socket.destroy();
  }
});

t.test('the key exchange is post-quantum if Node.js supports that, and X25519 otherwise', async (t) => {
  const { files } = await changing('exchange');
  const { options, context } = files.current();
  const server = createServer({ ...options }, (socket) => socket.on('error', () => undefined)).listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  // Node.js 22 does not report a hybrid group, so it is read from the server's key_share extension.
  const wire = connectTcp(port, '127.0.0.1');
  const received: Buffer[] = [];
  wire.on('data', (chunk: Buffer) => received.push(chunk));
  t.teardown(() => wire.destroy());
  const relay = new Duplex({ read: () => undefined, write: (chunk: Buffer, _, done) => void wire.write(chunk, done) });
  wire.on('data', (chunk) => relay.push(chunk));
  await once(connect({ secureContext: context, socket: relay, servername: 'localhost' }), 'secureConnect');
  // These are the extension's type and length, the group and the length of the key (RFC 8446 §4.2.8).
  const keyShares = { X25519: '00330024001d0020', X25519MLKEM768: '0033046411ec0460' };
  const group = /^(1|3\.[0-4])\./.test(process.versions.openssl) ? 'X25519' : 'X25519MLKEM768';
  t.ok(Buffer.concat(received).includes(keyShares[group], 0, 'hex'), `the server chose ${group}`);
});
