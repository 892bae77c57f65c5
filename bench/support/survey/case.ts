import type { Kv } from '../../../src/client/index.js';
import type { SurveyedSystem } from './system.js';

/** The timed part of a case. It resolves with the number of its items. */
type SurveyWork = () => Promise<number>;

export interface SurveyCase {
  readonly name: string;
  /** The size or the concurrency of the small input. */
  readonly size: number;
  /** True if there is no large input. */
  readonly isFixed?: boolean;
  readonly prepare: (system: SurveyedSystem, size: number) => SurveyWork | Promise<SurveyWork>;
}

/** A string whose stored form has 256 bytes. */
export const surveyValue: string = 'x'.repeat(254);

/** Makes `count` calls, of which `callers` run at a time, and returns `count`. */
export async function callMany(
  count: number,
  callers: number,
  call: (at: number, caller: number) => Promise<unknown>,
): Promise<number> {
  let next = 0;
  const runCaller = async (_: unknown, caller: number): Promise<void> => {
    while (next < count) await call(next++, caller);
  };
  await Promise.all(Array.from({ length: Math.min(count, callers) }, runCaller));
  return count;
}

/** Starts all calls together. */
export function callAtOnce(count: number, call: (at: number) => Promise<unknown>): Promise<number> {
  return callMany(count, count, call);
}

/** Repeats work that is too short to measure, and returns the sum of its items. */
export async function repeatWork(times: number, work: (at: number) => Promise<number>): Promise<number> {
  let items = 0;
  for (let at = 0; at < times; at++) items += await work(at);
  return items;
}

/** A fast wrong result must not count as a measurement. */
export function expectResult<T>(found: unknown, expected: T): T {
  if (found !== expected) throw new Error(`expected ${String(expected)}, but found ${String(found)}`);
  return expected;
}

export async function countItems(items: AsyncIterable<unknown>): Promise<number> {
  let count = 0;
  for (const iterator = items[Symbol.asyncIterator](); (await iterator.next()).done !== true;) count++;
  return count;
}

/** Writes the keys `[prefix, 0]` to `[prefix, count - 1]`, and returns the prefix. */
export async function fillPrefix(kv: Kv, prefix: string, count: number): Promise<string> {
  const batchKeys = 100;
  await callMany(Math.ceil(count / batchKeys), 8, (batch) => {
    const write = kv.atomic();
    for (let at = batch * batchKeys; at < Math.min(count, (batch + 1) * batchKeys); at++)
      write.set([prefix, at], surveyValue);
    return write.commit();
  });
  return prefix;
}
