import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { type ClientHttp2Session, connect as connectHttp2 } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { frameBytesMax } from '../../src/base/limits.js';
import { nodeRuntime } from '../../src/base/node_runtime.js';
import { Prng } from '../../src/base/prng.js';
import { SkerryClient } from '../../src/client/index.js';
import { TlsFiles } from '../../src/net/tls/tls_files.js';
import { encodeFrameHeader, encodePreamble } from '../../src/net/transport/frames/frame_format.js';
import { parseHostPort } from '../../src/net/transport/port/host_port.js';
import { encodeBatchRequest } from '../../src/net/wire/index.js';
import { Mutator } from '../fuzz/mutator.js';
import { clusterFor, eventually } from './support.js';

/*
 * Sends invalid input to every port of a running cluster over more than a thousand connections, while a
 * regular client keeps writing to a replicated shard.
 */

const cluster = await clusterFor(t, { tls: true });
await cluster.createKeyspace('default');
const { tls } = cluster.connection;
if (typeof tls !== 'object') throw new Error('the cluster has certificates');
const { options } = new TlsFiles(tls, nodeRuntime(), () => undefined).current();
const servers = [...cluster.placements, ...cluster.stores];
const ports = servers.flatMap(({ address, ready }) => [address, must(ready.metrics, 'a port for metrics')]);
const open = new Set<Socket | ClientHttp2Session>();
t.teardown(() => {
  for (const connection of open) connection.destroy();
});

function keep<S extends Socket>(socket: S): S {
  open.add(socket);
  socket.on('error', () => undefined).resume();
  socket.once('close', () => open.delete(socket));
  return socket;
}

const dial = (address: string): Socket => keep(connect(must(parseHostPort(address), 'an address')));
/** Connects with a user certificate. */
const dialAs = (address: string): Socket =>
  keep(connectSecurely({ ...must(parseHostPort(address), 'an address'), ...options, ALPNProtocols: ['h2'] }));

/** The start of a TLS handshake: a record that announces 512 bytes. */
const hello = Buffer.from([0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3]);
const http2 = Buffer.concat([
  Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
  // Settings, then the headers of a call.
  Buffer.from('000000040000000000', 'hex'),
  Buffer.from('00000a010400000001', 'hex'),
  Buffer.from('828684410861626364', 'hex'),
]);
const ask = encodeBatchRequest(1, 1, []);
const frames = Buffer.concat([encodePreamble('client'), encodeFrameHeader('data', ask.length), ask]);
const request = Buffer.from('GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n');

const prng = new Prng(1);
const mutator = new Mutator(prng);

/** Each case runs against every port. */
const attacks: Readonly<Record<string, { readonly times: number; readonly run: (address: string) => unknown }>> = {
  'says nothing': { times: 100, run: dial },
  'never ends its handshake': { times: 100, run: (address) => void dial(address).write(hello) },
  'speaks no TLS': { times: 20, run: (address) => void dial(address).write(mutator.pick([http2, frames, request])) },
  'sends one byte a second': {
    times: 20,
    run: (address) => {
      const socket = dialAs(address);
      const bytes = [...mutator.pick([http2, frames, request])];
      const timer = setInterval(() => {
        const byte = bytes.shift();
        if (byte !== undefined) socket.write(Buffer.of(byte));
      }, 1_000);
      socket.once('close', () => clearInterval(timer));
    },
  },
  'begins a frame of the largest size': {
    times: 10,
    run: (address) => {
      const socket = dialAs(address);
      socket.write(Buffer.concat([encodePreamble('client'), encodeFrameHeader('data', frameBytesMax)]));
      const part = Buffer.alloc(1024 * 1024);
      for (let sent = part.length; sent < frameBytesMax; sent += part.length) socket.write(part);
      // Wait until everything but the last part has been sent, or the server has closed the connection.
      return new Promise((resolve) => {
        socket.once('drain', resolve);
        socket.once('close', resolve);
      });
    },
  },
  'begins a call of the largest size': {
    times: 10,
    run: (address) => {
      const { host, port } = must(parseHostPort(address), 'an address');
      const session = connectHttp2(`https://${host}:${port}`, options).on('error', () => undefined);
      open.add(session);
      session.once('close', () => open.delete(session));
      const call = session.request({ ':method': 'POST', ':path': '/skerry.v1.Meta/GetRoutes' });
      const part = Buffer.alloc(1024 * 1024);
      const begin = Buffer.alloc(5);
      begin.writeUInt32BE(frameBytesMax, 1);
      call.on('error', () => undefined).write(begin);
      for (let sent = part.length; sent < frameBytesMax; sent += part.length) call.write(part);
      return new Promise((resolve) => {
        call.once('drain', resolve);
        call.once('close', resolve);
      });
    },
  },
  'sends damaged bytes': {
    times: 50,
    run: (address) => {
      const sample = mutator.pick([http2, frames, request]);
      dialAs(address).end(mutator.bytes(sample, mutator.pick([http2, frames, request])));
    },
  },
};

interface Usage {
  /** The peak memory usage. */
  readonly peakBytes: number;
  readonly descriptors: number;
}

function usageOf(pid: number): Usage {
  const peak = /^VmHWM:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1];
  return { peakBytes: Number(peak) * 1024, descriptors: readdirSync(`/proc/${pid}/fd`).length };
}

/** A store's caches may grow by this much anyway. Without a limit, the incomplete frames would take 640 MiB. */
const grownBytesMax = 512 * 1024 * 1024;

const noProc = existsSync('/proc/self/status') ? false : 'NOT TESTED: memory and descriptors are read from /proc';
t.test('a client is served and memory stays bounded while other connections misbehave', { skip: noProc }, async (t) => {
  const client = await SkerryClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => client.close());
  await client.set('key', '0');
  const before = servers.map(({ pid }) => usageOf(pid));
  let served = 0;
  for (const [name, { times, run }] of Object.entries(attacks)) {
    for (const address of ports) await Promise.all(Array.from({ length: times }, () => run(address)));
    for (let i = 0; i < 20; i++, served++) {
      await client.set('key', String(served));
      t.equal((await client.get('key'))?.toString(), String(served), `${name}: ${served}`);
    }
  }
  for (const [i, { name, pid }] of servers.entries()) {
    const grown = usageOf(pid).peakBytes - (before[i]?.peakBytes ?? 0);
    t.ok(grown < grownBytesMax, `${name} has grown by ${Math.round(grown / 2 ** 20)} MiB`);
  }
  for (const connection of open) connection.destroy();
  await eventually('all descriptors are free again', () =>
    servers.every(({ pid }, i) => usageOf(pid).descriptors <= (before[i]?.descriptors ?? 0) + 20) ? true : null,
  );
});
