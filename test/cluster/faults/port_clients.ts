import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { Prng } from '../../../src/base/prng.js';
import { AdminClient } from '../../../src/client/index.js';
import { pick } from './network.js';
import { clientSettings, runWorkload } from './workload.js';

/** Clients with short timeouts for the Redis, Deno KV, dashboard and metrics ports. Each request dials again. */

const { seed, tls, ports, placement } = clientSettings();
const random = new Prng(seed);
const credentials = tls && { ca: readFileSync(tls.ca), cert: readFileSync(tls.cert), key: readFileSync(tls.key) };

/** Deno KV always sends a token, which takes precedence over the certificate, so with TLS it must be valid. */
async function createToken(): Promise<string> {
  if (tls === undefined) return 'any';
  using admin = await AdminClient.connect({ placement: [...placement], tls, timeoutMs: 120_000 });
  return (await admin.createToken('admin')).token;
}
const token = await createToken();

class RequestFailed extends Error {}

/** Sends a request and passes what has arrived of the response to `receive`. */
type Exchange = (socket: Socket, receive: (text: string) => void) => void;

async function request(address: string, alpn: string, exchange: Exchange, expected: RegExp): Promise<void> {
  const [host = '', port = ''] = address.split(':');
  const target = { host, port: Number(port) };
  const socket = credentials ? connectTls({ ...target, ...credentials, ALPNProtocols: [alpn] }) : connect(target);
  let response = '';
  let timer: NodeJS.Timeout | undefined;
  try {
    await new Promise<void>((resolve, reject) => {
      const fail = (reason: string): void =>
        reject(new RequestFailed(`${reason}; received: ${response.slice(0, 200)}`));
      timer = setTimeout(() => fail('timed out'), pick(random, [20, 1_000, 6_000, 6_000]));
      socket.on('error', ({ message }: Error) => fail(message)).on('close', () => fail('the connection was closed'));
      socket.once(credentials ? 'secureConnect' : 'connect', () => {
        exchange(socket, (text) => expected.test((response += text)) && resolve());
      });
    });
  } finally {
    clearTimeout(timer);
    socket.destroy();
  }
}

function sendText(text: string): Exchange {
  return (socket, receive) => socket.on('data', (chunk: Buffer) => receive(chunk.toString('latin1'))).write(text);
}

const describeDatabase: Exchange = (socket, receive) => {
  const session = connectHttp2('http://skerry', { createConnection: () => socket });
  const stream = session.request({ ':method': 'POST', ':path': '/', authorization: `Bearer ${token}` });
  for (const emitter of [session, stream]) emitter.on('error', (error: Error) => socket.destroy(error));
  stream.on('data', (chunk: Buffer) => receive(chunk.toString())).end('{"supportedVersions":[3]}');
};

const get = (path: string): Exchange => sendText(`GET ${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`);
const redisCommands = sendText('SET greeting hello\r\nPUBLISH news hello\r\n');
const requests = {
  redis: (address: string) => request(address, 'redis', redisCommands, /^\+OK\r\n:0\r\n/),
  denoKv: (address: string) => request(address, 'h2', describeDatabase, /databaseId/),
  dashboard: (address: string) => request(address, 'http/1.1', get('/api/overview'), /^HTTP\/1.1 200/),
  metrics: (address: string) => request(address, 'http/1.1', get('/metrics'), /^HTTP\/1.1 200/),
};

const activities = (Object.keys(requests) as (keyof typeof requests)[]).flatMap((kind) =>
  ports[kind].map((address) => [`${kind} at ${address}`, () => requests[kind](address)] as const),
);

runWorkload({
  activities: Object.fromEntries(activities),
  intervalMs: 700,
  isExpected: (error) => error instanceof RequestFailed,
  close: () => Promise.resolve(),
});
