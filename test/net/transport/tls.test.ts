import { once } from 'node:events';
import { appendFile, cp, readFile, rm, writeFile } from 'node:fs/promises';
import { get } from 'node:https';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { TLSSocket } from 'node:tls';
import type { handleUnaryCall } from '@grpc/grpc-js';
import { Registry } from '@prometheus-io/client';
import t from 'tap';
import { identityUri, type Identity } from '../../../src/model/identity.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { loadServerTls, type ServerTlsSetup } from '../../../src/server/tls_settings.js';
import type { RpcChannel } from '../../../src/net/rpc/channel.js';
import { dialGrpc } from '../../../src/net/rpc/grpc_channel.js';
import { TlsDialler } from '../../../src/net/tls/tls_dialler.js';
import { TlsFiles, type TlsSources } from '../../../src/net/tls/tls_files.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { parseStreamKind, type StreamKind } from '../../../src/net/transport/frames/frame_format.js';
import { TcpStream } from '../../../src/net/transport/frames/tcp_stream.js';
import { TcpTransport } from '../../../src/net/transport/frames/tcp_transport.js';
import { handshakeWaitMsMax, unauthenticatedFrameBytesMax } from '../../../src/net/transport/limits.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import { dial } from '../../../src/net/transport/port/host_port.js';
import { startMetricsServer } from '../../../src/net/transport/port/metrics.js';
import { PortListener } from '../../../src/net/transport/port/port_listener.js';
import { getCallIdentity, TlsAcceptor } from '../../../src/net/transport/port/tls_acceptor.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { dialRaw } from './support/raw.js';
import { echoMethod, echoService } from './support/echo.js';
import { testDirectory } from '../../support/test_directory.js';
import { furtherTest } from '../../support/rounds.js';

const runtime = nodeRuntime();
const directory = testDirectory(t);
/** The directories of trusted certificates, certificates from another CA, and expired certificates. */
const [ours, strange, old] = ['ours', 'strange', 'old'].map((name) => join(directory, name)) as [
  string,
  string,
  string,
];
const users = ['ada'];
const hosts = ['localhost', '127.0.0.1'];
await writeCertificates({ directory: ours, hosts, users, days: 1 });
// Key generation is slow, so all sets share the same keys.
for (const other of [strange, old]) await cp(ours, other, { recursive: true });
await writeCertificates({ directory: old, hosts, users, days: -1 });
for (const name of ['ca.pem', 'ca-key.pem']) await rm(join(strange, name));
await writeCertificates({ directory: strange, hosts, users, days: 1 });

const ca = certificatePaths(ours, 'ca').cert;

function serverTls(changes: object = {}, role: 'store' | 'placement' = 'store'): ServerTlsSetup {
  const tls = { ca, ...certificatePaths(ours, role), requireCertificate: true, minVersion: '1.3' as const, ...changes };
  const both = loadServerTls({ tls, insecure: false }, role, runtime, silentLogger);
  if (both === null) throw new Error('there is a certificate');
  return both;
}

function dialler(sources: TlsSources | null): TlsDialler | null {
  return sources === null ? null : new TlsDialler(new TlsFiles(sources, runtime, () => undefined), 'any');
}

interface Port {
  readonly address: string;
  /** The identities of the callers, as the port determined them. */
  readonly identities: Identity[];
}

interface Owner {
  teardown(fn: () => unknown): unknown;
}

/** Starts a port that echoes frames and gRPC calls. */
async function listen(test: Owner, tls: ServerTlsSetup | null): Promise<Port> {
  const identities: Identity[] = [];
  const server = await startGrpcServer({
    address: '127.0.0.1:0',
    services: [echoService],
    tls: tls?.accepting,
    serverOnlyMethods: [echoMethod.forServers.path],
    acceptFrames: (socket, preamble, identity) => {
      identities.push(identity);
      const stream = new TcpStream(socket, parseStreamKind(preamble) ?? 'client', runtime);
      stream.listen({ frame: (bytes) => void stream.write(bytes), drained: () => undefined, closed: () => undefined });
    },
    closeGraceMs: 0,
  });
  test.teardown(() => server.close());
  return { address: `127.0.0.1:${server.port}`, identities };
}

