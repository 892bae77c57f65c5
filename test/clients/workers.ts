import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { z } from 'zod';
import { must } from '../../src/base/assert.js';
import { connect, type Kv, type Lock, SkerryError } from '../../src/client/index.js';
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

/** Values are stored as JSON. The handle of a lock is the id of the request that acquired it. */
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
);

const workerResponse = z.object({
  id: z.number(),
  value: z.union([z.string(), z.number()]).nullish(),
  revision: z.number().optional(),
  applied: z.boolean().optional(),
  token: z.number().optional(),
  held: z.boolean().optional(),
  error: z.string().optional(),
  message: z.string().optional(),
  mayBeApplied: z.boolean().optional(),
});
export type WorkerResponse = z.infer<typeof workerResponse>;

export interface ClientWorker {
  readonly language: string;
  call(request: WorkerRequest): Promise<WorkerResponse>;
  /** @throws Error if the worker has failed */
  close(): Promise<void>;
}

/** Starts the Go and Python workers of the package at `root`, and one with the current JavaScript client. */
export async function startWorkers(cluster: LocalCluster, root: string): Promise<ClientWorker[]> {
  const goWorker = join(cluster.dataDir, 'worker');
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
  createInterface({ input: child.stdout }).on('line', (line) => {
    const response = workerResponse.parse(JSON.parse(line));
    must(pending.get(response.id), 'the request of a response')(response);
    pending.delete(response.id);
  });
  const closed = once(child, 'close').finally(() => {
    process.removeListener('exit', kill);
    for (const resolve of pending.values()) resolve(null);
  });
  const exitError = (): Error => new Error(`the ${language} worker exited with ${child.exitCode ?? child.signalCode}`);
  return {
    language,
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

export class JavaScriptWorker implements ClientWorker {
  readonly language = 'JavaScript';
  readonly #kv: Kv;
  readonly #locks = new Map<number, Lock>();
  #lastId = 0;

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  async call(request: WorkerRequest): Promise<WorkerResponse> {
    const id = ++this.#lastId;
    try {
      return { id, ...(await this.#run(id, request)) };
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      const mayBeApplied = error.code === 'UNDETERMINED' || error.details['maybeApplied'] === true;
      return { id, error: error.code, message: error.message, mayBeApplied };
    }
  }

  async #run(id: number, request: WorkerRequest): Promise<Omit<WorkerResponse, 'id'>> {
    const kv = this.#kv;
    const options = { timeoutMs: request.timeoutMs };
    const findLock = (handle: number): Lock => must(this.#locks.get(handle), 'a lock');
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
        if (request.holding !== undefined) write.holding(findLock(request.holding));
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
    }
  }

  close(): Promise<void> {
    return this.#kv.close();
  }
}
