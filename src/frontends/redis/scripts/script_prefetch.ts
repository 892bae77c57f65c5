import { toMapKey } from '../../../model/encoded_key.js';
import { type ElementNames, listElementNames, prefetchElements } from '../data/element_prefetch.js';
import type { Keys } from '../data/keys.js';
import { MemoryBudget } from '../data/memory_budget.js';
import { prefetchedCallsMax, prefetchedElementsMax, prefetchedKeysMax, redisKeyBytesMax } from '../limits.js';
import type { Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';

/** The KEYS and ARGV of one run of a script. */
export interface ScriptInput {
  readonly keys: Request;
  readonly args: Request;
}

/** What a command reads: a key, and some or all elements of its hash, set or sorted set. */
interface Read {
  readonly key: string;
  readonly names: ElementNames<string>;
}

const takesOnlyKeys = /^(DEL|UNLINK|EXISTS|MGET)$/;

/**
 * Prefetches for scripts. A script waits for each call, so it would pay a round trip per key that it does
 * not declare and for most elements. When a call has needed one, the same call is likely to come again with
 * other values, and those are fetched concurrently:
 *
 * - The later runs of the script in the batch use their own KEYS and ARGV. A key may have a suffix, as in
 *   `KEYS[1] .. ':lock'`.
 * - A key or element that contains an id from a list, range or counter, as in `'job:' .. id`, is followed by
 *   those of the next ids.
 *
 * A wrong guess costs a read. It does not change the result.
 */
export class ScriptPrefetch {
  readonly #input: ScriptInput;
  readonly #listLaterRuns: () => readonly ScriptInput[];
  #laterRuns: readonly ScriptInput[] | null = null;
  /** The most recent reply with several values, or a value and those that the same call would return next. */
  #ids = new Ids([]);
  /** The ids of a range stay useful while the script reads the collections that they name. */
  #matchedIds = this.#ids;

  constructor(input: ScriptInput, listLaterRuns: () => readonly ScriptInput[]) {
    this.#input = input;
    this.#listLaterRuns = listLaterRuns;
  }

  /** Call it with the reply to each call. */
  observe({ tx }: Keys, command: string, reply: Reply): void {
    if (Array.isArray(reply) && reply.length > 1) this.#ids = new Ids(reply);
    else if (Buffer.isBuffer(reply) && tx.valuesAhead[0]?.equals(reply) === true) this.#ids = new Ids(tx.valuesAhead);
    else if (command === 'INCR' && (typeof reply === 'number' || typeof reply === 'bigint')) {
      this.#ids = new Ids(() =>
        Array.from({ length: 1 + tx.laterCommands.length }, (_, at) => toBytes(String(BigInt(reply) + BigInt(at)))),
      );
    }
  }

  /** Call it before observe(), for a call that has needed a round trip. */
  async prefetchSimilar(keys: Keys, command: string, [first = '', ...args]: readonly string[]): Promise<void> {
    const names = listElementNames(command, args);
    if (names.length > prefetchedElementsMax) return;
    const moreKeys = takesOnlyKeys.test(command) && args.length < prefetchedKeysMax ? args : [];
    const reads = [first, ...moreKeys]
      .flatMap((key) => {
        const byId = this.#withFollowingIds({ key, names });
        return byId.length > 0 ? byId : this.#inLaterRuns({ key, names });
      })
      .filter(({ key }) => key.length <= redisKeyBytesMax);
    if (reads.length === 0) return;
    const { tx } = keys;
    const { memory } = tx;
    // The prefetched elements do not count toward the script's limit.
    tx.memory = new MemoryBudget();
    try {
      await keys.prepare(reads.map((one) => toBytes(one.key)));
      await prefetchElements(
        tx,
        reads.map((one) => ({
          keys,
          key: toBytes(one.key),
          names: one.names === 'all' ? 'all' : one.names.map(toBytes),
        })),
      );
    } finally {
      tx.memory = memory;
    }
  }

  #inLaterRuns({ key, names }: Read): Read[] {
    const runs = (this.#laterRuns ??= this.#listLaterRuns());
    if (runs.length === 0) return [];
    const [declared, args] = [this.#input.keys.map(toMapKey), this.#input.args.map(toMapKey)];
    const stem = declared.filter((one) => key.startsWith(one)).sort((a, b) => b.length - a.length)[0];
    if (stem === undefined) return [];
    const keyAt = declared.indexOf(stem);
    const reads = new Map<string, Read>();
    for (const run of runs) {
      const substitute = (name: string): string => run.args[args.indexOf(name)]?.toString('latin1') ?? name;
      const read: Read = {
        key: (run.keys[keyAt]?.toString('latin1') ?? stem) + key.slice(stem.length),
        names: names === 'all' ? names : names.map(substitute),
      };
      reads.set(JSON.stringify(read), read);
    }
    reads.delete(JSON.stringify({ key, names }));
    return [...reads.values()];
  }

  #withFollowingIds({ key, names }: Read): Read[] {
    // The id of a job or session is usually a whole part of its key.
    const parts = key.split(':');
    for (const ids of [this.#matchedIds, this.#ids]) {
      const at = parts.findLastIndex((part) => ids.has(part));
      const name = names === 'all' ? undefined : names.find((one) => ids.has(one));
      if (at === -1 && name === undefined) continue;
      this.#matchedIds = ids;
      if (at === -1) return ids.after(name ?? '').map((next) => ({ key, names: [next] }));
      return ids.after(parts[at] ?? '').map((next) => ({ key: parts.with(at, next).join(':'), names }));
    }
    return [];
  }
}

/** A sequence of values that may be parts of keys. Most are never searched, so it is indexed on demand. */
class Ids {
  readonly #source: readonly Reply[] | (() => readonly Reply[]);
  #index: { readonly ids: readonly string[]; readonly positions: Map<string, number> } | null = null;

  constructor(source: readonly Reply[] | (() => readonly Reply[])) {
    this.#source = source;
  }

  has(id: string): boolean {
    if (this.#index === null) {
      const values = typeof this.#source === 'function' ? this.#source() : this.#source;
      const ids = values.flatMap((one) =>
        Buffer.isBuffer(one) && one.length <= redisKeyBytesMax ? toMapKey(one) : [],
      );
      this.#index = { ids, positions: new Map(ids.map((one, at) => [one, at])) };
    }
    return this.#index.positions.has(id);
  }

  /** Returns the ids that follow one for which has() is true. */
  after(id: string): readonly string[] {
    const at = (this.#index?.positions.get(id) ?? Infinity) + 1;
    return this.#index?.ids.slice(at, at + prefetchedCallsMax) ?? [];
  }
}

function toBytes(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}
