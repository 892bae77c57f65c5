import { on } from 'node:events';
import { Redis } from 'ioredis';
import { must } from '../../../src/base/assert.js';
import { LocalWorker, WorkerError, type WorkerRequest, type WorkerResult } from '../../clients/workers.js';
import { type DriverTarget, readTls } from './target.js';

const errorCodes: Readonly<Record<string, string>> = {
  ERR: 'INVALID_ARGUMENT',
  NOPERM: 'PERMISSION_DENIED',
  NOAUTH: 'UNAUTHENTICATED',
  WRONGPASS: 'UNAUTHENTICATED',
  CLUSTERDOWN: 'STORE_UNAVAILABLE',
};

/**
 * A Redis client of one store, which retries nothing. A watch is a subscription to the channel on which `put`
 * publishes a short value. A lock is a list with one element, for which a waiter blocks.
 */
export class RedisDriver extends LocalWorker {
  readonly language = 'Redis';
  readonly #target: DriverTarget;
  readonly #connections = new Set<Redis>();
  readonly #locks = new Map<number, string>();
  #shared: Redis | null = null;

  constructor(target: DriverTarget) {
    super();
    this.#target = target;
  }

  close(): Promise<void> {
    for (const connection of this.#connections) connection.stream.destroy();
    return Promise.resolve();
  }

  protected explain(error: unknown): WorkerError | null {
    if (!(error instanceof Error)) return null;
    if (error.name !== 'ReplyError') {
      return /^Connection is closed|ECONNRESET|EPIPE/.test(error.message)
        ? new WorkerError('STORE_UNAVAILABLE', error.message, true)
        : null;
    }
    const [word = ''] = error.message.split(' ');
    return new WorkerError(errorCodes[word] ?? word, error.message, word === 'UNDETERMINED');
  }

  protected async run(id: number, request: WorkerRequest): Promise<WorkerResult> {
    const redis =
      this.#shared === null || this.#shared.status === 'end' ? (this.#shared = this.#connect()) : this.#shared;
    const key = 'key' in request ? String(request.key) : '';
    switch (request.op) {
      case 'get':
        return { value: await redis.get(key) };
      case 'put':
        await redis.set(key, request.value);
        if (key.length + request.value.length < 100) await redis.publish(key, request.value);
        return {};
      case 'atomic':
        await redis.mset((request.puts ?? []).flatMap((put) => [String(put.key), put.value]));
        return { applied: true };
      case 'list':
        return { keys: (await redis.keys('*')).filter((one) => one >= key).sort() };
      case 'watch':
        return this.#subscribe(id, request.keys);
      case 'watchPrefix': {
        const [keys, reader] = [await redis.keys(`${key}*`), this.#connect()];
        await reader.ping();
        reader.stream.pause().write(`MGET ${keys.join(' ')}\r\n`);
        return {};
      }
      case 'lock':
        if ((await redis.set(`${key}:exists`, '', 'NX')) === null) {
          const waiter = this.#connect();
          const popped = await waiter.blpop(key, request.timeoutMs / 1000).finally(() => waiter.disconnect());
          if (popped === null) throw new WorkerError('DEADLINE_EXCEEDED', 'the list stayed empty');
        }
        this.#locks.set(id, key);
        return {};
      case 'unlock':
        await redis.rpush(must(this.#locks.get(request.handle), 'a lock'), 'free');
        return {};
      default:
        throw this.unsupported(request);
    }
  }

  async #subscribe(id: number, channels: readonly string[]): Promise<WorkerResult> {
    const subscriber = this.#connect();
    const messages = on(subscriber, 'message', { close: ['end'] }) as AsyncIterator<[string, string], undefined>;
    await subscriber.subscribe(...channels);
    // The confirmation of the subscription stands for the first batch.
    subscriber.emit('message', '', '');
    const next = async (): Promise<string> => {
      const { value } = await messages.next();
      if (value === undefined) throw new WorkerError('STORE_UNAVAILABLE', 'the connection was closed');
      return value[1];
    };
    return this.addStream(id, { next, cancel: () => subscriber.disconnect() });
  }

  #connect(): Redis {
    const { address, token } = this.#target;
    const tls = readTls(this.#target);
    const connection = new Redis(Number(address.split(':')[1]), '127.0.0.1', {
      protocol: 2,
      retryStrategy: null,
      enableReadyCheck: false,
      ...(tls && { tls }),
      ...(token === undefined ? {} : { password: token }),
    });
    // Each error also rejects the commands of the connection.
    connection.on('error', () => undefined).once('end', () => this.#connections.delete(connection));
    this.#connections.add(connection);
    return connection;
  }
}
