import type { Prng } from '../../../src/base/prng.js';
import { encodeKey } from '../../../src/frontends/deno_kv/kv/key_codec.js';
import * as deno from '../../../src/gen/skerry/deno/v1/kv_connect.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import { encodeFrameHeader, encodePreamble } from '../../../src/net/transport/frames/frame_format.js';
import { encodeBatchRequest, OpKind } from '../../../src/net/wire/index.js';
import { MessageMaker } from '../message_maker.js';
import { Mutator } from '../mutator.js';
import { http2Requests, type Message, withOddHeaders } from './http2_input.js';
import { pick } from './packets.js';

/* Generates what a client sends on one connection, as a list of the protocol's units. */

/** The ids that a request needs to get past the servers' first checks. */
export interface ClusterIds {
  readonly clusterId: number;
  /** A shard that the fuzzer may write to. */
  readonly shard: { readonly shardId: number; readonly confVer: number; readonly version: number };
  readonly denoDatabaseId: string;
}

export type Generator = (prng: Prng, ids: ClusterIds) => Buffer[];

const several = <T>(prng: Prng, make: () => T): T[] => Array.from({ length: prng.int(1, 5) }, make);

/** None of these calls reconfigures the cluster, so the regular client must stay unaffected. */
const skerryCalls = [
  ...['Get', 'Set', 'Scan', 'BatchGet', 'Batch'].map((method) => `/skerry.v1.Kv/${method}`),
  ...['Get', 'Put', 'Delete', 'Increment', 'Range', 'Write', 'Watch', 'Changes', 'Lock'].map(
    (method) => `/skerry.gateway.v1.Gateway/${method}`,
  ),
  ...['GetClusterInfo', 'ListRoutes', 'WatchRoutes'].map((method) => `/skerry.v1.Placement/${method}`),
  ...['/skerry.v1.Metadata/Get', '/skerry.v1.Members/List', '/skerry.v1.Admin/ListStores'],
];
const otherCalls = [
  '/grpc.health.v1.Health/Check',
  '/grpc.health.v1.Health/Watch',
  '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
  '/no.Such/Method',
];
/** A reflection request for the list of services. The health service reads it as an empty request. */
const listServices = Buffer.from('3a00', 'hex');

const grpc: Generator = (prng, { clusterId, shard }) => {
  const known = { clusterId: [clusterId], shardId: [shard.shardId], keyspace: ['fuzz'], keyspaceId: [0] };
  return http2Requests(prng, () => {
    const path = pick(prng, [...skerryCalls, ...otherCalls]);
    const valid = skerryCalls.includes(path) ? new MessageMaker(prng, known).request(path) : listServices;
    const message = frameMessage(valid);
    const body = pick(prng, [
      message,
      message,
      Buffer.concat([message, message]),
      new Mutator(prng).bytes(message, valid),
    ]);
    return { headers: { ':path': path, 'content-type': 'application/grpc', te: 'trailers' }, body };
  });
};

export function dataFrame(payload: Buffer): Buffer {
  return Buffer.concat([encodeFrameHeader('data', payload.length), payload]);
}

const frames: Generator = (prng, { clusterId, shard }) => {
  const maker = new MessageMaker(prng);
  const batch = (): Buffer => {
    const ops = several(prng, () => {
      const [kind, body] = pick(prng, [
        [OpKind.get, maker.key()],
        [OpKind.scan, maker.message('ScanOp')],
        [OpKind.watch, maker.message('ScanOp')],
        [OpKind.watchMore, maker.message('WatchMore')],
        [OpKind.write, maker.message('WriteCommand')],
      ] as const);
      return { id: prng.int(0, 9), kind, body, ...shard, timeoutMs: 100, consistency: 0, allowForward: false };
    });
    return dataFrame(encodeBatchRequest(clusterId, 0, ops, prng.chance(0.1) ? 'no token' : null));
  };
  const others = [encodeFrameHeader('alive', 0), encodeFrameHeader('rejection', 0), encodeFrameHeader('data', 2 ** 31)];
  return [
    encodePreamble(pick(prng, ['client', 'client', 'client', 'exchange', 'snapshot'] as const)),
    ...several(prng, () => (prng.chance(0.8) ? batch() : pick(prng, others))),
  ];
};

