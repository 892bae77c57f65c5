import type { Writable } from 'node:stream';
import type { MemoryAccount } from '../../base/memory_account.js';
import { parseBearerToken, hashToken } from '../../access/token.js';
import type { Logger } from '../../base/logger.js';
import { type Runtime, within } from '../../base/runtime.js';
import { type KeyspaceOptions, KeyspaceOpener } from '../../client/core/open_keyspace.js';
import type { BufferMeter } from '../../client/core/raw_types.js';
import { SkerryError } from '../../client/errors.js';
import { type HttpExchange, startHttpExchanges } from '../../net/transport/port/http_exchanges.js';
import type { SocketServer } from '../../net/transport/port/socket_server.js';
import { getSocketIdentity, checkPeerCertificate, type ServerTls } from '../../net/transport/port/tls_acceptor.js';
import { type Admit, FrontendCaller, type OpenStreams } from '../shared/index.js';
import { responseSliceBytes } from '../shared/limits.js';
import type { Source } from './data/snapshot_read.js';
import * as calls from './deno_kv_calls.js';
import { HttpError, serviceUnavailable, toHttpError } from './http_error.js';
import { closeGraceMs, openWaitMs, requestBytesMax, requestMsMax, watchPingMs } from './limits.js';
import { PacedBody } from './paced_body.js';

export interface DenoKvServerOptions {
  /** The host:port to listen on. Port 0 picks a free port. */
  readonly address: string;
  readonly tls: ServerTls | null;
  /** How to reach the cluster, and the keyspace of the database. It is created if it does not exist. */
  readonly cluster: KeyspaceOptions;
  readonly admit: Admit;
  readonly streams: OpenStreams;
  /** The accounts of the requests that have arrived in part, and of the reads and writes in progress. */
  readonly memory: Readonly<Record<'incoming' | 'requests', MemoryAccount>>;
  readonly runtime: Runtime;
  readonly logger: Logger;
}

/** A store's KV Connect listener. Requests wait up to openWaitMs for the cluster and then fail with 503. */
export class DenoKvServer {
  readonly #options: DenoKvServerOptions;
  readonly #server: SocketServer;
  readonly #keyspace: KeyspaceOpener;
  /** The id changes when the keyspace is dropped and restored, but connected clients keep sending the old one. */
  readonly #databaseIds = new Set<string>();
  readonly #database: Promise<Source>;
  /** Aborts the watches when the server closes. */
  readonly #abortController = new AbortController();
  /** The requests in progress. */
  readonly #running = new Set<Promise<void>>();

