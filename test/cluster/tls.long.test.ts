import { spawn, spawnSync } from 'node:child_process';
import { appendFile, cp, readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import t from 'tap';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import {
  certificatePaths,
  loopbackNames,
  revokedPath,
  writeCertificates,
} from '../../src/tools/certificates/certificates.js';
import { AdminClient, type ClientTls, SkerryClient, SkerryError } from '../../src/client/index.js';
import type { Data } from '../../src/model/dashboard_responses.js';
import { Grant, Permission } from '../../src/gen/skerry/v1/access.js';
import { DashboardService } from '../../src/gen/skerry/v1/dashboard.js';
import { MembersService } from '../../src/gen/skerry/v1/members.js';
import { PlacementService } from '../../src/gen/skerry/v1/placement.js';
import { dialGrpc } from '../../src/net/rpc/grpc_channel.js';
import { TlsDialler } from '../../src/net/tls/tls_dialler.js';
import { TlsFiles, type TlsSources } from '../../src/net/tls/tls_files.js';
import { encodePreamble } from '../../src/net/transport/frames/frame_format.js';
import { assertMatch, assertRejects } from '../support/assertions.js';
import { clusterFor, eventually } from './support.js';

const runtime = nodeRuntime();
const cluster = await clusterFor(t, { tls: true });
await cluster.createKeyspace('default');
const { certificates } = cluster;
const ca = certificatePaths(certificates, 'ca').cert;
const admin: TlsSources = { ca, ...certificatePaths(certificates, 'user-admin') };

/** Certificates from another CA. Key generation is slow, so the existing keys are reused. */
const strange = join(cluster.dataDir, 'strange');
await cp(certificates, strange, { recursive: true });
for (const name of ['ca.pem', 'ca-key.pem']) await rm(join(strange, name));
await writeCertificates({ directory: strange, hosts: loopbackNames, users: ['admin'], days: 1 });

const ports = [...cluster.placements, ...cluster.stores].map(({ address }) => address);

/** Sends `input` with `openssl s_client` and returns the server's response. */
function opensslOutput(address: string, input: Buffer, options: readonly string[]): Promise<string> {
  const args = ['s_client', '-connect', address, '-CAfile', ca, '-quiet', '-verify_quiet', ...options];
  const child = spawn('openssl', args, { stdio: ['pipe', 'pipe', 'ignore'] });
  const received: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => received.push(chunk));
  child.stdin.on('error', () => undefined);
  // Keep standard input open, because openssl disconnects when it ends.
  child.stdin.write(input);
  return new Promise((resolve) => child.once('close', () => resolve(Buffer.concat(received).toString('latin1'))));
}

const openssl = spawnSync('openssl', ['version']).status === 0 ? false : 'NOT TESTED: there is no openssl here';
t.test('every port sends openssl s_client a rejection and nothing else', { skip: openssl }, async (t) => {
  const { cert, key } = certificatePaths(strange, 'store');
  const refused: [string, readonly string[], RegExp][] = [
    ['no certificate', [], /^SKERRY[^]{7}this server requires a client certificate: connect with `cert` and `key`$/],
    ['another authority', ['-cert', cert, '-key', key], /^SKERRY[^]{7}this server does not accept the certificate/],
    ['TLS 1.2', ['-tls1_2', '-cert', cert, '-key', key], /^$/],
  ];
  for (const address of ports) {
    for (const kind of ['client', 'exchange', 'snapshot'] as const) {
      for (const [name, options, answer] of refused) {
        assertMatch(
          t,
          await opensslOutput(address, encodePreamble(kind), options),
          answer,
          `${address}, ${kind}, ${name}`,
        );
      }
    }
  }
});

t.test('a user certificate cannot be used for server-only calls', async (t) => {
  const dial = dialGrpc(runtime, new TlsDialler(new TlsFiles(admin, runtime, () => undefined), 'any'));
  const channel = dial(cluster.placementAddresses[0] ?? '');
  t.teardown(() => channel.close());
  t.equal(await channel.connected(10_000), null);
  const rejection = { message: /PERMISSION_DENIED: only servers may do this/ };
  const limits = { timeoutMs: 10_000 };
  const { registerStore } = PlacementService;
  await assertRejects(
    t,
    channel.unary(registerStore, registerStore.requestDeserialize(Buffer.alloc(0)), limits),
    rejection,
  );
  const { meet } = MembersService;
  await assertRejects(t, channel.unary(meet, meet.requestDeserialize(Buffer.alloc(0)), limits), rejection);
  const reason = await new Promise<string>((closed) => {
    channel.duplex(PlacementService.storeSession, { frame: () => t.fail('a store session was opened'), closed });
  });
  assertMatch(t, reason, rejection.message);
});

/** Reads and writes until stop() is called, which resolves with the failures. */
function keepBusy(client: SkerryClient): { stop: () => Promise<{ done: number; failures: string[] }> } {
  const failures: string[] = [];
  let [running, done] = [true, 0];
  const work = async (worker: number): Promise<void> => {
    for (let i = 0; running; i++) {
      try {
        await client.set(`key/${worker}`, String(i));
        const value = await client.get(`key/${worker}`);
        if (value?.toString() !== String(i)) failures.push(`read ${String(value)} after writing ${i}`);
        done++;
      } catch (error) {
        failures.push(String(error));
      }
      await sleep(250);
    }
  };
  const workers = Array.from({ length: 4 }, (_, worker) => work(worker));
  return {
    stop: async () => {
      running = false;
      await Promise.all(workers);
      return { done, failures };
    },
  };
}

