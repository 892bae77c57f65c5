import { randomBytes, randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { Client, type ClientDuplexStream, credentials, type MethodDefinition } from '@grpc/grpc-js';
import { must } from '../../src/base/assert.js';
import { valueBytesMax } from '../../src/base/limits.js';
import { type AdminClient, SkerryClient, type RoutedShard } from '../../src/client/index.js';
import * as wire from '../../src/gen/skerry/gateway/v1/gateway.js';
import { type BenchCluster, keyspace, pause } from './bench_cluster.js';
import { repeat } from './drive.js';
import { connectRedis, sendPipeline } from './redis_calls.js';
import { RedisPipeline } from './redis_pipeline.js';

const MiB = 2 ** 20;
const service = wire.GatewayService;

export const heavyLoadNames = ['values', 'scans', 'unread', 'consumers', 'transactions', 'redis', 'snapshots'] as const;
/** Its one shard is on another store, and is copied to the first store again and again. */
export const copiedKeyspace = 'copied';

/** Random, so that nothing is saved by compression. */
const largest = randomBytes(valueBytesMax);
const mebibyte = largest.subarray(0, MiB);
const row = largest.subarray(0, 64 * 1024);
const small = largest.subarray(0, 100);
const largeKeys = 8;
const scannedRows = 1_024;
const redisKeys = 64;
const copiedMiB = 128;
const queue = Buffer.from('jobs');
/**
 * How long a reader stalls, a transaction stays open and a consumer runs, in milliseconds. Each heavy caller
 * starts one call in this time, so that the loads exhaust the memory before the processors.
 */
const holdMs = 24_000;
const lightPerSecond = 4;

interface MemoryLoad {
  readonly name: string;
  /** A call is skipped while this many are running. */
  readonly callers: number;
  readonly perSecond: number;
  readonly call: (number: number) => Promise<unknown>;
}

/** The loads of the memory benchmark. Those of the gateway and of Redis all go to the first store. */
export class MemoryLoads implements Disposable {
  readonly #cluster: BenchCluster;
  readonly #admin: AdminClient;
  readonly #client: SkerryClient;
  readonly #address: string;
  readonly #redisPort: number;
  readonly #opened = new Set<{ close(): void }>();
  readonly #gateway: Client;

  /** Well-behaved clients with small requests. Each has a connection of its own, and must not see errors. */
  readonly light: readonly MemoryLoad[];

  readonly heavy: Readonly<Record<(typeof heavyLoadNames)[number], readonly MemoryLoad[]>> = {
    values: [
      heavy('puts of 8 MiB', 4, (caller) => this.#client.set(`large/${2 * caller}`, largest)),
      heavy('gets of 8 MiB', 4, () => this.#client.get(`large/${randomInt(largeKeys)}`)),
    ],
    scans: [heavy('scans of 64 MiB', 4, () => this.#scan())],
    unread: [
      heavy('8 unread watches of 64 MiB', 2, () =>
        this.#stall(8, service.watch, wire.WatchRequest.create({ keyspace, range: { prefix: Buffer.from('scan/') } })),
      ),
      heavy('16 unread gets of 8 MiB', 2, () =>
        this.#stall(16, service.get, wire.GetRequest.create({ keyspace, key: Buffer.from('large/1') })),
      ),
      heavy('64 unread Redis GETs of 1 MiB', 4, () => this.#stallRedis()),
    ],
    consumers: [
      heavy('enqueues of 1 MiB', 16, () =>
        callUnary(
          this.#gateway,
          service.enqueue,
          wire.EnqueueRequest.create({ keyspace, messages: [{ queue, value: mebibyte }] }),
        ),
      ),
      heavy('consumers of 64 messages at a time', 2, () => this.#consume()),
    ],
    transactions: [
      heavy('open transactions of 8 MiB', 16, (caller) =>
        this.#transact(this.#gateway, `transaction/${caller}`, Array<Buffer>(8).fill(mebibyte), holdMs / 10),
      ),
    ],
    redis: [heavy('Redis pipelines of 256 x 64 KiB', 8, (caller) => this.#pipeline(caller))],
    snapshots: [{ name: 'incoming snapshots of 128 MiB', callers: 1, perSecond: 1, call: () => this.#copy() }],
  };

  /** Writes the data that the loads read. */
  static async prepare(cluster: BenchCluster, admin: AdminClient): Promise<MemoryLoads> {
    const client = await cluster.connect({ timeoutMs: 60_000 });
    await repeat(largeKeys, 1, (at) => client.set(`large/${at}`, largest));
    await repeat(scannedRows, 16, (at) => client.set(`scan/${at}`, row));
    const [first, second] = cluster.local.stores.map(({ ready }) => must(ready.storeId, 'a store id'));
    const { shardId, replicas } = await readCopiedShard(admin);
    if (first !== undefined && replicas[0]?.storeId === first) {
      await admin.moveReplica({ shardId, fromStoreId: first, toStoreId: must(second, 'a second store'), wait: true });
    }
    const copied = await SkerryClient.connect({ ...cluster.local.connection, keyspace: copiedKeyspace });
    await repeat(copiedMiB, 4, (at) => copied.set(String(at), mebibyte)).finally(() => copied.close());
    using redis = connectRedis(cluster, 0);
    await repeat(redisKeys, 4, (at) => redis.set(`large:${at}`, mebibyte));
    return new MemoryLoads(cluster, admin, client, await cluster.connect());
  }

  private constructor(cluster: BenchCluster, admin: AdminClient, client: SkerryClient, lightClient: SkerryClient) {
    this.#cluster = cluster;
    this.#admin = admin;
    this.#client = client;
    this.#address = must(cluster.local.stores[0], 'the first store').address;
    this.#redisPort = Number(new URL(cluster.local.redisUrls[0] ?? '').port);
    this.#gateway = this.#dial();
    const gateway = this.#dial();
    const redis = connectRedis(cluster, 0);
    this.#opened.add({ close: () => redis.disconnect() });
    this.light = [
      light('light native put and get', async (number) => {
        await lightClient.set(`light/native/${number}`, small);
        await lightClient.get(`light/native/${number}`);
      }),
      light('light gateway put and get', async (number) => {
        const key = Buffer.from(`light/gateway/${number}`);
        await callUnary(gateway, service.put, wire.PutRequest.create({ keyspace, key, value: small }));
        await callUnary(gateway, service.get, wire.GetRequest.create({ keyspace, key }));
      }),
      light('light gateway transaction', (number) => this.#transact(gateway, `light/${number}`, [small], 0)),
      light('light Redis INCR and GET', () =>
        sendPipeline(redis, [
          ['INCR', 'light'],
          ['GET', 'light'],
        ]),
      ),
    ];
  }

  [Symbol.dispose](): void {
    for (const one of this.#opened) one.close();
  }

  #dial(): Client {
    const options = { 'grpc.use_local_subchannel_pool': 1, 'grpc.max_receive_message_length': 2 * valueBytesMax };
    const client = new Client(this.#address, credentials.createInsecure(), options);
    this.#opened.add(client);
    return client;
  }

  async #scan(): Promise<void> {
    let rows = 0;
    for await (const { value } of this.#client.scan({ prefix: 'scan/' })) rows += value.length / row.length;
    if (rows !== scannedRows) throw new Error(`a scan has ${rows} rows instead of ${scannedRows}`);
  }

  /** Starts calls whose responses it never reads. The store may end them, which is not a failure. */
  async #stall<Request>(
    calls: number,
    { path, requestSerialize }: { readonly path: string; readonly requestSerialize: (request: Request) => Buffer },
    request: Request,
  ): Promise<void> {
    const body = requestSerialize(request);
    const header = Buffer.alloc(5);
    header.writeUInt32BE(body.length, 1);
    const session = connectHttp2(`http://${this.#address}`);
    await once(session, 'connect');
    const ended: Promise<unknown>[] = [once(session, 'close')];
    for (let at = 0; at < calls; at++) {
      const stream = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
      ended.push(once(stream.end(Buffer.concat([header, body])), 'close'));
    }
    await Promise.all([Promise.allSettled(ended), pause(0.9 * holdMs).then(() => session.destroy())]);
  }

  async #stallRedis(): Promise<void> {
    const socket = connect({ host: '127.0.0.1', port: this.#redisPort });
    await once(socket, 'connect');
    socket.pause().write(Array.from({ length: redisKeys }, (_, at) => `GET large:${at}\r\n`).join(''));
    await Promise.all([Promise.allSettled([once(socket, 'close')]), pause(0.9 * holdMs).then(() => socket.destroy())]);
  }

  /** Acknowledges each message after a second. */
  async #consume(): Promise<void> {
    const stream = openStream(this.#gateway, service.consume);
    const start = wire.StartConsumer.create({ keyspace, queue, concurrency: 64, visibilityTimeoutMs: 2 * holdMs });
    stream.write(wire.ConsumeRequest.create({ request: { $case: 'start', value: start } }));
    const stop = setTimeout(
      () => stream.write(wire.ConsumeRequest.create({ request: { $case: 'stop', value: true } })),
      holdMs,
    );
    try {
      for await (const { response } of stream as AsyncIterable<wire.ConsumeResponse>) {
        if (response?.$case !== 'delivery') continue;
        const request = { $case: 'ack', value: response.value.deliveryId } as const;
        setTimeout(() => stream.writable && stream.write(wire.ConsumeRequest.create({ request })), 1_000);
      }
    } finally {
      clearTimeout(stop);
      stream.cancel();
    }
  }

  /** Buffers its writes at the store, one value at a time, and then commits. */
  async #transact(gateway: Client, prefix: string, values: readonly Buffer[], pauseMs: number): Promise<void> {
    const stream = openStream(gateway, service.transaction);
    const responses = (stream as AsyncIterable<wire.TransactionResponse>)[Symbol.asyncIterator]();
    const exchange = (request: wire.DeepPartial<wire.TransactionRequest>): Promise<unknown> => {
      stream.write(wire.TransactionRequest.create(request));
      return responses.next();
    };
    try {
      await exchange({ request: { $case: 'begin', value: { keyspace, timeoutMs: 60_000 } } });
      for (const [at, value] of values.entries()) {
        const put = { key: Buffer.from(`${prefix}/${at}`), op: { $case: 'put', value } } as const;
        await exchange({ request: { $case: 'flush', value: true }, mutations: [put] });
        await pause(pauseMs);
      }
      await exchange({ request: { $case: 'commit', value: true } });
    } finally {
      stream.cancel();
    }
  }

  /** Half of the callers write, and the others read what those have written. */
  async #pipeline(caller: number): Promise<void> {
    const value = 'v'.repeat(row.length);
    const keys = Array.from({ length: 256 }, (_, at) => `row:${caller >> 1}:${at}`);
    const requests = RedisPipeline.encode(keys.map((key) => (caller % 2 === 0 ? ['SET', key, value] : ['GET', key])));
    const pipeline = new RedisPipeline(this.#redisPort);
    await pipeline.runAll(requests).finally(() => pipeline.close());
  }

  async #copy(): Promise<void> {
    const storeId = must(this.#cluster.local.stores[0]?.ready.storeId, 'a store id');
    const { shardId } = await readCopiedShard(this.#admin);
    await this.#admin.addReplica({ shardId, storeId, learner: true, wait: true });
    await this.#admin.removeReplica({ shardId, storeId, wait: true });
  }
}

async function readCopiedShard(admin: AdminClient): Promise<RoutedShard> {
  for await (const { route } of admin.listShards(copiedKeyspace)) return must(route?.shard, 'a shard');
  throw new Error(`the keyspace ${copiedKeyspace} has no shard`);
}

type Method<Request, Response> = Pick<
  MethodDefinition<Request, Response>,
  'path' | 'requestSerialize' | 'responseDeserialize'
>;

function openStream<Request, Response>(
  client: Client,
  method: Method<Request, Response>,
): ClientDuplexStream<Request, Response> {
  return client.makeBidiStreamRequest(method.path, method.requestSerialize, method.responseDeserialize);
}

function callUnary<Request, Response>(
  client: Client,
  method: Method<Request, Response>,
  request: Request,
): Promise<void> {
  const { path, requestSerialize, responseDeserialize } = method;
  return new Promise((resolve, reject) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error) =>
      error === null ? resolve() : reject(error),
    );
  });
}

function light(name: string, call: MemoryLoad['call']): MemoryLoad {
  return { name, callers: Infinity, perSecond: lightPerSecond, call };
}

function heavy(name: string, callers: number, call: MemoryLoad['call']): MemoryLoad {
  return { name, callers, perSecond: (callers * 1_000) / holdMs, call: (number) => call(number % callers) };
}
