import {
  type CallOptions,
  type ChannelCredentials,
  type ChannelOptions,
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import type { Test } from 'tap';
import { unrestricted } from '../../../src/access/authenticator.js';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { Gateway, type GatewayOptions } from '../../../src/frontends/gateway/index.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { OpenStreams } from '../../../src/frontends/shared/index.js';
import { ErrorInfo, Status } from '../../../src/gen/google/rpc/status_details.js';
import * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { startGrpcServer } from '../../../src/net/transport/port/grpc_server.js';
import type { TestCluster } from '../../../src/testing/index.js';

const service = wire.GatewayService;

export const bytes = (text: string): Buffer => Buffer.from(text);
export const text = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString();

/** A failed call, with its status details decoded. */
export class CallFailure extends Error {
  readonly status: string;
  reason = '';
  domain = '';
  info: Record<string, string> = {};
  hasRetryInfo = false;

  constructor(error: ServiceError) {
    super(error.details);
    this.status = status[error.code];
    const [details = Buffer.alloc(0)] = error.metadata.get('grpc-status-details-bin');
    for (const { typeUrl, value } of Status.decode(details as Buffer).details) {
      this.hasRetryInfo ||= typeUrl === 'type.googleapis.com/google.rpc.RetryInfo';
      if (typeUrl !== 'type.googleapis.com/google.rpc.ErrorInfo') continue;
      ({ reason: this.reason, domain: this.domain, metadata: this.info } = ErrorInfo.decode(value));
    }
  }
}

/** The responses of a stream. */
export class Responses<Response> {
  readonly #stream: ClientReadableStream<Response>;
  readonly #received: (Response | CallFailure | null)[] = [];
  #wake = (): void => undefined;

  constructor(stream: ClientReadableStream<Response>) {
    this.#stream = stream;
    const add = (item: Response | CallFailure | null): void => {
      this.#received.push(item);
      this.#wake();
    };
    stream.on('data', add);
    stream.on('error', (error: ServiceError) => add(new CallFailure(error)));
    stream.on('status', ({ code }: { code: status }) => code === status.OK && add(null));
  }

  /** Resolves with null if the stream has ended with OK. */
  async next(): Promise<Response | null> {
    while (this.#received.length === 0) await new Promise<void>((resolve) => (this.#wake = resolve));
    const item = this.#received.shift() ?? null;
    if (item instanceof CallFailure) throw item;
    return item;
  }

  cancel(): void {
    this.#stream.cancel();
  }
}

export class LockStream extends Responses<wire.LockResponse> {
  readonly call: ClientDuplexStream<wire.LockRequest, wire.LockResponse>;

  constructor(call: ClientDuplexStream<wire.LockRequest, wire.LockResponse>) {
    super(call);
    this.call = call;
  }

  send(request: 'confirm' | 'release'): Promise<wire.LockResponse | null> {
    this.call.write({ request: { $case: request, value: true } });
    return this.next();
  }

  async token(): Promise<number> {
    return (await this.next())?.token ?? 0;
  }
}

/** A stream on which the test sends any requests. */
export class Duplex<Request, Response> extends Responses<Response> {
  readonly call: ClientDuplexStream<Request, Response>;

  constructor(call: ClientDuplexStream<Request, Response>) {
    super(call);
    this.call = call;
  }

  /** Sends a request, and returns the next response. */
  exchange(request: Request): Promise<Response | null> {
    this.call.write(request);
    return this.next();
  }
}

type TransactionStep = wire.DeepPartial<NonNullable<wire.TransactionRequest['request']>>;
type TransactionWrites = wire.DeepPartial<Omit<wire.TransactionRequest, 'request'>>;

export class TransactionStream extends Duplex<wire.TransactionRequest, wire.TransactionResponse> {
  async send(request: TransactionStep, writes: TransactionWrites = {}): Promise<wire.TransactionResponse['response']> {
    return (await this.exchange(wire.TransactionRequest.create({ request, ...writes })))?.response;
  }

  /** Returns the response to `begin`. */
  async attempt(): Promise<wire.TransactionResponse['response']> {
    return (await this.next())?.response;
  }

  get(keys: string[], writes?: TransactionWrites): Promise<wire.TransactionResponse['response']> {
    return this.send({ $case: 'getMany', value: { keys: keys.map(bytes) } }, writes);
  }

  commit(writes?: TransactionWrites): Promise<wire.TransactionResponse['response']> {
    return this.send({ $case: 'commit', value: true }, writes);
  }
}

type ConsumerStep = NonNullable<wire.ConsumeRequest['request']>;
type Consumer = wire.DeepPartial<wire.StartConsumer> | undefined;

export class ConsumerStream extends Duplex<wire.ConsumeRequest, wire.ConsumeResponse> {
  send(request: ConsumerStep, finished: Uint8Array[] = []): void {
    this.call.write({ request, unfinished: [], finished });
  }

  async nextDelivery(): Promise<wire.Delivery> {
    for (;;) {
      const { response } = must(await this.next(), 'a response');
      if (response?.$case === 'delivery') return response.value;
    }
  }

  /** Returns the next response. */
  async accept({ deliveryId }: wire.Delivery): Promise<wire.ConsumeResponse['response']> {
    this.send({ $case: 'accept', value: deliveryId });
    return (await this.next())?.response;
  }
}

interface CallerOptions {
  readonly keyspace?: string;
  readonly token?: string;
  readonly clusterId?: number;
  readonly credentials?: ChannelCredentials;
  readonly channel?: ChannelOptions;
}

/** An ordinary grpc-js client with its default limits. */
export class Caller {
  readonly #client: Client;
  readonly #metadata = new Metadata();
  readonly #keyspace: string;

  constructor(t: { teardown(close: () => void): void }, address: string, options: CallerOptions = {}) {
    const channel = { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_http_proxy': 0, ...options.channel };
    this.#client = new Client(address, options.credentials ?? credentials.createInsecure(), channel);
    this.#keyspace = options.keyspace ?? '';
    if (options.token !== undefined) this.#metadata.set('authorization', `Bearer ${options.token}`);
    if (options.clusterId !== undefined) this.#metadata.set('skerry-cluster-id', String(options.clusterId));
    t.teardown(() => this.#client.close());
  }

  get(key: string | Buffer, rest: Partial<wire.GetRequest> = {}, options?: CallOptions): Promise<wire.GetResponse> {
    return this.#call(service.get, wire.GetRequest.create({ key: Buffer.from(key), ...rest }), options);
  }

  put(key: string | Buffer, value: string | Buffer, rest: Partial<wire.PutRequest> = {}, options?: CallOptions) {
    const request = wire.PutRequest.create({ key: Buffer.from(key), value: Buffer.from(value), ...rest });
    return this.#call(service.put, request, options);
  }

  delete(key: string, rest: Partial<wire.DeleteRequest> = {}): Promise<wire.DeleteResponse> {
    return this.#call(service.delete, wire.DeleteRequest.create({ key: bytes(key), ...rest }));
  }

  increment(key: string, rest: Partial<wire.IncrementRequest> = {}, options?: CallOptions) {
    return this.#call(service.increment, wire.IncrementRequest.create({ key: bytes(key), ...rest }), options);
  }

  range(request: wire.DeepPartial<wire.RangeRequest> = {}): Promise<wire.RangeResponse> {
    return this.#call(service.range, wire.RangeRequest.create(request));
  }

  /** Returns the keys of each page. */
  async pages(request: wire.DeepPartial<wire.RangeRequest> = {}): Promise<string[][]> {
    const pages: string[][] = [];
    let pageToken = '';
    do {
      const page = await this.range({ ...request, pageToken });
      pages.push(page.entries.map(({ key }) => text(key)));
      pageToken = page.nextPageToken;
    } while (pageToken !== '');
    return pages;
  }

  write(request: wire.DeepPartial<wire.WriteRequest>, options?: CallOptions): Promise<wire.WriteResponse> {
    return this.#call(service.write, wire.WriteRequest.create(request), options);
  }

  watch(request: wire.DeepPartial<wire.WatchRequest>): Responses<wire.WatchResponse> {
    return this.#open(service.watch, wire.WatchRequest.create(request));
  }

  changes(request: wire.DeepPartial<wire.ChangesRequest> = {}): Responses<wire.ChangesResponse> {
    return this.#open(service.changes, wire.ChangesRequest.create(request));
  }

  /** Without a name, the stream sends no first request. */
  lock(name?: string | Buffer, rest: Partial<wire.AcquireLock> = {}): LockStream {
    const { path, requestSerialize, responseDeserialize } = service.lock;
    const call = this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, this.#metadata);
    if (name !== undefined) {
      const value = wire.AcquireLock.create({ keyspace: this.#keyspace, name: Buffer.from(name), ...rest });
      call.write({ request: { $case: 'acquire', value } });
    }
    return new LockStream(call);
  }

  getMany(keys: string[], rest: Partial<wire.GetManyRequest> = {}): Promise<wire.GetManyResponse> {
    return this.#call(service.getMany, wire.GetManyRequest.create({ keys: keys.map(bytes), ...rest }));
  }

  async count(request: wire.DeepPartial<wire.CountRequest> = {}): Promise<number> {
    return (await this.#call(service.count, wire.CountRequest.create(request))).count;
  }

  deleteRange(request: wire.DeepPartial<wire.DeleteRangeRequest>): Promise<wire.DeleteRangeResponse> {
    return this.#call(service.deleteRange, wire.DeleteRangeRequest.create(request));
  }

  resolve(transactionId: string, ticket?: wire.Ticket): Promise<wire.ResolveTransactionResponse> {
    return this.#call(service.resolveTransaction, { keyspace: '', transactionId, ticket });
  }

  enqueue(request: wire.DeepPartial<wire.EnqueueRequest>): Promise<wire.EnqueueResponse> {
    return this.#call(service.enqueue, wire.EnqueueRequest.create(request));
  }

  async countMessages(queue: string | Buffer): Promise<number> {
    return (await this.#call(service.countMessages, { keyspace: '', queue: Buffer.from(queue) })).count;
  }

  renewLease(entries: wire.LeasedEntry[], ttlMs = 60_000, keyspaceId = 0): Promise<wire.RenewLeaseResponse> {
    return this.#call(service.renewLease, { keyspace: '', keyspaceId, ttlMs, entries });
  }

  releaseLease(entries: wire.LeasedEntry[]): Promise<wire.ReleaseLeaseResponse> {
    return this.#call(service.releaseLease, { keyspace: '', entries });
  }

  getTime(): Promise<wire.GetTimeResponse> {
    return this.#call(service.getTime, {});
  }

  getLock(name: string): Promise<wire.GetLockResponse> {
    return this.#call(service.getLock, { keyspace: '', name: bytes(name) });
  }

  watchLock(name: string): Responses<wire.WatchLockResponse> {
    return this.#open(service.watchLock, wire.WatchLockRequest.create({ name: bytes(name) }));
  }

  /** With null, the stream sends no first request. */
  transaction(begin: Partial<wire.BeginTransaction> | null = {}): TransactionStream {
    const { path, requestSerialize, responseDeserialize } = service.transaction;
    const call = this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, this.#metadata);
    const value = { keyspace: this.#keyspace, timeoutMs: 60_000, ...begin };
    if (begin !== null) call.write(wire.TransactionRequest.create({ request: { $case: 'begin', value } }));
    return new TransactionStream(call);
  }

  consume(queue: string, rest: Partial<wire.StartConsumer> = {}, unfinished: Uint8Array[] = []): ConsumerStream {
    const { path, requestSerialize, responseDeserialize } = service.consume;
    const call = this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, this.#metadata);
    const value = wire.StartConsumer.create({ keyspace: this.#keyspace, queue: bytes(queue), ...rest });
    call.write({ request: { $case: 'start', value }, unfinished, finished: [] });
    return new ConsumerStream(call);
  }

  async renewClaims(consumer: Consumer, receipts: Uint8Array[]): Promise<wire.Claim[]> {
    return (await this.#call(service.renewClaims, wire.RenewClaimsRequest.create({ consumer, receipts }))).claims;
  }

  async settleClaims(consumer: Consumer, settlements: wire.Settlement[]): Promise<void> {
    await this.#call(service.settleClaims, wire.SettleClaimsRequest.create({ consumer, settlements }));
  }

  async writeAndEnqueue(request: wire.DeepPartial<wire.WriteAndEnqueueRequest>): Promise<wire.WriteResponse> {
    const response = await this.#call(service.writeAndEnqueue, wire.WriteAndEnqueueRequest.create(request));
    return must(response.write, 'an outcome');
  }

  #call<Request extends object, Response>(
    { path, requestSerialize, responseDeserialize }: Method<Request, Response>,
    request: Request,
    options: CallOptions = { deadline: Date.now() + 60_000 },
  ): Promise<Response> {
    return new Promise((resolve, reject) => {
      const [sent, metadata] = [this.#address(request), this.#metadata];
      this.#client.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        sent,
        metadata,
        options,
        (error, value) => (error === null ? resolve(value as Response) : reject(new CallFailure(error))),
      );
    });
  }

  #open<Request extends { keyspace: string }, Response>(
    { path, requestSerialize, responseDeserialize }: Method<Request, Response>,
    request: Request,
  ): Responses<Response> {
    const sent = this.#address(request);
    return new Responses(
      this.#client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, sent, this.#metadata),
    );
  }

  #address<Request extends object>(request: Request): Request {
    return 'keyspace' in request && request.keyspace === '' ? { ...request, keyspace: this.#keyspace } : request;
  }
}

interface Method<Request, Response> {
  readonly path: string;
  readonly requestSerialize: (request: Request) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => Response;
}

export interface RunningGateway {
  readonly address: string;
  readonly gateway: Gateway;
}

/** A file with its own process can make all calls go through grpc-js. */
export const gatewayPaths = { hasDirectCalls: true };

/** Serves the gateway of an in-process cluster on a real port. */
export async function gatewayFor(
  t: Test,
  { connection }: TestCluster,
  options: Partial<GatewayOptions> = {},
  streamsMax?: number,
): Promise<RunningGateway> {
  const runtime = connection.runtime ?? nodeRuntime();
  const shared = { admit: () => unrestricted, streams: new OpenStreams(runtime, () => true), logger: silentLogger };
  const gateway = new Gateway(
    {
      cluster: () => connection,
      clusterId: 7,
      clusterVersion: () => supportedVersions.max,
      runtime,
      ...shared,
      ...options,
    },
    streamsMax,
  );
  const served = gatewayPaths.hasDirectCalls ? gateway.service : { ...gateway.service, directMethods: [] };
  const server = await startGrpcServer({ address: '127.0.0.1:0', services: [served], closeGraceMs: 10 });
  t.teardown(async () => {
    await gateway.close();
    await server.close();
  });
  return { address: `127.0.0.1:${server.port}`, gateway };
}

export const putOf = (key: string, value: string) =>
  ({ key: bytes(key), op: { $case: 'put', value: bytes(value) } }) as const;
export const deleteOf = (key: string) => ({ key: bytes(key), op: { $case: 'delete', value: true } }) as const;
export const incrementOf = (key: string, by = 1) =>
  ({ key: bytes(key), op: { $case: 'increment', value: String(by) } }) as const;
export const messageOf = (queue: string, value: unknown) =>
  ({ queue: bytes(queue), value: bytes(JSON.stringify(value)), tag: 1 }) as const;