/** Returns why a certificate was rejected, or null if the cluster accepts the client. */
async function rejectionOf(tls: ClientTls): Promise<string | null> {
  const { rejection } = await eventually('a handshake completes or fails', async () => {
    try {
      const client = await SkerryClient.connect({ placement: cluster.placement, tls, connectTimeoutMs: 3_000 });
      client.close();
      return { rejection: null };
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      // On a busy machine, the time can run out before either side has checked a certificate.
      return /certificate/.test(error.message) ? { rejection: error.message } : null;
    }
  });
  return rejection;
}

t.test('revoking a key rejects that user and closes its open connections, without affecting other users', async (t) => {
  await writeCertificates({ directory: certificates, hosts: [], users: ['ada'], days: 1 });
  await cluster.withAdmin((client) => client.setUser('ada', ['admin']));
  const ada: TlsSources = { ca, ...certificatePaths(certificates, 'user-ada') };
  const [thief, other] = await Promise.all(
    [ada, admin].map((tls) => SkerryClient.connect({ placement: cluster.placement, tls, timeoutMs: 60_000 })),
  );
  for (const client of [thief, other]) {
    t.teardown(() => client?.close());
    t.ok(await client?.set('key/leaked', 'x'));
  }
  await appendFile(revokedPath(certificates), await readFile(certificatePaths(certificates, 'user-ada').cert));
  // The client retries until its deadline. A read that is merely slow names no cause, and proves nothing.
  const rejection = await eventually('the open connection is rejected too', async () => {
    const outcome = await thief?.get('key/leaked', { timeoutMs: 3_000 }).catch((error: unknown) => error);
    return outcome instanceof SkerryError && outcome.message.includes('certificate') ? outcome : null;
  });
  assertMatch(t, rejection, { code: 'DEADLINE_EXCEEDED', message: /the key of this certificate was revoked/ });
  t.match(await rejectionOf(ada), /the key of this certificate was revoked/);
  t.equal((await other?.get('key/leaked'))?.toString(), 'x');
});

t.test('the data page of the dashboard shows the entries that a certificate may read', async (t) => {
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  for (const key of ['page/open', 'page/secret']) await client.set(key, 'x');
  const look = async (user: string, prefix: string) => {
    const files = new TlsFiles({ ca, ...certificatePaths(certificates, `user-${user}`) }, runtime, () => undefined);
    const channel = dialGrpc(runtime, new TlsDialler(files, 'any'))(cluster.placementAddresses[0] ?? '');
    const about = { keyspace: 'default', prefix: Buffer.from(prefix).toString('hex') };
    const request = { clusterId: client.clusterId, page: 'data', about };
    const { error, json } = await channel
      .unary(DashboardService.look, request, { timeoutMs: 60_000 })
      .finally(() => channel.close());
    return error === undefined ? (JSON.parse(json) as Data).entries.length : error.detail?.$case;
  };
  t.equal(await look('admin', 'page/'), 2);

  await writeCertificates({ directory: certificates, hosts: [], users: ['bob'], days: 1 });
  const access = await AdminClient.connect(cluster.connection);
  t.teardown(() => access.close());
  const grants = [
    Grant.create({ permission: Permission.CLUSTER_READ }),
    Grant.create({ permission: Permission.READ, prefix: Buffer.from('page/open') }),
  ];
  await access.changeAccess({ $case: 'putRole', value: { name: 'viewer', grants } });
  await access.setUser('bob', ['viewer']);
  t.equal(await look('bob', 'page/open'), 1);
  t.equal(await look('bob', 'page/'), 'permissionDenied');
});

t.test('the CA and all certificates are rotated under load, and no operation fails', async (t) => {
  const before = join(cluster.dataDir, 'before');
  await cp(certificates, before, { recursive: true });
  const old: TlsSources = { ca, ...certificatePaths(before, 'user-admin') };
  const fresh: TlsSources = { ca, ...certificatePaths(strange, 'user-admin') };
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  const load = keepBusy(client);
  t.match(await rejectionOf(fresh), /this server does not accept the certificate/);
  const authorities = await Promise.all(
    [before, strange].map((of) => readFile(certificatePaths(of, 'ca').cert, 'utf8')),
  );
  await writeFile(ca, authorities.join(''));
  await eventually('the new authority counts', async () => ((await rejectionOf(fresh)) === null ? true : null));
  t.equal(await rejectionOf(old), null, 'both authorities count');
  for (const name of ['store', 'placement', 'user-admin']) {
    await cp(certificatePaths(strange, name).cert, certificatePaths(certificates, name).cert);
  }
  await writeFile(ca, authorities[1] ?? '');
  // For up to a second the servers still have their old certificates, which this client does not accept.
  await eventually('the old authority counts no more', async () =>
    (await rejectionOf(old))?.includes('this server does not accept the certificate') === true ? true : null,
  );
  t.equal(await rejectionOf(admin), null);
  // After a restart, all of a store's connections are new, while the other servers keep running.
  for (const store of cluster.stores) await store.restart();
  const { done, failures } = await load.stop();
  t.strictSame(failures, []);
  t.ok(done > 0);
});
