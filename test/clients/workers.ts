import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { must } from '../../src/base/assert.js';
import { isDeepStrictEqual } from 'node:util';
import { connect, type Kv, type Lease, type Lock, type SkerryError } from '../../src/client/index.js';
import { revisionNumber } from '../../src/client/kv/entry.js';
import { revisionText } from '../../src/net/wire/row_codec.js';
import type { LocalCluster } from '../../src/tools/local_cluster/local_cluster.js';
import { runGo } from './go_toolchain.js';
import { python } from './python_toolchain.js';

/*
 * One interface for the clients of all languages. A worker in another language is a process that reads
 * requests as lines of JSON, runs them concurrently, and writes a response with the same `id` for each.
 */

export type WorkerKey = string | readonly (string | number | boolean)[];

/** Values are stored as JSON. The handle of a lock or stream is the id of the request that opened it. */
export type WorkerRequest = { readonly timeoutMs: number } & (
  | { readonly op: 'get' | 'delete' | 'increment'; readonly key: WorkerKey }
  | { readonly op: 'put'; readonly key: WorkerKey; readonly value: string }
  | {
      readonly op: 'atomic';
      readonly checks?: readonly { readonly key: WorkerKey; readonly revision: number }[];
      readonly puts?: readonly { readonly key: WorkerKey; readonly value: string }[];
      readonly increments?: readonly WorkerKey[];
      readonly holding?: number;
    }
  | { readonly op: 'lock'; readonly key: WorkerKey; readonly ttlMs: number }
  | { readonly op: 'held' | 'unlock'; readonly handle: number }
  /** These respond after the first batch. A stream is then read only by `next`. */
  | { readonly op: 'watch'; readonly keys: readonly string[] }
  | { readonly op: 'watchPrefix' | 'feed'; readonly key: string }
  /** `next` has the value of the last change in the next batch, or null. */
  | { readonly op: 'next' | 'cancel'; readonly handle: number }
  /** Lists the keys from this one on. */
  | { readonly op: 'list'; readonly key: string }
  /** Responds with `values`, which has null for a missing key. */
  | { readonly op: 'getMany'; readonly keys: readonly string[] }
  /** The key is a prefix. The response to `count` has the number as its value. */
  | { readonly op: 'count' | 'deleteRange'; readonly key: string }
  /**
   * Runs a transaction whose function reads the text of the key, or '' if it is missing, sleeps for
   * `pauseMs`, writes the text with `value` appended, and enqueues `value` if there is a `queue`. It responds
   * with the new text.
   */
  | {
      readonly op: 'append';
      readonly key: string;
      readonly value: string;
      readonly pauseMs?: number;
      readonly queue?: string;
    }
  /** In one transaction, moves 1 from the first of `keys` to the second, sets the key, and enqueues `value`. */
  | {
      readonly op: 'transfer';
      readonly keys: readonly string[];
      readonly key: string;
      readonly value: string;
      readonly queue: string;
    }
  /**
   * In one transaction, reads the texts of `keys`, appends `value` to the first `writes` of them, and counts
   * the prefix `key` if there is one. It responds with the `values` that it has read.
   */
  | {
      readonly op: 'lists';
      readonly keys: readonly string[];
      readonly writes: number;
      readonly value: string;
      readonly key?: string;
    }
  /** The key is the name of a queue. */
  | { readonly op: 'enqueue'; readonly key: string; readonly value: string }
  /**
   * Opens a stream of the messages of a queue, with `ttlMs` as the visibility timeout. The handler of each
   * message runs until the following `next`, and then succeeds. `cancel` makes it fail, and stops the
   * consumer.
   */
  | { readonly op: 'consume'; readonly key: string; readonly ttlMs: number }
  /** Creates a lease and puts the key with it. `held` and `unlock` accept the handle. */
  | { readonly op: 'lease'; readonly key: string; readonly value: string; readonly ttlMs: number }
  /** `holder` responds with the token of the lock, or 0. The stream of `watchLock` has 'held' or 'free'. */
  | { readonly op: 'holder' | 'watchLock'; readonly key: string }
  /** Passes an awkward value or bound of the language. `applied` says whether it kept its meaning. */
  | { readonly op: 'sample'; readonly key: string; readonly name: string }
);

