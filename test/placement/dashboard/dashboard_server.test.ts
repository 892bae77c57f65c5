import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { readFileSync } from 'node:fs';
import { request as httpRequest } from 'node:http';
import { get } from 'node:https';
import type { Socket } from 'node:net';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import type { Overview, StoreList } from '../../../src/model/dashboard_responses.js';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { DashboardService } from '../../../src/gen/skerry/v1/dashboard.js';
import { parseHostPort } from '../../../src/net/transport/port/host_port.js';
import { loadServerTls } from '../../../src/server/tls_settings.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { startDashboardServer } from '../../../placement/dashboard/dashboard_server.js';
import { dashboardService } from '../../../placement/dashboard/dashboard_service.js';
import { local, type UnaryContext } from '../../../placement/calls/unary.js';
import { GuardedWorld } from '../../access/support/guarded_world.js';
import { testDirectory } from '../../support/test_directory.js';

interface Reply {
  readonly status: number;
  readonly headers: Readonly<Record<string, unknown>>;
  readonly body: string;
}

const guarded = await GuardedWorld.start();
const [placement] = guarded.world.cluster.placements;
const member = must(placement?.member, 'a placement member');
const page = { type: 'text/html; charset=utf-8', content: Buffer.from('<p>') };
const address = '127.0.0.1:0';
const assets = new Map([['/', page]]);
const memberAddress = 'placement-1:4000';
const { net } = guarded.world.cluster.environment;
const handlers = dashboardService(member, net.rpc.dial(memberAddress, must(placement?.runtime, 'a clock')));
const server = await startDashboardServer({ address, tls: null, member, memberAddress, assets, handlers });
t.teardown(() => server.close());

function ask(path: string, headers: Readonly<Record<string, string>> = {}, method = 'GET'): Promise<Reply> {
  const { host, port } = must(parseHostPort(server.address), 'an address');
  return new Promise((resolve, reject) => {
    const request = httpRequest({ host, port, path, method, headers, agent: false }, (response) => {
      let body = '';
      response.setEncoding('utf8').on('data', (text: string) => (body += text));
      response.on('end', () => resolve({ status: response.statusCode ?? 0, headers: response.headers, body }));
    });
    request.on('error', reject).end();
  });
}

const bearer = (token: string): Record<string, string> => ({ authorization: `Bearer ${token}` });

t.test('the dashboard requires permission to read the cluster', async (t) => {
  const reader = await guarded.user('reader', [Permission.READ]);
  const watcher = await guarded.user('watcher', [Permission.CLUSTER_READ]);
  const pages = ['overview', 'stores', 'store?store=1', 'keys', 'shard?shard=1', 'moves'];
  for (const path of pages.map((name) => `/api/${name}`)) {
    t.equal((await ask(path)).status, 401, path);
    t.equal((await ask(path, bearer('skerry_guessed'))).status, 401, path);
    t.equal((await ask(path, { authorization: 'Bearer \xe9' })).status, 401, path);
    t.equal((await ask(path, bearer(reader.token))).status, 403, path);
    const { status, body } = await ask(path, bearer(watcher.token));
    t.ok(status === 200 || status === 404, `${path}: ${status} ${body}`);
  }
  t.equal((await ask('/api/data', bearer(watcher.token))).status, 403, 'the keys are not the cluster');
  const { body } = await ask('/api/overview', bearer(watcher.token));
  const { health, storesUp, stores } = JSON.parse(body) as Overview;
  t.strictSame([health, storesUp], ['sound', stores]);
  const found = JSON.parse((await ask('/api/stores?find=store%202', bearer(watcher.token))).body) as StoreList;
  t.strictSame(
    found.stores.map(({ storeId }) => storeId),
    [2],
  );
});

t.test('rejects cross-site requests and unknown host names', async (t) => {
  const admin = bearer(guarded.adminToken);
  t.equal((await ask('/', { host: 'evil.example:4002' })).status, 421, 'DNS that points here');
  t.equal((await ask('/api/overview', { ...admin, host: 'evil.example' })).status, 421);
  for (const host of ['127.0.0.1:9', '[::1]:9', 'localhost', 'LOCALHOST:80', 'placement-1:9']) {
    t.equal((await ask('/api/overview', { ...admin, host })).status, 200, host);
  }
  for (const site of ['cross-site', 'same-site']) {
    t.equal((await ask('/api/overview', { ...admin, 'sec-fetch-site': site })).status, 403, site);
  }
  const { headers } = await ask('/api/overview', admin);
  t.equal(headers['access-control-allow-origin'], undefined);
  t.equal(headers['cross-origin-resource-policy'], 'same-origin');
});

t.test("the content security policy allows only this server's files", async (t) => {
  const { status, headers, body } = await ask('/');
  t.strictSame([status, headers['content-type'], body], [200, page.type, '<p>']);
  const policy = String(headers['content-security-policy']);
  t.match(policy, /default-src 'none'; script-src 'self'; style-src 'self';/);
  t.notMatch(policy, /unsafe|http|\*|data:/);
  t.equal(headers['x-content-type-options'], 'nosniff');
});

t.test('rejects methods other than GET and HEAD, and paths outside the dashboard', async (t) => {
  for (const method of ['POST', 'PUT', 'DELETE']) t.equal((await ask('/api/overview', {}, method)).status, 405, method);
  for (const path of [
    '/package.json',
    '/../package.json',
    '/%2e%2e/package.json',
    '//etc/passwd',
    '//',
    '*[',
    '*:99999',
    'http://[',
    '/api/',
    '/api/toString',
  ]) {
    const { status } = await ask(path, bearer(guarded.adminToken));
    t.ok(status === 404 || status === 400, `${path}: ${status}`);
  }
  t.equal((await ask('/api/keys?by=none', bearer(guarded.adminToken))).status, 400);
  t.equal((await ask('/api/shard?shard=999999', bearer(guarded.adminToken))).status, 404);
});

t.test('a request keeps its identity for the leader after the browser has disconnected', async (t) => {
  const directory = testDirectory(t);
  await writeCertificates({ directory, hosts: ['127.0.0.1'], users: ['ada'], days: 1 });
  await guarded.user('ada', [Permission.CLUSTER_READ]);
  const ca = certificatePaths(directory, 'ca').cert;
  const files = {
    ca,
    ...certificatePaths(directory, 'placement'),
    requireCertificate: true,
    minVersion: '1.3' as const,
  };
  const tls = must(loadServerTls({ tls: files, insecure: false }, 'placement', nodeRuntime(), silentLogger), 'TLS');
  const contexts: UnaryContext[] = [];
  const look = local(member, DashboardService.look, (_request, context) => {
    contexts.push(context);
    browser.destroy();
    return new Promise(() => undefined);
  });
  const options = { address, tls: tls.accepting, member, memberAddress, assets, handlers: { look } };
  const secure = await startDashboardServer(options);
  t.teardown(() => secure.close());
  const disconnected = new Promise((resolve) => {
    const onRequest = (event: unknown): void => void (event as { socket: Socket }).socket.once('close', resolve);
    subscribe('http.server.request.start', onRequest);
    t.teardown(() => unsubscribe('http.server.request.start', onRequest));
  });
  const { cert, key } = certificatePaths(directory, 'user-ada');
  const credentials = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
  const browser = get(`https://${secure.address}/api/overview`, { ...credentials, agent: false });
  await Promise.all([disconnected, new Promise((resolve) => browser.once('error', resolve))]);
  await new Promise(setImmediate);
  t.strictSame(
    contexts.map((context) => context.headers()['skerry-caller']),
    ['{"kind":"user","name":"ada"}'],
  );
});
