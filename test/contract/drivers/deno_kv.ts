import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2';
import { buffer, json, text } from 'node:stream/consumers';
import * as wire from '../../../src/gen/skerry/deno/v1/kv_connect.js';
import { LocalWorker, WorkerError, type WorkerRequest, type WorkerResult } from '../../clients/workers.js';
import { type DriverTarget, readTls } from './target.js';

const errorCodes: Readonly<Record<number, string>> = {
  400: 'INVALID_ARGUMENT',
  401: 'UNAUTHENTICATED',
  403: 'PERMISSION_DENIED',
  409: 'UNDETERMINED',
  413: 'INVALID_ARGUMENT',
};

/** A key is a tuple of one string, and a value is the bytes of its text. */
const encodeKey = (key: string): Buffer => Buffer.from(`\x02${key}\0`);
const decodeValue = (entry: wire.Entry | undefined): string | null =>
  entry === undefined ? null : Buffer.from(entry.value).toString();
const encodeRead = (start: Buffer, end: Buffer): Uint8Array =>
  wire.SnapshotRead.encode({ ranges: [{ start, end, limit: 1_000, reverse: false }] }).finish();

/** The KV Connect protocol over HTTP/2, as Deno speaks it to one store. It retries only a refused stream. */
export class DenoKvDriver extends LocalWorker {
  readonly language = 'Deno KV';
  readonly #target: DriverTarget;
  /** The last one takes new requests. */
  readonly #sessions: ClientHttp2Session[] = [];
  #databaseId: string | null = null;

  constructor(target: DriverTarget) {
    super();
    this.#target = target;
  }

  close(): Promise<void> {
    for (const session of this.#sessions) session.destroy();
    return Promise.resolve();
  }

  protected explain(error: unknown): WorkerError | null {
    const isTransport =
      error instanceof Error && 'code' in error && /^(ERR_HTTP2|ERR_STREAM|ECONN|EPIPE)/.test(String(error.code));
    return isTransport ? new WorkerError('STORE_UNAVAILABLE', error.message, true) : null;
  }

  protected async run(id: number, request: WorkerRequest): Promise<WorkerResult> {
    this.#databaseId ??= (
      (await json(await this.#post('/', Buffer.from('{"supportedVersions":[3]}')))) as { databaseId: string }
    ).databaseId;
    const name = 'key' in request ? String(request.key) : '';
    const key = encodeKey(name);
    switch (request.op) {
      case 'get':
        return { value: decodeValue((await this.#read(key, Buffer.concat([key, Buffer.of(0)])))[0]) };
      case 'list':
        return {
          keys: (await this.#read(key, Buffer.of(3))).map((entry) => Buffer.from(entry.key.subarray(1, -1)).toString()),
        };
      case 'put':
      case 'atomic': {
        const mutations = (request.op === 'put' ? [request] : (request.puts ?? [])).map((put) => {
          const value = { data: Buffer.from(put.value), encoding: wire.Encoding.BYTES };
          return { key: encodeKey(String(put.key)), kind: wire.MutationKind.SET, value };
        });
        const response = await this.#post(
          '/data/atomic_write',
          wire.AtomicWrite.encode(wire.AtomicWrite.create({ mutations })).finish(),
        );
        return { applied: wire.AtomicWriteOutput.decode(await buffer(response)).status === wire.WriteStatus.SUCCESS };
      }
      case 'watch': {
        const keys = request.keys.map((one) => ({ key: encodeKey(one) }));
        const response = await this.#post('/data/watch', wire.Watch.encode({ keys }).finish());
        const values = readValues(response);
        return this.addStream(id, {
          next: async () => (await values.next()).value,
          cancel: () => response.close(constants.NGHTTP2_CANCEL),
        });
      }
      case 'watchPrefix':
        // Deno KV cannot watch a range. Its largest response is that to a read.
        await this.#post('/data/snapshot_read', encodeRead(key, encodeKey(`${name}~`)));
        return {};
      default:
        throw this.unsupported(request);
    }
  }

  async #read(start: Buffer, end: Buffer): Promise<wire.Entry[]> {
    const response = await this.#post('/data/snapshot_read', encodeRead(start, end));
    return wire.SnapshotReadOutput.decode(await buffer(response)).ranges[0]?.values ?? [];
  }

  async #post(path: string, body: Uint8Array): Promise<ClientHttp2Stream> {
    const stream = this.#session().request({
      ':method': 'POST',
      ':path': path,
      authorization: `Bearer ${this.#target.token ?? 'any'}`,
      'x-denokv-version': '3',
      'x-denokv-database-id': this.#databaseId ?? '',
    });
    // Its close, or the reader of its body, reports an error.
    stream.on('error', () => undefined).end(body);
    const status = await new Promise<number | undefined>((resolve) => {
      stream.once('response', (headers) => resolve(headers[':status'])).once('close', () => resolve(undefined));
    });
    if (status === 200) return stream;
    if (status !== undefined)
      throw new WorkerError(errorCodes[status] ?? 'STORE_UNAVAILABLE', await text(stream), status === 409);
    if (stream.rstCode === constants.NGHTTP2_REFUSED_STREAM) return this.#post(path, body);
    throw new WorkerError('STORE_UNAVAILABLE', 'the connection was lost', true);
  }

  #session(): ClientHttp2Session {
    const last = this.#sessions.at(-1);
    if (last !== undefined && !last.closed && !last.destroyed) return last;
    const tls = readTls(this.#target);
    const session = connect(`${tls ? 'https' : 'http'}://${this.#target.address}`, { ...tls, maxSessionMemory: 100 });
    // The streams of the session fail with it.
    this.#sessions.push(session.on('error', () => undefined));
    return session;
  }
}

/** Yields the value of the last key for each message of a watch. An empty message is a keepalive. */
async function* readValues(response: ClientHttp2Stream): AsyncGenerator<string | null, never> {
  let received = Buffer.alloc(0);
  for await (const chunk of response as AsyncIterable<Buffer>) {
    received = Buffer.concat([received, chunk]);
    while (received.length >= 4 && received.length >= 4 + received.readUInt32LE(0)) {
      const message = received.subarray(4, 4 + received.readUInt32LE(0));
      received = received.subarray(4 + message.length);
      if (message.length > 0) yield decodeValue(wire.WatchOutput.decode(message).keys.at(-1)?.entryIfChanged);
    }
  }
  throw new WorkerError('STORE_UNAVAILABLE', 'the watch has ended');
}
