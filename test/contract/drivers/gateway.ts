import { setTimeout as sleep } from 'node:timers/promises';
import {
  Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials,
  Metadata,
  type ServiceError,
} from '@grpc/grpc-js';
import { must } from '../../../src/base/assert.js';
import { codecs } from '../../../src/client/index.js';
import * as wire from '../../../src/gen/skerry/gateway/v1/gateway.js';
import { LocalWorker, WorkerError, type WorkerRequest, type WorkerResult } from '../../clients/workers.js';
import { bytes, CallFailure, text } from '../../frontends/gateway/support.js';
import { type DriverTarget, readTls } from './target.js';

const service = wire.GatewayService;
const heartbeatMs = 1_000;
const silenceMsMax = 5 * heartbeatMs;

interface Method<Request, Response> {
  readonly path: string;
  readonly requestSerialize: (request: Request) => Buffer;
  readonly responseDeserialize: (bytes: Buffer) => Response;
}

interface HeldLock {
  readonly name: Buffer;
  readonly token: number;
  validUntilMs: number;
  release(): Promise<void>;
}

const encode = (value: string): Buffer => bytes(JSON.stringify(value));
const decode = (entry: Pick<wire.Entry, 'value'> | undefined): string | null =>
  entry === undefined ? null : (JSON.parse(text(entry.value)) as string);

/** Bare gRPC calls to one store, made as docs/grpc.md tells a caller to. It retries nothing. */
export class GatewayDriver extends LocalWorker {
  readonly language = 'gateway';
  readonly #client: Client;
  readonly #metadata = new Metadata();
  readonly #keyspace: string;
  readonly #locks = new Map<number, HeldLock>();
  readonly #open = new Set<{ cancel(): void }>();