/** Sends a frame and resolves with the response or the reason for the failure. */
function frameTo(address: string, sources: TlsSources | null, kind: StreamKind = 'client'): Promise<string> {
  return new Promise((resolve) => {
    const stream = new TcpStream(dial(address, dialler(sources)), kind, runtime);
    const over = (text: string): void => {
      resolve(text);
      stream.destroy();
    };
    stream.listen({
      frame: (bytes) => over(bytes.toString()),
      drained: () => undefined,
      closed: ({ reason }) => over(reason),
    });
    stream.write(Buffer.from('hello'));
  });
}

/** Makes a gRPC call and resolves with the response or the reason for the failure. */
async function callTo(address: string, sources: TlsSources | null, method = echoMethod.any): Promise<string> {
  const channel = dialGrpc(runtime, dialler(sources))(address);
  try {
    const unreachable = await channel.connected(10_000);
    if (unreachable !== null) return unreachable;
    return (await channel.unary(method, Buffer.from('hello'), { timeoutMs: 10_000 })).toString();
  } catch (error) {
    return String(error);
  } finally {
    channel.close();
  }
}

const ada = { ca, ...certificatePaths(ours, 'user-ada') };
const store = { ca, ...certificatePaths(ours, 'store') };

t.test('a caller with a certificate is served and identified by its name', async (t) => {
  const { address, identities } = await listen(t, serverTls());
  t.equal(await frameTo(address, ada), 'hello');
  t.equal(await callTo(address, ada), 'hello');
  t.strictSame(identities, [{ kind: 'user', name: 'ada' }]);
  t.equal(identityUri({ kind: 'user', name: 'ada' }), 'skerry://user/ada');
});

t.test('a caller without a valid certificate receives only the rejection reason', async (t) => {
  const { address, identities } = await listen(t, serverTls());
  const refused: [string, TlsSources | null, RegExp][] = [
    ['no TLS', null, /this port requires TLS: connect with `tls`/],
    ['no certificate', { ca }, /requires a client certificate: connect with `cert` and `key`/],
    ['another authority', { ca, ...certificatePaths(strange, 'user-ada') }, /does not accept the certificate/],
    ['another authority of servers', { ca, ...certificatePaths(strange, 'store') }, /does not accept the certificate/],
    ['an expired certificate', { ca, ...certificatePaths(old, 'user-ada') }, /does not accept.*CERT_HAS_EXPIRED/],
  ];
  for (const [name, sources, reason] of refused) {
    assertMatch(t, await frameTo(address, sources), reason, `a frame with ${name}`);
    assertMatch(t, await callTo(address, sources), reason, `a call with ${name}`);
    assertMatch(t, await frameTo(address, sources, 'exchange'), reason, `as a host with ${name}`);
  }
  t.strictSame(identities, []);
});

t.test('only servers of the same role can use Raft, and only servers can make server-only calls', async (t) => {
  const { address, identities } = await listen(t, serverTls());
  const otherIdentities = [ada, { ca, ...certificatePaths(ours, 'placement') }];
  for (const kind of ['exchange', 'snapshot'] as const) {
    for (const sources of otherIdentities)
      t.match(await frameTo(address, sources, kind), /only servers with the role store/);
    t.equal(await frameTo(address, store, kind), 'hello');
  }
  t.strictSame(new Set(identities.map(({ kind }) => kind)), new Set(['server']));
  t.match(await callTo(address, ada, echoMethod.forServers), /PERMISSION_DENIED: only servers may do this/);
  t.equal(await callTo(address, store, echoMethod.forServers), 'hello');
});

t.test('the client CA cannot issue server certificates', async (t) => {
  // The store certificate is issued by the CA that is trusted only for clients.
  const { address } = await listen(t, serverTls({ clientCa: certificatePaths(strange, 'ca').cert }));
  t.equal(await frameTo(address, { ca, ...certificatePaths(strange, 'user-ada') }), 'hello');
  t.match(await frameTo(address, { ca, ...certificatePaths(strange, 'store') }), /cannot be issued by the client CA/);
  t.equal(await frameTo(address, store, 'exchange'), 'hello');
});