const workerResponse = z.object({
  id: z.number(),
  value: z.union([z.string(), z.number()]).nullish(),
  revision: z.number().optional(),
  applied: z.boolean().optional(),
  token: z.number().optional(),
  held: z.boolean().optional(),
  keys: z.array(z.string()).optional(),
  values: z.array(z.string().nullable()).optional(),
  error: z.string().optional(),
  message: z.string().optional(),
  mayBeApplied: z.boolean().optional(),
});
export type WorkerResponse = z.infer<typeof workerResponse>;

export interface ClientWorker {
  readonly language: string;
  /** Only a worker in another process has it. */
  readonly signal?: (signal: NodeJS.Signals) => void;
  call(request: WorkerRequest): Promise<WorkerResponse>;
  /** @throws Error if the worker has failed */
  close(): Promise<void>;
}

/** Starts the Go and Python workers of the package at `root`, and one with the current JavaScript client. */
export async function startWorkers(
  cluster: Pick<LocalCluster, 'dataDir' | 'placement' | 'connection'>,
  root: string,
  buildDirectory: string = cluster.dataDir,
): Promise<ClientWorker[]> {
  const goWorker = join(buildDirectory, 'worker');
  await runGo(['build', '-o', goWorker, './internal/worker'], join(root, 'clients/go'));
  const pythonPath = `PYTHONPATH=${join(root, 'clients/python/src')}`;
  const args = [cluster.placement, 'default'];
  return [
    spawnWorker('Go', [goWorker, ...args]),
    spawnWorker('Python', ['env', pythonPath, python, join(root, 'clients/python/tools/worker.py'), ...args]),
    new JavaScriptWorker(await connect(cluster.connection)),
  ];
}

export function spawnWorker(language: string, [command = '', ...args]: readonly string[]): ClientWorker {
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const kill = (): void => void child.kill('SIGKILL');
  process.once('exit', kill);
  const pending = new Map<number, (response: WorkerResponse | null) => void>();
  let lastId = 0;
  // The callback of the write reports a worker that has exited.
  child.stdin.on('error', () => undefined);
  // Unlike readline, this drops the incomplete last line of a worker that is killed within a large response.
  let incomplete = '';
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    const lines = text.split('\n');
    lines[0] = `${incomplete}${lines[0]}`;
    incomplete = lines.pop() ?? '';
    for (const line of lines) {
      const response = workerResponse.parse(JSON.parse(line));
      must(pending.get(response.id), 'the request of a response')(response);
      pending.delete(response.id);
    }
  });
  const closed = once(child, 'close').finally(() => {
    process.removeListener('exit', kill);
    for (const resolve of pending.values()) resolve(null);
  });
  const exitError = (): Error => new Error(`the ${language} worker exited with ${child.exitCode ?? child.signalCode}`);
  return {
    language,
    signal: (signal) => void child.kill(signal),
    async call(request) {
      const id = ++lastId;
      const response = await new Promise<WorkerResponse | null>((resolve) => {
        pending.set(id, resolve);
        child.stdin.write(`${JSON.stringify({ id, ...request })}\n`, (error) => error && resolve(null));
      });
      if (response === null) throw exitError();
      return response;
    },
    async close() {
      child.stdin.end();
      await closed;
      if (child.exitCode !== 0) throw exitError();
    },
  };
}

/** The failure of a request, as the response describes it. */
export class WorkerError extends Error {
  readonly code: string;
  readonly mayBeApplied: boolean;

  constructor(code: string, message: string, mayBeApplied = false) {
    super(message);
    this.code = code;
    this.mayBeApplied = mayBeApplied;
  }
}

export type WorkerResult = Omit<WorkerResponse, 'id'>;

/** The values of a watch or feed, one for each batch. */
export interface WorkerStream {
  next(): Promise<string | null>;
  cancel(): void;
}

/** A worker in TypeScript. */
export abstract class LocalWorker implements ClientWorker {
  abstract readonly language: string;
  readonly #streams = new Map<number, WorkerStream>();
  #lastId = 0;