  private constructor(options: DenoKvServerOptions, server: SocketServer) {
    const { cluster, runtime, logger } = options;
    this.#options = options;
    this.#server = server;
    this.#keyspace = new KeyspaceOpener({ ...cluster, runtime }, logger);
    this.#database = this.#keyspace.opened.then((client) => {
      logger.info({ address: this.address, keyspace: cluster.keyspace }, 'serving Deno KV clients');
      return { client, runtime, latest: 0 };
    });
  }

  /** @throws AddressInUseError, BindError */
  static async start(options: DenoKvServerOptions): Promise<DenoKvServer> {
    const server = await startHttpExchanges(options, (exchange) => one.#accept(exchange));
    const one: DenoKvServer = new DenoKvServer(options, server);
    return one;
  }

  /** host:port */
  get address(): string {
    return this.#server.address;
  }

  /**
   * Waits up to closeGraceMs for requests in progress, because clients would retry an applied write if its
   * connection broke.
   */
  async close(): Promise<void> {
    this.#abortController.abort();
    await within(this.#options.runtime, closeGraceMs, Promise.all(this.#running));
    await this.#server.close();
    await this.#keyspace.close();
  }

  #accept(exchange: HttpExchange): void {
    const handled = this.#handleRequest(exchange)
      .catch((error: unknown) => {
        const { status, message } = toHttpError(error);
        // Once a stream has started, it can only be aborted. The client then retries.
        if (exchange.hasResponded()) exchange.cut();
        else exchange.respond(status, 'text/plain; charset=utf-8').end(`${message}\n`);
      })
      .then(() => exchange.closed);
    this.#running.add(handled);
    void handled.then(() => this.#running.delete(handled));
  }

  async #handleRequest(exchange: HttpExchange): Promise<void> {
    const { socket, url } = exchange;
    const token = this.#parseToken(exchange);
    const { admit, cluster } = this.#options;
    const caller = new FrontendCaller(admit, { identity: getSocketIdentity(socket), tokenHash: hashToken(token) });
    const database = await within(this.#options.runtime, openWaitMs, this.#database);
    if (database === null) throw new HttpError(serviceUnavailable, 'this store is not connected to its cluster yet');
    if (this.#abortController.signal.aborted) throw new HttpError(serviceUnavailable, 'this store is shutting down');
    const access: calls.DatabaseAccess = {
      may: (need) => caller.may(database.client.keyspaceId, need),
      mayHold: (key) => caller.mayHold(database.client.keyspaceId, key),
      require: (need) => caller.require({ id: database.client.keyspaceId, name: cluster.keyspace }, need),
    };
    access.require({ of: 'anything', grant: 'read' });
    this.#databaseIds.add(calls.computeDatabaseId(database.client));
    const body = await this.#read(exchange);
    const [path = ''] = url.split('?');
    const [, endpoint, call] = /^(\/[a-z]+)(\/[a-z_]+)$/.exec(path) ?? [];
    const isEventual = endpoint === calls.eventualPath;
    if (!isEventual && endpoint !== calls.dataPath) {
      const metadata = calls.describe(database, token, body);
      exchange.respond(200, 'application/json').end(metadata);
      return;
    }
    checkHeaders(exchange, this.#databaseIds);
    switch (calls.dataCalls.find((known) => known === call)) {
      case '/snapshot_read':
        return this.#reply(exchange, body, (meter) => calls.snapshotRead(database, access, body, isEventual, meter));
      case '/atomic_write':
        return this.#reply(exchange, body, () => calls.write(database, access, body));
      case '/watch':
        return this.#watch(exchange, database, access, calls.decodeWatchedKeys(body));
      case undefined:
        throw new HttpError(404, 'unknown endpoint; KV Connect has snapshot_read, atomic_write and watch');
    }
  }

  /** @throws HttpError */
  #parseToken({ socket, method, headers }: HttpExchange): string {
    const rejection = checkPeerCertificate(socket, this.#options.tls);
    if (rejection !== null) throw new HttpError(403, rejection);
    // Browsers send an Origin header. A web page must not reach a store that trusts all local clients.
    if (headers.origin !== undefined) throw new HttpError(403, 'KV Connect does not accept requests from web pages');
    if (method !== 'POST') throw new HttpError(405, 'KV Connect accepts only POST requests');
    const token = parseBearerToken(headers.authorization ?? '');
    if (token === null || token === '')
      throw new HttpError(401, 'KV Connect requires the header `authorization: Bearer …`');
    return token;
  }

  /** Reads the request body. An oversized body is drained, so that the client receives the error. */
  async #read({ body, cut }: HttpExchange): Promise<Buffer> {
    const { runtime } = this.#options;
    const { incoming } = this.#options.memory;
    const late = runtime.after(requestMsMax, cut);
    const chunks: Buffer[] = [];
    let bytes = 0;
    try {
      for await (const chunk of body.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
        bytes += chunk.length;
        incoming.add(chunk.length);
        if (bytes > requestBytesMax) throw new HttpError(413, `a request can have at most ${requestBytesMax} bytes`);
        if (!incoming.isFairShare(bytes))
          throw new HttpError(serviceUnavailable, 'this store is receiving too much data; retry later');
        chunks.push(chunk);
      }
      return Buffer.concat(chunks);
    } finally {
      late.cancel();
      incoming.add(-bytes);
      body.resume();
    }
  }

  /**
   * Runs a read or write and sends its response. The rows of ranges and a large response are in the account
   * of streams until the client has read them.
   */
  async #reply(
    exchange: HttpExchange,
    request: Buffer,
    run: (meter: BufferMeter) => Promise<Uint8Array>,
  ): Promise<void> {
    let paced: PacedBody | undefined;
    const open = (): PacedBody =>
      (paced ??= new PacedBody(this.#options.streams, exchange, { source: () => null, check: () => undefined }));
    const meter: BufferMeter = (bytes) => {
      if (bytes === 0) return;
      const body = open();
      if (bytes > 0 && body.isClosed) throw new HttpError(serviceUnavailable, 'the request was ended during its read');
      body.meter(bytes);
    };
    const message = await this.#charge(request, () => run(meter));
    if (paced?.isClosed === true) return;
    const response = exchange.respond(200, 'application/x-protobuf');
    if (message.length <= responseSliceBytes) response.end(message);
    else
      void open()
        .write(response, message)
        .then(() => response.end());
  }

  /** Keeps a request in its account until it has an outcome. @throws HttpError if the account is too full */
  async #charge<Result>({ length }: Buffer, run: () => Promise<Result>): Promise<Result> {
    const { requests } = this.#options.memory;
    requests.add(length);
    try {
      if (requests.isFairShare(length)) return await run();
      throw new HttpError(serviceUnavailable, 'this store has too many large requests in progress; retry later');
    } finally {
      requests.add(-length);
    }
  }

  async #watch(exchange: HttpExchange, database: Source, access: calls.DatabaseAccess, keys: Buffer[]): Promise<void> {
    const { streams, runtime } = this.#options;
    const need = { of: 'keys', grant: 'read', keys } as const;
    access.require(need);
    exchange.markLongLived();
    const disconnected = new AbortController();
    const { signal } = disconnected;
    void exchange.closed.then(() => disconnected.abort());
    // Abort the stream, because it would never end if the client does not read. The client then retries.
    this.#abortController.signal.addEventListener('abort', () => exchange.cut(), { signal });
    const check = (): void => {
      try {
        access.require(need);
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        // The client retries, and then gets the error.
        exchange.cut();
      }
    };
    const body = new PacedBody(streams, exchange, { source: () => database.client, check });
    let response: Writable | null = null;
    const ping = runtime.every(watchPingMs, () => {
      if (response !== null && !body.isWriting) void body.write(response, calls.addLengthPrefix(Buffer.alloc(0)));
    });
    try {
      await streams.waitForMemory(signal);
      for await (const frame of calls.watch(database, keys, signal, body.meter)) {
        access.require(need);
        // Backpressure: changes are coalesced in the store while the client does not read.
        await body.write((response ??= exchange.respond(200, 'application/octet-stream')), frame);
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    } finally {
      ping.cancel();
      disconnected.abort();
    }
    response?.end();
  }
}

function checkHeaders({ headers }: HttpExchange, databaseIds: ReadonlySet<string>): void {
  const version = headers['x-denokv-version'];
  if (version !== '2' && version !== '3') throw new HttpError(400, 'x-denokv-version must be 2 or 3');
  if (!databaseIds.has(String(headers['x-denokv-database-id']))) {
    throw new HttpError(400, 'the database id does not match; open the database again');
  }
}