t.test('a client accepts only a server whose certificate matches the dialled address', async (t) => {
  const right = await listen(t, serverTls());
  const elsewhere = join(directory, 'elsewhere');
  await cp(ours, elsewhere, { recursive: true });
  await writeCertificates({ directory: elsewhere, hosts: ['store1'], users: [], days: 1 });
  const wrongName = await listen(t, serverTls(certificatePaths(elsewhere, 'store')));
  const expired = await listen(t, serverTls(certificatePaths(old, 'store')));
  const asServer = await listen(t, serverTls(certificatePaths(ours, 'user-ada')));
  const plain = await listen(t, null);
  const untrusted: [string, TlsSources, RegExp][] = [
    [wrongName.address, ada, /does not name 127.0.0.1, but URI:skerry:..store, DNS:store1/],
    [right.address, { ...ada, ca: certificatePaths(strange, 'ca').cert }, /CA that is not in `ca`/],
    [expired.address, ada, /its certificate has expired/],
    [asServer.address, ada, /purpose|presented a user certificate/],
    [plain.address, ada, /it does not use TLS: connect without `tls`/],
  ];
  for (const [address, sources, reason] of untrusted) {
    assertMatch(t, await frameTo(address, sources), reason);
    assertMatch(t, await callTo(address, sources), reason);
  }
  for (const { identities } of [wrongName, expired, asServer, plain]) t.strictSame(identities, []);
});

t.test('a server accepts only a server with the expected role', async (t) => {
  const { address } = await listen(t, serverTls());
  const connected = async (role: 'store' | 'placement'): Promise<string | null> => {
    const channel = dialGrpc(runtime, serverTls().dialling(role))(address);
    t.teardown(() => channel.close());
    return channel.connected(10_000);
  };
  t.equal(await connected('store'), null);
  t.match(await connected('placement'), /does not have the expected role .skerry:..placement/);
});

t.test('clients with tokens can connect without a certificate if the configuration allows it', async (t) => {
  const { address, identities } = await listen(t, serverTls({ requireCertificate: false }));
  t.equal(await frameTo(address, { ca }), 'hello');
  t.strictSame(identities, [{ kind: 'anonymous' }]);
  t.match(await frameTo(address, { ca }, 'exchange'), /only servers with the role store/);
});

t.test('a client without a certificate sends only small frames until its token is accepted', async (t) => {
  const transport = new TcpTransport({ hostId: 1, clusterId: 7, incarnation: 1, runtime, logger: silentLogger });
  const acceptFrames = transport.acceptor((stream) => {
    stream.listen({
      frame: (bytes) => {
        if (bytes.toString() === 'token') stream.allowLargeFrames();
        stream.write(Buffer.from(`${bytes.length} bytes`));
      },
      drained: () => undefined,
      closed: () => undefined,
    });
  });
  const settings = { address: '127.0.0.1:0', services: [], closeGraceMs: 0, acceptFrames };
  const server = await startGrpcServer({ ...settings, tls: serverTls({ requireCertificate: false }).accepting });
  t.teardown(async () => {
    await transport.close();
    await server.close();
  });
  const received = async (sources: TlsSources, frames: readonly Buffer[]): Promise<string[]> => {
    const stream = new TcpStream(dial(`127.0.0.1:${server.port}`, dialler(sources)), 'client', runtime);
    const answers: string[] = [];
    await new Promise<void>((resolve) => {
      stream.listen({
        frame: (bytes) => {
          if (answers.push(bytes.toString()) === frames.length) resolve();
        },
        drained: () => undefined,
        closed: ({ reason }) => resolve(void answers.push(reason)),
      });
      for (const frame of frames) stream.write(frame);
    });
    stream.destroy();
    return answers;
  };
  const [small, large] = [unauthenticatedFrameBytesMax, unauthenticatedFrameBytesMax + 1].map((size) =>
    Buffer.alloc(size),
  ) as [Buffer, Buffer];
  const rejection = 'a frame of 4097 bytes exceeds the limit of 4096: the client has not presented a valid token';
  t.strictSame(await received({ ca }, [small, large]), ['4096 bytes', rejection]);
  t.strictSame(await received({ ca }, [Buffer.from('token'), large]), ['5 bytes', '4097 bytes']);
  t.strictSame(await received(ada, [large]), ['4097 bytes'], 'with a certificate');
});

