import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Client, credentials, Metadata, type MethodDefinition, status } from '@grpc/grpc-js';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient, connect, SkerryError } from '../../src/client/index.js';
import { GatewayService, GetRequest } from '../../src/gen/skerry/gateway/v1/gateway.js';
import { Grant, Permission } from '../../src/gen/skerry/v1/access.js';
import { AdminService, ListStoresRequest } from '../../src/gen/skerry/v1/admin.js';
import { DebugService, InspectRequest } from '../../src/gen/skerry/v1/debug.js';
import { GetRequest as KvGetRequest, KvService } from '../../src/gen/skerry/v1/kv.js';
import { GetKeyspaceRequest, PlacementService } from '../../src/gen/skerry/v1/placement.js';
import type { TypedError } from '../../src/model/wire_errors.js';
import { certificatePaths } from '../../src/tools/certificates/certificates.js';
import { startLocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { clusterFor, shardsOf } from '../cluster/support.js';
import { assertRejects } from '../support/assertions.js';
import { testDirectory } from '../support/test_directory.js';
import {
  connectRedis,
  fetchStatus,
  optionalCertificates,
  type TlsCaller,
  withCertificate,
  withoutCertificate,
} from './support/tls_callers.js';

function describeError(error: unknown): string {
  if (!(error instanceof SkerryError)) throw error;
  return error.code;
}

/** Resolves with `ok`, the kind of the reply's error, or the name of the gRPC status. */
function call<Q, A>(address: string, { tls, token }: TlsCaller, method: MethodDefinition<Q, A>, request: Q) {
  const client = new Client(
    address.replace('127.0.0.1', 'localhost'),
    credentials.createSsl(tls.ca, tls.key, tls.cert),
  );
  const metadata = new Metadata();
  if (token !== undefined) metadata.set('authorization', `Bearer ${token}`);
  const { path, requestSerialize, responseDeserialize } = method;
  return new Promise<string>((resolve) =>
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, (failure, reply) =>
      resolve(failure ? status[failure.code] : ((reply as { error?: TypedError }).error?.detail?.$case ?? 'ok')),
    ),
  ).finally(() => client.close());
}

