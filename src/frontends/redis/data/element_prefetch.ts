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
import { Dictionary } from './dictionary.js';
import { decodeCollectionHead, Keys, readKeyType } from './keys.js';
import { RankIndex } from './rank_index.js';
import type { RowTransaction } from './row_transaction.js';

/** Some or all elements of a hash, set or sorted set. */
export type ElementNames<Name> = readonly Name[] | 'all';

/** A call of a command for which readsNamedElements() is true. */
export interface ElementCall {
  readonly name: string;
  readonly args: readonly Buffer[];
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
export async function prefetchElements(keys: Keys, key: Buffer, names: ElementNames<Buffer>): Promise<boolean> {
  if (names.length === 0) return true;
  const row = await keys.row(key);
  const type = row && readKeyType(row);
  if (type !== 'hash' && type !== 'set' && type !== 'zset') return true;
  if (names === 'all' && (decodeCollectionHead(row, type)?.size ?? 0) > prefetchedElementsMax) return true;
  const dictionary = await Dictionary.open(keys, key, type);
  try {
    const readAll = async (): Promise<Buffer[]> => (await dictionary.all()).map(({ value }) => value);
    // A change to a large sorted set also needs the root of its rank index.
    const hasIndex = type === 'zset' && dictionary.size > rankIndexShape.bucketElementsMax;
    const [values] = await Promise.all([
      names === 'all' ? readAll() : dictionary.get(names),
      hasIndex ? new RankIndex(keys.tx, dictionary.head.elements, rankIndexShape).root() : null,
    ]);
    return values.every((value) => (value?.length ?? 0) <= readAheadValueBytesMax);
  } catch (error) {
    // A name may be too long. The real call reports that, if it is made.
    if (error instanceof RedisError) return true;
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
    const areSmall = await Promise.all(
      byKey.values().map(({ keys, key, names }) => prefetchElements(keys, key, names)),
    );
    if (areSmall.includes(false)) this.#next = Infinity;
    this.#elementsMax = cachedRangeRowsMax - prefetchedElementsMax;
  }
}
