import type { Test } from 'tap';
import { type Engine, EngineError, type RangePage, type RangeScan } from '../../src/storage/engine.js';

/** An engine under test. */
export interface Fixture {
  engine: Engine;
  /** Closes the engine and reopens its data. */
  reopen(): Promise<Engine>;
  /** Cleans up after a test, whose views are all closed. `closed` is true if it closed the engine itself. */
  dispose(closed: boolean): Promise<void>;
}

export type Define = (name: string, body: (test: Test, fixture: Fixture) => Promise<void>) => void;

export const none = Buffer.alloc(0);
export const bytes = (text: string): Buffer => Buffer.from(text, 'latin1');

export function all(overrides: Partial<RangeScan> = {}): RangeScan {
  const whole = { start: none, end: none, limit: 1_000_000, maxBytes: 1 << 30, reverse: false };
  return { ...whole, ...overrides };
}

/** Reads a full page. A scan may end early at tombstones, so this continues after the last row. */
export async function scan(source: Pick<Engine, 'scan'>, overrides: Partial<RangeScan> = {}): Promise<RangePage> {
  const options = all(overrides);
  const rows: RangePage['rows'][number][] = [];
  let { start, end } = options;
  for (let size = 0; ;) {
    const left = { limit: options.limit - rows.length, maxBytes: options.maxBytes - size };
    const page = await source.scan({ ...options, start, end, ...left });
    rows.push(...page.rows);
    for (const { key, value } of page.rows) size += key.length + value.length;
    const last = rows.at(-1)?.key;
    if (!page.more || last === undefined || rows.length >= options.limit || size >= options.maxBytes)
      return { rows, more: page.more };
    if (options.reverse) end = last;
    else start = Buffer.concat([last, Buffer.from([0])]);
  }
}

export const keysOf = (page: RangePage): string[] => page.rows.map((row) => row.key.toString('latin1'));

export async function put(engine: Engine, rows: Record<string, string>): Promise<void> {
  const batch = engine.newBatch();
  for (const [key, value] of Object.entries(rows)) batch.put(bytes(key), bytes(value));
  await engine.write(batch);
}

export async function get(engine: Pick<Engine, 'getMany'>, ...keys: string[]): Promise<(string | null)[]> {
  const values = await engine.getMany(keys.map(bytes));
  return values.map((value) => value?.toString('latin1') ?? null);
}

export async function rejectsWith(test: Test, promise: Promise<unknown>, code: string): Promise<void> {
  const error: unknown = await promise.then(
    () => null,
    (reason: unknown) => reason,
  );
  test.ok(error instanceof EngineError, 'rejects with an EngineError');
  test.equal(error instanceof EngineError ? error.code : String(error), code);
}