t.test('every port of a new cluster with TLS serves only the grants of a known caller', async (t) => {
  const cluster = await clusterFor(t, {
    ...{ stores: 1, tls: true, redis: true, placementFlags: optionalCertificates },
    storeFlags: [...optionalCertificates, '--deno-kv-address', '127.0.0.1:0'],
  });
  for (const name of ['default', 'deno']) await cluster.createKeyspace(name);
  using admin = await AdminClient.connect(cluster.connection);
  const { clusterId } = admin;
  const shard = must((await shardsOf(admin, 'default'))[0]?.route?.shard, 'a shard');
  const { address, ready } = must(cluster.stores[0], 'a store');
  const { placement } = cluster;
  const key = Buffer.from('key');

  const tryPorts = async (caller: TlsCaller): Promise<Record<string, string>> => ({
    client: await connect({ placement: [placement], ...caller })
      .then((kv) => kv.set('key', 'value').finally(() => kv.close()))
      .then(() => 'ok', describeError),
    kv: await call(address, caller, KvService.get, KvGetRequest.create({ header: { clusterId, ...shard }, key })),
    gateway: await call(address, caller, GatewayService.get, GetRequest.create({ keyspace: 'default', key })),
    debug: await call(address, caller, DebugService.inspect, InspectRequest.create()),
    admin: await call(placement, caller, AdminService.listStores, ListStoresRequest.create({ clusterId })),
    placement: await call(
      placement,
      caller,
      PlacementService.getKeyspace,
      GetKeyspaceRequest.create({ clusterId, name: 'default' }),
    ),
    redis: await connectRedis(t, cluster, caller)
      .set('key', 'value')
      .catch((error: unknown) => /NOAUTH|NOPERM/.exec(String(error))?.[0] ?? String(error)),
    deno: await fetchStatus(`https://${ready.denoKv}/`, { token: 'any', ...caller }, '{"supportedVersions":[3]}'),
    dashboard: await fetchStatus(`${cluster.dashboard}api/overview`, caller),
  });
  const anonymous = {
    ...{ client: 'UNAUTHENTICATED', kv: 'unauthenticated', gateway: 'UNAUTHENTICATED', debug: 'unauthenticated' },
    ...{ admin: 'UNAUTHENTICATED', placement: 'unauthenticated', redis: 'NOAUTH', deno: '401', dashboard: '401' },
  };
  const denied = {
    ...{ client: 'PERMISSION_DENIED', kv: 'permissionDenied', gateway: 'PERMISSION_DENIED', debug: 'permissionDenied' },
    ...{ admin: 'PERMISSION_DENIED', placement: 'permissionDenied', redis: 'NOPERM', deno: '403', dashboard: '403' },
  };
  t.strictSame(await tryPorts(withoutCertificate(cluster)), anonymous, 'no credentials');
  t.strictSame(await tryPorts(await withoutName(cluster.certificates, testDirectory(t))), anonymous, 'no name');
  // The token of Deno KV takes precedence over the certificate.
  t.strictSame(await tryPorts(await withCertificate(cluster, 'stranger')), { ...denied, deno: '401' }, 'no user');

  const grants = [Permission.READ, Permission.CLUSTER_READ].map((permission) => Grant.create({ permission }));
  await admin.changeAccess({ $case: 'putRole', value: { name: 'reader', grants } });
  await admin.setUser('reader', ['reader']);
  const read = { kv: 'ok', gateway: 'ok', admin: 'ok', placement: 'ok', deno: '200', dashboard: '200' };
  const reader = withoutCertificate(cluster, (await admin.createToken('reader')).token);
  t.strictSame(await tryPorts(reader), { ...denied, ...read }, 'a reader');
  const first = withoutCertificate(cluster, (await admin.createToken('admin')).token);
  const all = { ...read, client: 'ok', debug: 'ok', redis: 'OK' };
  t.strictSame(await tryPorts(first), all, 'the first administrator');

  const metrics = `https://${ready.metrics}/metrics`;
  t.equal(await fetchStatus(metrics, await withCertificate(cluster, 'prometheus')), '200', 'metrics need no user');
  t.equal(await fetchStatus(metrics, withoutCertificate(cluster)), 'ECONNRESET');

  const { required, sessions } = await admin.accessRules();
  t.strictSame([required, sessions?.expectedUsers ?? []], [true, []]);
  await assertRejects(t, admin.changeAccess({ $case: 'require', value: false }), { message: /TLS implies/ });
  await assertRejects(t, admin.changeAccess({ $case: 'deleteUser', value: 'admin' }), {
    details: { reason: 'NEEDS_ADMIN' },
  });
});

/** Returns a caller whose certificate is from the cluster's CA, but has no identity. */
async function withoutName(certificates: string, directory: string): Promise<TlsCaller> {
  const [ca, cert, key] = [certificatePaths(certificates, 'ca'), join(directory, 'c.pem'), join(directory, 'k.pem')];
  const signing = ['-CA', ca.cert, '-CAkey', ca.key, '-subj', '/CN=nameless', '-days', '1'];
  const creating = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256', '-nodes', '-keyout', key, '-out', cert];
  execFileSync('openssl', ['req', '-x509', ...signing, ...creating], { stdio: 'pipe' });
  return { tls: { ca: readFileSync(ca.cert), cert: readFileSync(cert), key: readFileSync(key) } };
}

t.test('a cluster that turns TLS on gains access control and an administrator, and loses it with TLS', async (t) => {
  const dataDir = testDirectory(t);
  for (const tls of [false, true, false]) {
    const cluster = await startLocalCluster({ stores: 1, dataDir, tls });
    try {
      await cluster.createKeyspace('default');
      await using kv = await connect(cluster.connection);
      await kv.increment('starts');
      t.equal((await cluster.withAdmin((admin) => admin.accessRules())).required, tls);
      if (!tls) continue;
      const stranger = { ...cluster.connection, ...(await withCertificate(cluster, 'stranger')) };
      await assertRejects(t, connect(stranger), { code: 'PERMISSION_DENIED' });
    } finally {
      await cluster.stop();
    }
  }
});
