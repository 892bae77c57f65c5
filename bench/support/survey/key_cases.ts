import type { Kv, Snapshot } from '../../../src/client/index.js';
import { pause } from '../bench_cluster.js';
import {
  callAtOnce,
  callMany,
  countItems,
  expectResult,
  fillPrefix,
  repeatWork,
  type SurveyCase,
  surveyValue,
} from './case.js';
import { oncePerSystem } from './system.js';

type Read<Source> = (source: Source, prefix: string, size: number) => Promise<number>;

const getFilledPrefix = oncePerSystem((system, size) => fillPrefix(system.kv, system.newName(), size));

/** A case on `size` entries that it leaves unchanged. */
function reading(name: string, size: number, read: Read<Kv>): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, entries) => {
    const prefix = await getFilledPrefix(system, entries);
    return () => read(system.kv, prefix, entries);
  };
  return { name: `keys: ${name}`, size, prepare };
}

function inSnapshot(name: string, read: Read<Snapshot>): SurveyCase {
  return reading(`snapshot ${name}`, 2_000, async (kv, prefix, size) => {
    await using snapshot = await kv.snapshot();
    return await read(snapshot, prefix, size);
  });
}

/** A case on a new prefix, which has `entriesPerItem` entries for each item. */
function writing(name: string, size: number, write: Read<Kv>, entriesPerItem = 0): SurveyCase {
  const prepare: SurveyCase['prepare'] = async (system, items) => {
    const prefix = await fillPrefix(system.kv, system.newName(), entriesPerItem * items);
    return () => write(system.kv, prefix, items);
  };
  return { name: `keys: ${name}`, size, prepare };
}

const list: Read<Pick<Kv, 'list'>> = (source, prefix, size) =>
  repeatWork(5, async () => expectResult(await countItems(source.list({ prefix: [prefix] })), size));

const getMany: Read<Pick<Kv, 'getMany'>> = async (source, prefix, size) => {
  const listKeys = (call: number): [string, number][] =>
    Array.from({ length: 100 }, (_, at) => [prefix, (100 * call + at) % size]);
  return 100 * (await callMany(Math.ceil(size / 20), 4, (call) => source.getMany(listKeys(call))));
};

/** Runs `size` calls together in one transaction, which also writes. */
function inTransaction(
  name: string,
  call: (tx: Parameters<Parameters<Kv['transaction']>[0]>[0], prefix: string, at: number) => Promise<unknown>,
): SurveyCase {
  return reading(`${name} in one transaction`, 400, async (kv, prefix, size) => {
    await kv.transaction(async (tx) => {
      await callAtOnce(size, (at) => call(tx, prefix, at));
      tx.set('result', size);
    });
    return size;
  });
}

export const keyCases: readonly SurveyCase[] = [
  writing('put, 64 callers', 4_000, (kv, prefix, size) =>
    callMany(size, 64, (at) => kv.set([prefix, at], surveyValue)),
  ),
  writing('put, 1 caller', 50, (kv, prefix, size) => callMany(size, 1, (at) => kv.set([prefix, at], surveyValue))),
  writing('puts at once', 2_000, (kv, prefix, size) => callAtOnce(size, (at) => kv.set([prefix, at], surveyValue))),
  writing('puts of one key at once', 500, (kv, prefix, size) => callAtOnce(size, () => kv.set(prefix, surveyValue))),
  writing('increments of one key at once', 1_000, (kv, prefix, size) => callAtOnce(size, () => kv.increment(prefix))),
  writing('updates of one key at once', 100, (kv, prefix, size) =>
    callAtOnce(size, () => kv.update<number>(prefix, (count) => (count ?? 0) + 1)),
  ),
  reading('get, 64 callers', 2_000, (kv, prefix, size) => callMany(5 * size, 64, (at) => kv.get([prefix, at % size]))),
  reading('get, 1 caller', 200, (kv, prefix, size) => callMany(size, 1, (at) => kv.get([prefix, at]))),
  reading('gets at once', 2_000, (kv, prefix, size) => callAtOnce(size, (at) => kv.get([prefix, at]))),
  reading('getMany of 100, per key', 2_000, getMany),
  reading('list, per entry', 2_000, list),
  reading('count, per entry', 2_000, (kv, prefix, size) =>
    repeatWork(5, async () => expectResult(await kv.count({ prefix: [prefix] }), size)),
  ),
  reading('lists of 10 at once', 400, (kv, prefix, size) =>
    callAtOnce(size, (at) => countItems(kv.list({ start: [prefix, at], end: [prefix, size] }, { limit: 10 }))),
  ),
  reading('counts of 10 at once', 400, (kv, prefix, size) =>
    callAtOnce(size, (at) => kv.count({ start: [prefix, at], end: [prefix, at + 10] })),
  ),
  inTransaction('gets', (tx, prefix, at) => tx.get([prefix, at])),
  inTransaction('counts', (tx, prefix, at) => tx.count({ start: [prefix, at], end: [prefix, at + 1] })),
  writing(
    'deleteRange, per entry',
    2_000,
    (kv, prefix, size) => kv.deleteRange({ prefix: [prefix] }).then(() => size),
    1,
  ),
  writing(
    'deleteRanges of 10 at once',
    100,
    (kv, prefix, size) =>
      callAtOnce(size, (at) => kv.deleteRange({ start: [prefix, 10 * at], end: [prefix, 10 * at + 10] })),
    10,
  ),
  reading('snapshot, open and close', 10, (kv, _prefix, size) =>
    callMany(size, 1, async () => (await kv.snapshot()).close()),
  ),
  inSnapshot('get, 64 callers', (snapshot, prefix, size) =>
    callMany(size, 64, async (at) => expectResult((await snapshot.get([prefix, at])).value, surveyValue)),
  ),
  inSnapshot('gets at once', (snapshot, prefix, size) => callAtOnce(size, (at) => snapshot.get([prefix, at]))),
  inSnapshot('getMany of 100, per key', getMany),
  inSnapshot('list, per entry', list),
  {
    name: 'keys: watchers of one key, per event',
    size: 50,
    prepare: async (system, watchers) => {
      const [{ kv }, key, writes] = [system, system.newName(), 100];
      await kv.set(key, 0);
      let events = 0;
      const watching = callAtOnce(watchers, async () => {
        for await (const [change] of kv.watch(key)) {
          events++;
          if (change?.type === 'set' && change.entry.value === writes) return;
        }
      });
      while (events < watchers) await Promise.race([watching, pause(10)]);
      return async () => {
        await callMany(writes, 1, (at) => kv.set(key, at + 1));
        await watching;
        return events - watchers;
      };
    },
  },
  reading('watches opened at once', 100, (kv, prefix, size) =>
    callAtOnce(size, async (at) => {
      const watch = kv.watch([prefix, at])[Symbol.asyncIterator]();
      await watch.next();
      await watch.return?.();
    }),
  ),
  {
    name: 'keys: change feed, per change',
    size: 2_000,
    prepare: async (system, size) => {
      const { kv } = await system.newKeyspace({ hasHistory: true });
      const after = await kv.set('start', 0);
      await callMany(size, 256, (at) => kv.set(['change', at], surveyValue));
      return async () => {
        let count = 0;
        for await (const { changes } of kv.changes({ prefix: ['change'] }, { after })) {
          count += changes.length;
          if (count >= size) break;
        }
        return count;
      };
    },
  },
];