  constructor(target: DriverTarget) {
    super();
    const tls = readTls(target);
    const security = tls ? credentials.createSsl(tls.ca, tls.key, tls.cert) : credentials.createInsecure();
    this.#client = new Client(target.address, security, {
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_http_proxy': 0,
      'grpc.initial_reconnect_backoff_ms': 100,
      'grpc.max_reconnect_backoff_ms': 200,
      'grpc.max_receive_message_length': 9 * 1024 * 1024,
      'grpc-node.flow_control_window': 4 * 1024 * 1024,
      ...(tls && { 'grpc.ssl_target_name_override': tls.servername }),
    });
    this.#keyspace = target.keyspace;
    if (target.token !== undefined) this.#metadata.set('authorization', `Bearer ${target.token}`);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#locks.values()].map((lock) => lock.release()));
    for (const stream of this.#open) stream.cancel();
    this.#client.close();
  }

  protected explain(error: unknown): WorkerError | null {
    if (!(error instanceof Error && 'metadata' in error)) return null;
    const { reason, status, message, info } = new CallFailure(error as ServiceError);
    return new WorkerError(reason === '' ? status : reason, message, info['may_be_applied'] !== 'false');
  }

  protected async run(id: number, request: WorkerRequest): Promise<WorkerResult> {
    const keyspace = this.#keyspace;
    const key = bytes('key' in request ? String(request.key) : '');
    const { tag } = codecs.json;
    const { timeoutMs } = request;
    switch (request.op) {
      case 'get':
        return {
          value: decode((await this.#call(service.get, wire.GetRequest.create({ keyspace, key }), timeoutMs)).entry),
        };
      case 'put':
        return this.#call(
          service.put,
          wire.PutRequest.create({ keyspace, key, value: encode(request.value), tag }),
          timeoutMs,
        );
      case 'atomic': {
        const write = wire.WriteRequest.create({
          keyspace,
          idempotencyKey: crypto.randomUUID(),
          checks: (request.checks ?? []).map((check) => ({ key: bytes(String(check.key)), revision: check.revision })),
          holding: request.holding === undefined ? [] : [must(this.#locks.get(request.holding), 'a lock')],
          mutations: (request.puts ?? []).map((put) => {
            return { key: bytes(String(put.key)), op: { $case: 'put', value: encode(put.value) }, tag } as const;
          }),
        });
        return { applied: (await this.#call(service.write, write, timeoutMs)).applied };
      }
      case 'list': {
        const range = wire.RangeRequest.create({ keyspace, range: { start: key }, keysOnly: true });
        return { keys: (await this.#call(service.range, range, timeoutMs)).entries.map((entry) => text(entry.key)) };
      }
      case 'watch':
        return this.#follow(
          id,
          service.watch,
          wire.WatchRequest.create({ keyspace, keys: request.keys.map(bytes), heartbeatMs }),
        );
      case 'feed':
        return this.#follow(
          id,
          service.changes,
          wire.ChangesRequest.create({ keyspace, range: { prefix: key }, heartbeatMs }),
        );
      case 'watchPrefix':
        // After one read, Node.js would read 16 responses ahead.
        this.#start(service.watch, wire.WatchRequest.create({ keyspace, range: { prefix: key } }));
        return {};
      case 'lock':
        return this.#lock(id, key, request.ttlMs, timeoutMs);
      case 'held':
        return { held: performance.now() < must(this.#locks.get(request.handle), 'a lock').validUntilMs };
      case 'unlock':
        await must(this.#locks.get(request.handle), 'a lock').release();
        this.#locks.delete(request.handle);
        return {};
      case 'getMany': {
        const read = wire.GetManyRequest.create({ keyspace, keys: request.keys.map(bytes) });
        return {
          values: (await this.#call(service.getMany, read, timeoutMs)).results.map(({ entry }) => decode(entry)),
        };
      }
      case 'count': {
        const counted = wire.CountRequest.create({ keyspace, range: { prefix: key } });
        return { value: (await this.#call(service.count, counted, timeoutMs)).count };
      }
      case 'deleteRange':
        return this.#call(
          service.deleteRange,
          wire.DeleteRangeRequest.create({ keyspace, range: { prefix: key } }),
          timeoutMs,
        );
      case 'append':
        return this.#append(request);
      case 'enqueue': {
        const messages = [{ queue: key, value: encode(request.value), tag }];
        await this.#call(service.enqueue, wire.EnqueueRequest.create({ keyspace, messages }), timeoutMs);
        return {};
      }
      case 'consume':
        return this.#consume(id, key, request.ttlMs);
      case 'lease':
        return this.#lease(id, key, request.value, request.ttlMs, timeoutMs);
      case 'holder':
        return { token: (await this.#call(service.getLock, { keyspace, name: key }, timeoutMs)).holder?.token ?? 0 };
      case 'watchLock': {
        const stream = this.#start(service.watchLock, { keyspace, name: key, heartbeatMs });
        const read = readerOf<wire.WatchLockResponse>(stream);
        const next = async (): Promise<string> => ((await read()).holder === undefined ? 'free' : 'held');
        return this.addStream(id, { next, cancel: () => stream.cancel() });
      }
      default:
        throw this.unsupported(request);
    }
  }

  async #append({
    key: name,
    value,
    pauseMs = 0,
    queue,
    timeoutMs,
  }: WorkerRequest & { op: 'append' }): Promise<WorkerResult> {
    const stream = this.#startDuplex(service.transaction);
    const read = readerOf<wire.TransactionResponse>(stream);
    const exchange = async (
      request: wire.DeepPartial<wire.TransactionRequest>,
    ): Promise<wire.TransactionResponse['response']> => {
      stream.write(wire.TransactionRequest.create(request));
      return (await read()).response;
    };
    const [key, { tag }] = [bytes(name), codecs.json];
    const begin = { keyspace: this.#keyspace, timeoutMs, heartbeatMs, keys: [key] };
    let response = await exchange({ request: { $case: 'begin', value: begin } });
    let appended = '';
    while (response?.$case === 'attempt') {
      appended = (decode(response.value.results[0]?.entry) ?? '') + value;
      await sleep(pauseMs);
      response = await exchange({
        request: { $case: 'commit', value: true },
        mutations: [{ key, op: { $case: 'put', value: encode(appended) }, tag }],
        messages: queue === undefined ? [] : [{ queue: bytes(queue), value: encode(value), tag }],
      });
    }
    stream.end();
    return { value: appended };
  }

  #consume(id: number, queue: Buffer, visibilityTimeoutMs: number): Promise<WorkerResult> {
    const stream = this.#startDuplex(service.consume);
    const read = readerOf<wire.ConsumeResponse>(stream);
    const start = wire.StartConsumer.create({ keyspace: this.#keyspace, queue, visibilityTimeoutMs, heartbeatMs });
    const send = (request: wire.ConsumeRequest['request']): boolean =>
      stream.write({ request, unfinished: [], finished: [] });
    send({ $case: 'start', value: start });
    const confirm = (): boolean => send({ $case: 'confirm', value: true });
    const confirmations = setInterval(confirm, visibilityTimeoutMs / 4).unref();
    stream.once('status', () => clearInterval(confirmations));
    let deliveryId = 0;
    const next = async (): Promise<string | null> => {
      if (deliveryId !== 0) send({ $case: 'ack', value: deliveryId });
      for (;;) {
        const { response } = await read();
        if (response?.$case !== 'delivery') continue;
        ({ deliveryId } = response.value);
        return decode(response.value);
      }
    };
    const cancel = (): void => {
      clearInterval(confirmations);
      send({ $case: 'stop', value: true });
      send({ $case: 'fail', value: { deliveryId, error: 'cancelled' } });
      stream.end();
    };
    return this.addStream(id, { next, cancel });
  }

  async #lease(id: number, key: Buffer, value: string, ttlMs: number, timeoutMs: number): Promise<WorkerResult> {
    const keyspace = this.#keyspace;
    const put = wire.PutRequest.create({ keyspace, key, value: encode(value), tag: codecs.json.tag, ttlMs });
    const validUntilMs = performance.now() + 0.75 * ttlMs;
    const entries = [{ key, ...(await this.#call(service.put, put, timeoutMs)) }];
    const released = new AbortController();
    const release = async (): Promise<void> => {
      released.abort();
      // The entry of a lease that cannot be released expires.
      await Promise.allSettled([this.#call(service.releaseLease, { keyspace, entries }, silenceMsMax)]);
    };
    const lease: HeldLock = { name: key, token: 0, validUntilMs, release };
    this.#locks.set(id, lease);
    const keep = async (): Promise<void> => {
      for (let keyspaceId = 0; ;) {
        await sleep(ttlMs / 4, null, { signal: released.signal });
        const sentAtMs = performance.now();
        if (sentAtMs >= lease.validUntilMs) return;
        const renewal = await this.#call(service.renewLease, { keyspace, keyspaceId, ttlMs, entries }, ttlMs / 2);
        const { validForMs } = renewal;
        ({ keyspaceId } = renewal);
        if (performance.now() < lease.validUntilMs) lease.validUntilMs = sentAtMs + validForMs;
      }
    };
    // Any failure ends the renewals, which `held` reports.
    keep().catch(() => (lease.validUntilMs = 0));
    return {};
  }

  #startDuplex<Request, Response>(method: Method<Request, Response>): ClientDuplexStream<Request, Response> {
    const { path, requestSerialize, responseDeserialize } = method;
    return this.#track(this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, this.#metadata));
  }

  #call<Request, Response>(method: Method<Request, Response>, request: Request, timeoutMs: number): Promise<Response> {
    const { path, requestSerialize, responseDeserialize } = method;
    const options = { deadline: Date.now() + timeoutMs };
    return new Promise((resolve, reject) => {
      this.#client
        .makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          this.#metadata,
          options,
          (error, response) => (error === null ? resolve(response as Response) : reject(error)),
        )
        .on('metadata', (headers: Metadata) => {
          const [clusterId] = headers.get('skerry-cluster-id');
          const isFirst = this.#metadata.get('skerry-cluster-id').length === 0;
          if (clusterId !== undefined && isFirst) this.#metadata.set('skerry-cluster-id', clusterId);
        });
    });
  }

  #start<Request, Response>(method: Method<Request, Response>, request: Request): ClientReadableStream<Response> {
    const { path, requestSerialize, responseDeserialize } = method;
    return this.#track(
      this.#client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, request, this.#metadata),
    );
  }

  /** The reader of the stream, if it has one, reports its error. */
  #track<Stream extends ClientReadableStream<unknown>>(stream: Stream): Stream {
    this.#open.add(stream);
    stream.on('error', () => this.#open.delete(stream));
    return stream;
  }

  #follow<Request, Response extends wire.WatchResponse>(
    id: number,
    method: Method<Request, Response>,
    request: Request,
  ): Promise<WorkerResult> {
    const stream = this.#start(method, request);
    const read = readerOf<Response>(stream);
    return this.addStream(id, {
      next: async () => decode((await read()).changes.at(-1)?.entry),
      cancel: () => stream.cancel(),
    });
  }

  async #lock(id: number, name: Buffer, ttlMs: number, waitTimeoutMs: number): Promise<WorkerResult> {
    const stream = this.#startDuplex(service.lock);
    const ended = new Promise((resolve) => stream.once('status', resolve));
    const read = readerOf<wire.LockResponse>(stream);
    const acquire = { keyspace: this.#keyspace, name, ttlMs, waitTimeoutMs, heartbeatMs, willConfirm: true };
    stream.write({ request: { $case: 'acquire', value: wire.AcquireLock.create(acquire) } });
    const { token } = await read();
    const released = new AbortController();
    const release = async (): Promise<void> => {
      released.abort();
      stream.end({ request: { $case: 'release', value: true } });
      await Promise.race([ended, sleep(silenceMsMax, null, { ref: false })]);
    };
    const lock: HeldLock = { name, token, validUntilMs: 0, release };
    const confirm = async (): Promise<void> => {
      const sentAtMs = performance.now();
      stream.write({ request: { $case: 'confirm', value: true } });
      lock.validUntilMs = sentAtMs + (await read()).validForMs;
    };
    await confirm();
    this.#locks.set(id, lock);
    const keep = async (): Promise<never> => {
      for (;;) await sleep(ttlMs / 8, null, { signal: released.signal }).then(confirm);
    };
    // Any failure ends the confirmations, which `held` reports.
    keep().catch(() => (lock.validUntilMs = 0));
    return { token };
  }
}

/** Returns a function that reads the next response. After a heartbeat, it gives up on a silent store. */
function readerOf<Response extends { heartbeat: boolean }>(
  stream: ClientReadableStream<Response>,
): () => Promise<Response> {
  const responses = stream[Symbol.asyncIterator]() as AsyncIterator<Response, undefined>;
  let hasHeartbeats = false;
  const giveUp = (): void => {
    if (hasHeartbeats) stream.cancel();
  };
  return async () => {
    for (;;) {
      const timer = setTimeout(giveUp, silenceMsMax);
      const { value } = await responses.next().finally(() => clearTimeout(timer));
      if (value === undefined) throw new WorkerError('STORE_UNAVAILABLE', 'the stream has ended');
      if (!value.heartbeat) return value;
      hasHeartbeats = true;
    }
  };
}