t.test('incomplete handshakes time out, as do clients that stay silent after the handshake', async (t) => {
  const clock = new VirtualClock();
  const virtual = new VirtualRuntime(clock, 1);
  // The event loop is real, so that handshakes start.
  const virtualTimers = { ...runtime, nowMs: () => virtual.nowMs(), after: virtual.after.bind(virtual) };
  const listener = new PortListener({ runtime: virtualTimers, logger: silentLogger, tls: serverTls().accepting });
  let accepted = 0;
  const unexpectedCall = (): void => {
    accepted++;
  };
  listener.serve({ acceptFrames: unexpectedCall, acceptOther: unexpectedCall });
  await listener.listen('127.0.0.1:0');
  const address = `127.0.0.1:${listener.port}`;
  t.teardown(() => listener.close());
  const closed: Promise<unknown>[] = [];
  // The client starts a 512-byte record and never completes it.
  for (const begun of [[], [0x16], [0x16, 3, 1, 2, 0, 1]]) {
    const socket = dialRaw(address);
    closed.push(new Promise((resolve) => socket.once('close', resolve)));
    socket.on('error', () => undefined).resume();
    await new Promise((resolve) => socket.write(Buffer.from(begun), resolve));
  }
  const silent = dial(address, dialler(ada));
  closed.push(new Promise((resolve) => silent.once('close', resolve)));
  silent.on('error', () => undefined).resume();
  await once(silent, 'secureConnect');
  await clock.advance(10_000);
  await Promise.all(closed);
  t.equal(accepted, 0);
});

t.test('a revoked key is rejected in every certificate, and its open connections are closed', async (t) => {
  const revoked = join(directory, 'revoked.pem');
  await writeFile(revoked, '');
  const { address } = await listen(t, serverTls({ revoked }));
  const open = new TcpStream(dial(address, dialler(ada)), 'client', runtime);
  const ended = new Promise<string>((resolve) => {
    open.listen({ frame: () => undefined, drained: () => undefined, closed: ({ reason }) => resolve(reason) });
  });
  t.equal(await frameTo(address, ada), 'hello');
  // Revoke the same key through a certificate with another validity period.
  await appendFile(revoked, await readFile(certificatePaths(old, 'user-ada').cert));
  t.match(await ended, /closed|ended|reset/i);
  t.match(await frameTo(address, ada), /the key of this certificate was revoked/);
  t.equal(await frameTo(address, store), 'hello', 'other users are not affected');
  // In the other direction, a client rejects a server whose key is revoked.
  const withRevocation = { ...ada, revoked: certificatePaths(ours, 'store').cert };
  t.match(await frameTo(address, withRevocation), /its key was revoked/);
});

furtherTest(
  t,
  'gRPC calls convert the certificate once per connection, and a revocation still ends them',
  async (t) => {
    const revoked = join(directory, 'revoked_later.pem');
    await writeFile(revoked, '');
    const echo: handleUnaryCall<Buffer, Buffer> = (call, respond) =>
      respond(null, Buffer.from(JSON.stringify(getCallIdentity(call))));
    const server = await startGrpcServer({
      address: '127.0.0.1:0',
      services: [{ ...echoService, implementation: { echo, echoForServers: echo } }],
      tls: serverTls({ revoked }).accepting,
      closeGraceMs: 0,
    });
    t.teardown(() => server.close());
    const address = `127.0.0.1:${server.port}`;
    const open = (sources: TlsSources): RpcChannel => {
      const channel = dialGrpc(runtime, dialler(sources))(address);
      t.teardown(() => channel.close());
      return channel;
    };
    const identify = (channel: RpcChannel): Promise<string> =>
      channel.unary(echoMethod.any, Buffer.alloc(0), { timeoutMs: 10_000 }).then(String, String);
    const [ofAda, ofStore] = [open(ada), open(store)];
    for (const channel of [ofAda, ofStore]) t.equal(await channel.connected(10_000), null);
    const expected = ['{"kind":"user","name":"ada"}', '{"kind":"server","role":"store"}'];
    const { getPeerCertificate } = TLSSocket.prototype as { getPeerCertificate: (this: TLSSocket) => unknown };
    const conversions = t.capture(TLSSocket.prototype, 'getPeerCertificate', getPeerCertificate);
    const third = open(ada);
    t.equal(await third.connected(10_000), null);
    t.equal(await identify(third), expected[0]);
    t.ok(conversions().length > 0, 'the first call converts the certificate');
    for (let call = 0; call < 3; call++) t.equal(await identify(third), expected[0]);
    t.equal(conversions().length, 0, 'later calls do not');
    t.strictSame([await identify(ofAda), await identify(ofStore)], expected, 'each connection has its own identity');
    const expired = { ca, ...certificatePaths(old, 'user-ada') };
    t.match(await callTo(address, expired), /CERT_HAS_EXPIRED/, 'the same key is checked again on a new connection');

    await appendFile(revoked, await readFile(ada.cert));
    while (!(await identify(ofAda)).includes('revoked')) await sleep(20);
    t.equal(await identify(ofStore), expected[1], 'the reload leaves other connections open');
  },
);