  async call(request: WorkerRequest, id: number = ++this.#lastId): Promise<WorkerResponse> {
    try {
      if (request.op !== 'next' && request.op !== 'cancel') return { id, ...(await this.run(id, request)) };
      const stream = must(this.#streams.get(request.handle), 'a stream');
      if (request.op === 'next') return { id, value: await stream.next() };
      this.#streams.delete(request.handle);
      stream.cancel();
      return { id };
    } catch (cause) {
      const error = cause instanceof WorkerError ? cause : this.explain(cause);
      if (error === null) throw cause;
      return { id, error: error.code, message: error.message, mayBeApplied: error.mayBeApplied };
    }
  }

  abstract close(): Promise<void>;

  protected abstract run(id: number, request: WorkerRequest): Promise<WorkerResult>;

  /** Converts an error of the client. Returns null for any other. */
  protected abstract explain(error: unknown): WorkerError | null;

  protected async addStream(id: number, stream: WorkerStream): Promise<WorkerResult> {
    this.#streams.set(id, stream);
    return { value: await stream.next() };
  }

  protected unsupported({ op }: WorkerRequest): Error {
    return new Error(`the ${this.language} worker has no operation ${op}`);
  }
}

type AnyChange = { readonly type: string; readonly entry?: { readonly value: unknown } };

const javaScriptSamples: Readonly<Record<string, unknown>> = {
  'an unpaired surrogate': '\ud800',
  'a Map': new Map([['a', 1]]),
  NaN: NaN,
};

function consumeInSteps(kv: Kv, name: string, visibilityTimeout: number): WorkerStream {
  const deliveries = new PassThrough({ objectMode: true });
  const delivered = deliveries[Symbol.asyncIterator]() as AsyncIterator<[string, (failure?: Error) => void], undefined>;
  const consumer = kv
    .queue<string>(name)
    .consume(
      ({ value }) =>
        new Promise<void>((resolve, reject) =>
          deliveries.write([value, (failure?: Error) => (failure ? reject(failure) : resolve())]),
        ),
      { visibilityTimeout, onError: () => undefined },
    );
  let finish: ((failure?: Error) => void) | undefined;
  const ended = consumer.done.then(() => ({ value: undefined }));
  // A later next() reports the failure.
  void Promise.allSettled([ended]);
  return {
    next: async () => {
      finish?.();
      const { value: delivery } = await Promise.race([delivered.next(), ended]);
      if (delivery === undefined) throw new WorkerError('CLIENT_CLOSED', 'the consumer has stopped');
      finish = delivery[1];
      return delivery[0];
    },
    cancel: () => {
      void Promise.allSettled([consumer.stop()]);
      finish?.(new Error('cancelled'));
    },
  };
}

export class JavaScriptWorker extends LocalWorker {
  readonly language = 'JavaScript';
  readonly #kv: Kv;
  readonly #locks = new Map<number, Lock | Lease>();

  constructor(kv: Kv) {
    super();
    this.#kv = kv;
  }

  protected explain(error: unknown): WorkerError | null {
    // The client of a release has its own error class.
    if (!(error instanceof Error) || error.name !== 'SkerryError') return null;
    const { code, message, details } = error as Error & Pick<SkerryError, 'code' | 'details'>;
    return new WorkerError(code, message, code === 'UNDETERMINED' || details['maybeApplied'] === true);
  }

  #follow<Batch>(
    id: number,
    open: (signal: AbortSignal) => AsyncIterable<Batch>,
    changesOf: (batch: Batch) => readonly AnyChange[],
  ): Promise<WorkerResult> {
    const cancelled = new AbortController();
    const batches = open(cancelled.signal)[Symbol.asyncIterator]();
    const next = async (): Promise<string | null> => {
      const batch = await batches.next();
      if (batch.done === true) throw new WorkerError('CLIENT_CLOSED', 'the stream has ended');
      return (changesOf(batch.value).at(-1)?.entry?.value as string | undefined) ?? null;
    };
    return this.addStream(id, { next, cancel: () => cancelled.abort() });
  }

