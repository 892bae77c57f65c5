/** One program of the `embedded` workload. Its arguments are a SystemName, its target, and the libraries. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type * as embedded from '../../../src/embedded/index.js';

export type SystemName = 'open()' | 'two servers' | 'classic-level' | 'better-sqlite3';

export interface LoadRequest {
  readonly operation: 'put' | 'get';
  readonly callers: number;
  readonly calls: number;
  /** Whether to check what the puts have written, which takes time. */
  readonly isChecked?: boolean;
}

interface KeyValueSystem {
  put(key: string, value: string): unknown;
  get(key: string): unknown;
}

interface Level {
  put(key: string, value: string, options: object): Promise<void>;
  get(key: string): Promise<unknown>;
}

interface Sqlite {
  exec(sql: string): void;
  prepare(sql: string): { run(...values: string[]): unknown; pluck(): { get(key: string): string | undefined } };
}

const [name, target, libraries] = process.argv.slice(2) as [SystemName, string, string];
const load = createRequire(join(libraries, 'package.json'));

/** Each system loads only its own code, stores JSON, and syncs before it acknowledges a put. */
const systems: Record<SystemName, () => Promise<KeyValueSystem> | KeyValueSystem> = {
  'open()': async () => {
    const bundle = new URL('../../../programs/embedded.js', import.meta.url).href;
    const kv = await ((await import(bundle)) as typeof embedded).open(target);
    return { put: (key, value) => kv.set(key, value), get: (key) => kv.get(key) };
  },
  'two servers': async () => {
    const kv = await (await import('../../../src/client/index.js')).connect({ placement: target });
    return { put: (key, value) => kv.set(key, value), get: (key) => kv.get(key) };
  },
  'classic-level': () => {
    const { ClassicLevel } = load('classic-level') as { ClassicLevel: new (path: string, options: object) => Level };
    const db = new ClassicLevel(target, { valueEncoding: 'json' });
    return { put: (key, value) => db.put(key, value, { sync: true }), get: (key) => db.get(key) };
  },
  'better-sqlite3': () => {
    const db = new (load('better-sqlite3') as new (path: string) => Sqlite)(join(target, 'db'));
    db.exec('pragma journal_mode = wal; pragma synchronous = full; create table kv (k text primary key, v text)');
    const [put, get] = [
      db.prepare('replace into kv values (?, ?)'),
      db.prepare('select v from kv where k = ?').pluck(),
    ];
    return {
      put: (key, value) => put.run(key, JSON.stringify(value)),
      get: (key): unknown => JSON.parse(get.get(key) ?? 'null'),
    };
  },
};

const keys = 1_000;
const valueBytes = 256;
let loads = 0;
const system = await systems[name]();

/** Returns the median latency in microseconds. */
async function runLoad({ operation, callers, calls }: LoadRequest): Promise<number> {
  const value = String(++loads).padEnd(valueBytes, 'x');
  const latenciesMs: number[] = [];
  let next = 0;
  const runCaller = async (): Promise<void> => {
    while (next < calls) {
      const [key, startMs] = [`key${next++ % keys}`, performance.now()];
      await (operation === 'put' ? system.put(key, value) : system.get(key));
      latenciesMs.push(performance.now() - startMs);
    }
  };
  await Promise.all(Array.from({ length: callers }, runCaller));
  return 1_000 * (latenciesMs.sort((a, b) => a - b)[calls >> 1] ?? NaN);
}

async function runCheckedLoad(request: LoadRequest): Promise<number> {
  // It is imported only now, so that it adds nothing to the figures of the start.
  const { checkWrites } = await import('../write_check.js');
  const read = async (key: number): Promise<Buffer | null> => {
    const found = (await system.get(`key${key}`)) as string | { readonly value: string | null } | null | undefined;
    const value = typeof found === 'object' ? found?.value : found;
    return typeof value === 'string' ? Buffer.from(value) : null;
  };
  const run = async () => ({ medianUs: await runLoad(request), succeeded: request.calls, failed: 0 });
  return (await checkWrites({ name, keys, order: 'sequential', valueBytes, read }, run)).medianUs;
}

await system.put('first', 'x'.repeat(valueBytes));
process.on('message', (request: LoadRequest) => {
  void (request.isChecked === true ? runCheckedLoad : runLoad)(request).then((medianUs) => process.send?.(medianUs));
});
process.on('disconnect', () => process.exit());
process.send?.(0);