t.test('a closed connection has an empty certificate, because grpc-js cannot handle null', async (t) => {
  const acceptor = new TlsAcceptor(serverTls().accepting, runtime);
  t.teardown(() => acceptor.close());
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => server.close());
  await once(server, 'listening');
  const client = dial(`127.0.0.1:${(server.address() as AddressInfo).port}`, dialler(ada));
  client.on('error', () => undefined);
  t.teardown(() => client.destroy());
  const [accepted] = (await once(server, 'connection')) as [Socket];
  const socket = await new Promise<TLSSocket>((resolve) => acceptor.accept(accepted, resolve));
  socket.destroy();
  t.strictSame(socket.getPeerCertificate(), {});
});

t.test('one handshake starts per event loop iteration, and connections that wait too long are closed', async (t) => {
  const turns: (() => void)[] = [];
  let nowMs = 0;
  const stepped = { ...runtime, nowMs: () => nowMs, nextTurn: (turn: () => void) => void turns.push(turn) };
  const acceptor = new TlsAcceptor(serverTls().accepting, stepped);
  t.teardown(() => acceptor.close());
  const server = createServer();
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const outcomes: Promise<string>[] = [];
  for (let i = 0; i < 3; i++) {
    const accepted = once(server, 'connection') as Promise<[Socket]>;
    const client = dial(`127.0.0.1:${(server.address() as AddressInfo).port}`, dialler(ada));
    t.teardown(() => client.destroy());
    const outcome = (name: string): Promise<string> => new Promise((resolve) => client.once(name, () => resolve(name)));
    client.on('error', () => undefined);
    outcomes.push(Promise.race([outcome('secureConnect'), outcome('close')]));
    const [socket] = await accepted;
    // The owner of a connection handles its errors, and the teardown can reset this one.
    acceptor.accept(socket, (secured) => secured.on('error', () => undefined));
  }
  t.equal(turns.length, 1);
  turns.shift()?.();
  t.equal(await outcomes[0], 'secureConnect');
  t.equal(turns.length, 1, 'the others wait');
  nowMs = handshakeWaitMsMax + 1;
  turns.shift()?.();
  t.strictSame(await Promise.all(outcomes), ['secureConnect', 'close', 'close']);
  t.equal(turns.length, 0);
});

t.test('the metrics port requires a client certificate', async (t) => {
  const server = await startMetricsServer('127.0.0.1:0', new Registry(), silentLogger, serverTls().accepting);
  t.teardown(() => server.close());
  const ask = (sources: TlsSources): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const { options } = new TlsFiles(sources, runtime, () => undefined).current();
      const request = get(`https://${server.address}/metrics`, { ...options, agent: false });
      request.on('error', reject).on('response', (response) => resolve(response.resume().statusCode));
    });
  t.equal(await ask(ada), 200);
  await assertRejects(t, ask({ ca }), { code: 'ECONNRESET' });
  await assertRejects(t, ask({ ca, ...certificatePaths(strange, 'user-ada') }), { code: 'ECONNRESET' });
});
