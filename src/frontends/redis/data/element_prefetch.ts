import type { Runtime } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import {
  cachedRangeRowsMax,
  concurrentReadsMax,
  prefetchedElementsMax,
  rankIndexShape,
  readAheadValueBytesMax,
  redisKeyBytesMax,
} from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { Dictionary, type Element } from './dictionary.js';
import { Keys, readKeyType } from './keys.js';
import { RankIndex } from './rank_index.js';
import type { RowTransaction } from './row_transaction.js';

/** Some or all elements of a hash, set or sorted set. */
export type ElementNames<Name> = readonly Name[] | 'all';

/** A call of a command for which readsNamedElements() is true. */
export interface ElementCall {
  readonly name: string;
  readonly args: readonly Buffer[];
}

interface ElementRead {
  readonly keys: Keys;
  readonly key: Buffer;
  readonly names: ElementNames<Buffer>;
}

interface PrefetchedTask {
  readonly elementCall?: ElementCall | undefined;
  readonly database?: number;
}

const selectors = new Map<string, <Name>(args: readonly Name[]) => ElementNames<Name>>();
for (const name of ['HGETALL', 'HVALS', 'HKEYS', 'SMEMBERS']) selectors.set(name, () => 'all');
for (const name of 'HGET HMGET HDEL HEXISTS HSTRLEN SADD SREM SISMEMBER SMISMEMBER ZSCORE ZMSCORE ZREM'.split(' '))
  selectors.set(name, (args) => args);
for (const name of ['HSET', 'HMSET', 'HSETNX', 'HINCRBY', 'HINCRBYFLOAT'])
  selectors.set(name, (args) => args.filter((_arg, at) => at % 2 === 0));
for (const name of ['ZADD', 'ZINCRBY']) selectors.set(name, (args) => args.slice(-1));

export function readsNamedElements(command: string): boolean {
  return selectors.has(command);
}

/** Returns elements that a call reads, given its arguments after the key. */
export function listElementNames<Name>(command: string, args: readonly Name[]): ElementNames<Name> {
  return selectors.get(command)?.(args) ?? [];
}

/** Reads elements into the cache of the transaction. Returns false if any was too large for it. */
export async function prefetchElements(tx: RowTransaction, reads: readonly ElementRead[]): Promise<boolean> {
  const rowKeys: Buffer[] = [];
  const whole: Dictionary[] = [];
  for (const { keys, key, names } of reads) {
    const row = names.length === 0 ? null : await keys.row(key);
    const type = row && readKeyType(row);
    if (type !== 'hash' && type !== 'set' && type !== 'zset') continue;
    const dictionary = await Dictionary.open(keys, key, type);
    if (names !== 'all') rowKeys.push(...listRowKeys(dictionary, names));
    else if (dictionary.size <= prefetchedElementsMax) whole.push(dictionary);
    // A change to a large sorted set also needs the root of its rank index.
    if (type === 'zset' && dictionary.size > rankIndexShape.bucketElementsMax)
      rowKeys.push(new RankIndex(tx, dictionary.head.elements, rankIndexShape).rootRowKey);
  }
  const parts = Array.from({ length: Math.ceil(rowKeys.length / cachedRangeRowsMax) }, (_, at) =>
    rowKeys.slice(at * cachedRangeRowsMax, (at + 1) * cachedRangeRowsMax),
  );
  const found = await Promise.all([...parts.map((part) => tx.elements(part)), ...whole.map(readAll)]);
  return found.flat().every((row) => (row?.value.length ?? 0) <= readAheadValueBytesMax);
}

/** A name may be too long. The real call reports that, if it is made. */
function listRowKeys(dictionary: Dictionary, names: readonly Buffer[]): Buffer[] {
  try {
    return dictionary.listRowKeys(names);
  } catch (error) {
    if (error instanceof RedisError) return [];
    throw error;
  }
}

/** The elements may exceed the memory of a command. The real call reports that, if it is made. */
async function readAll(dictionary: Dictionary): Promise<Element[]> {
  try {
    return await dictionary.all();
  } catch (error) {
    if (error instanceof RedisError) return [];
    throw error;
  }
}

/**
 * Reads the elements that the commands of a batch name together, because each would wait for a read of its own. The
 * first read is short, and none follows one that has found a large value.
 */
export class BatchPrefetch {
  readonly #tx: RowTransaction;
  readonly #runtime: Runtime;
  readonly #tasks: readonly PrefetchedTask[];
  /** The first task that no read has covered. */
  #next = 0;
  #elementsMax = concurrentReadsMax;

  constructor(tx: RowTransaction, runtime: Runtime, tasks: readonly PrefetchedTask[]) {
    this.#tx = tx;
    this.#runtime = runtime;
    this.#tasks = tasks;
  }

  isDue(at: number): boolean {
    return at >= this.#next && this.#tasks[at]?.elementCall !== undefined;
  }

  async readFrom(at: number): Promise<void> {
    const byKey = new Map<string, { readonly keys: Keys; readonly key: Buffer; readonly names: Buffer[] }>();
    let [calls, elements] = [0, 0];
    for (this.#next = at; this.#next < this.#tasks.length && elements < this.#elementsMax; this.#next++) {
      const { elementCall, database = 0 } = this.#tasks[this.#next] ?? {};
      const [key, ...args] = elementCall?.args ?? [];
      if (elementCall === undefined || key === undefined || key.length > redisKeyBytesMax) continue;
      const names = listElementNames(elementCall.name, args);
      if (names === 'all' || names.length > prefetchedElementsMax) continue;
      const create = () => ({ keys: new Keys(this.#tx, this.#runtime, database), key, names: [] });
      byKey.getOrInsertComputed(`${database} ${toMapKey(key)}`, create).names.push(...names);
      elements += names.length;
      calls++;
    }
    if (calls < 2) return;
    if (!(await prefetchElements(this.#tx, [...byKey.values()]))) this.#next = Infinity;
    this.#elementsMax = cachedRangeRowsMax;
  }
}