  protected async run(id: number, request: WorkerRequest): Promise<WorkerResult> {
    const kv = this.#kv;
    const options = { timeoutMs: request.timeoutMs };
    const findLock = (handle: number): Lock | Lease => must(this.#locks.get(handle), 'a lock');
    switch (request.op) {
      case 'get': {
        const { value, revision } = await kv.get<string | bigint>(request.key, options);
        return { value: typeof value === 'bigint' ? Number(value) : value, revision: revisionNumber(revision) };
      }
      case 'put':
        return { revision: revisionNumber(await kv.set(request.key, request.value, options)) };
      case 'delete':
        await kv.delete(request.key, options);
        return {};
      case 'increment':
        return { value: Number(await kv.increment(request.key, 1, options)) };
      case 'atomic': {
        const write = kv.atomic();
        for (const { key, revision } of request.checks ?? []) {
          write.check({ key, revision: revision === 0 ? null : revisionText(revision) });
        }
        for (const { key, value } of request.puts ?? []) write.set(key, value);
        for (const key of request.increments ?? []) write.sum(key, 1);
        if (request.holding !== undefined) write.holding(findLock(request.holding) as Lock);
        const result = await write.commit(options);
        return { applied: result.ok, revision: result.ok ? revisionNumber(result.revision) : 0 };
      }
      case 'lock': {
        const lock = await kv.lock(request.key, { ...options, ttl: request.ttlMs });
        this.#locks.set(id, lock);
        return { token: revisionNumber(lock.token) };
      }
      case 'held':
        return { held: !findLock(request.handle).signal.aborted };
      case 'unlock':
        await findLock(request.handle).release();
        this.#locks.delete(request.handle);
        return {};
      case 'watch':
      case 'watchPrefix': {
        const what = request.op === 'watch' ? { keys: request.keys } : { prefix: request.key };
        return this.#follow(
          id,
          (signal) => kv.watch(what, { signal }),
          (changes) => changes,
        );
      }
      case 'feed':
        return this.#follow(
          id,
          (signal) => kv.changes({ prefix: request.key }, { signal }),
          ({ changes }) => changes,
        );
      case 'list': {
        const keys: string[] = [];
        for await (const { key } of kv.list({ start: request.key }, options)) keys.push(String(key));
        return { keys };
      }
      case 'getMany':
        return { values: (await kv.getMany<string>(request.keys, options)).map(({ value }) => value) };
      case 'count':
        return { value: await kv.count({ prefix: request.key }, options) };
      case 'deleteRange':
        await kv.deleteRange({ prefix: request.key }, options);
        return {};
      case 'append': {
        const { key, value, pauseMs = 0, queue } = request;
        const appended = await kv.transaction(async (tx) => {
          const text = ((await tx.get<string>(key)).value ?? '') + value;
          await sleep(pauseMs);
          tx.set(key, text);
          if (queue !== undefined) tx.enqueue(queue, value);
          return text;
        }, options);
        return { value: appended };
      }
      case 'lists':
        return kv.transaction(async (tx) => {
          const entries = await tx.getMany<string>(request.keys);
          for (const { key, value } of entries.slice(0, request.writes)) tx.set(key, (value ?? '') + request.value);
          if (request.key !== undefined) await tx.count({ prefix: request.key });
          return { values: entries.map(({ value }) => value ?? '') };
        }, options);
      case 'transfer':
        await kv.transaction(async (tx) => {
          const accounts = await tx.getMany<number>(request.keys);
          for (const [at, { key, value }] of accounts.entries()) tx.set(key, must(value, 'a balance') + 2 * at - 1);
          tx.set(request.key, request.value);
          tx.enqueue(request.queue, request.value);
        }, options);
        return {};
      case 'enqueue':
        await kv.enqueue(request.key, request.value, options);
        return {};
      case 'consume':
        return this.addStream(id, consumeInSteps(kv, request.key, request.ttlMs));
      case 'lease': {
        const lease = await kv.lease({ ttl: request.ttlMs });
        await kv.set(request.key, request.value, { ...options, lease });
        this.#locks.set(id, lease);
        return {};
      }
      case 'holder':
        return { token: revisionNumber((await kv.locks.get(request.key, options)).revision) };
      case 'watchLock':
        return this.#follow(
          id,
          (signal) => kv.locks.watch(request.key, { signal }),
          (changes) => changes.map(({ type }) => ({ type, entry: { value: type === 'set' ? 'held' : 'free' } })),
        );
      case 'sample': {
        const sample = must(javaScriptSamples[request.name], 'a sample');
        await kv.set(request.key, sample, options);
        return { applied: isDeepStrictEqual((await kv.get(request.key, options)).value, sample) };
      }
      default:
        throw this.unsupported(request);
    }
  }

  close(): Promise<void> {
    return this.#kv.close();
  }
}