const redisCommands = [
  ...['PING', 'HELLO 3', 'AUTH a', 'RESET', 'QUIT', 'SELECT 1', 'CLIENT REPLY OFF', 'CLIENT LIST', 'INFO'],
  ...['SET a 1', 'GET a', 'INCR a', 'MGET a b', 'SCAN 0', 'MULTI', 'EXEC', 'WATCH a', 'EVAL return(1) 0'],
  ...[
    'BLPOP l 0',
    'LPUSH l x',
    'LTRIM l 0 9',
    'XREAD BLOCK 0 STREAMS s $',
    'SUBSCRIBE c',
    'PSUBSCRIBE *',
    'PUBLISH c m',
  ],
];

const redis: Generator = (prng) =>
  [...several(prng, () => pick(prng, redisCommands)), pick(prng, redisCommands)].map((line) => {
    const words = line.split(' ');
    const array = `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
    return Buffer.from(prng.chance(0.8) ? array : `${line}\r\n`);
  });

function http1Requests(prng: Prng, makeRequest: () => Message): Buffer[] {
  return several(prng, () => {
    const { headers: all, body } = withOddHeaders(prng, makeRequest());
    const { ':method': method = 'POST', ':path': path = '/', ...headers } = all;
    const framing = pick(prng, [
      { 'content-length': String(body.length) },
      { 'content-length': String(body.length) },
      { 'transfer-encoding': 'chunked' },
      { connection: 'upgrade', upgrade: 'h2c' },
    ]);
    const lines = Object.entries({ host: 'localhost', ...framing, ...headers }).map((field) => field.join(': '));
    const head = `${[`${method} ${path} HTTP/${pick(prng, ['1.1', '1.1', '1.0'])}`, ...lines].join('\r\n')}\r\n\r\n`;
    const chunked = [Buffer.from(`${body.length.toString(16)}\r\n`), body, Buffer.from('\r\n0\r\na: b\r\n\r\n')];
    return [Buffer.from(head, 'latin1'), ...('transfer-encoding' in framing ? chunked : [body])];
  }).flat();
}

const key = encodeKey(['a']);
const mutation = { key, value: { data: key, encoding: deno.Encoding.BYTES }, kind: deno.MutationKind.SET };
const range = { start: key, end: Buffer.of(0xff), limit: 1 };
const denoBodies = Object.entries({
  '/': Buffer.from('{"supportedVersions":[3]}'),
  '/data/snapshot_read': deno.SnapshotRead.encode(deno.SnapshotRead.fromPartial({ ranges: [range] })).finish(),
  '/data/atomic_write': deno.AtomicWrite.encode(deno.AtomicWrite.fromPartial({ mutations: [mutation] })).finish(),
  '/data/watch': deno.Watch.encode(deno.Watch.fromPartial({ keys: [{ key }] })).finish(),
});

const denoKv: Generator = (prng, { denoDatabaseId }) =>
  pick(prng, [http1Requests, http2Requests])(prng, () => {
    const [path, body] = pick(prng, denoBodies);
    const database = { 'x-denokv-version': '3', 'x-denokv-database-id': denoDatabaseId };
    return { headers: { ':path': path, authorization: 'Bearer a', ...database }, body: Buffer.from(body) };
  });

function pages(paths: readonly string[]): Generator {
  return (prng) =>
    http1Requests(prng, () => ({ headers: { ':method': 'GET', ':path': pick(prng, paths) }, body: Buffer.alloc(0) }));
}

export const generators = {
  grpc,
  frames,
  redis,
  denoKv,
  dashboard: pages(['/', '/style.css', '/api/overview', '/api/shard?id=%', '/api/__proto__', '//', '*', 'http://[']),
  metrics: pages(['/metrics', '/', '/', '/metrics?a', '*']),
} satisfies Record<string, Generator>;

export type Protocol = keyof typeof generators;
