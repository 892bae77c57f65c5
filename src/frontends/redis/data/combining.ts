import { lookedUpMax, scannedRowsMax } from '../limits.js';
import { Dictionary, type Element } from './dictionary.js';
import type { Keys } from './keys.js';

/** An element with its value in each of several collections, or null where it is absent. */
export interface Combined {
  readonly name: Buffer;
  readonly values: (Buffer | null)[];
}

export type Combine = (sources: readonly Dictionary[]) => AsyncGenerator<Combined, void, undefined>;

/** Opens sets or sorted sets. A plain set is accepted in place of a sorted set. */
export async function openAll(keys: Keys, names: readonly Buffer[], type: 'set' | 'zset'): Promise<Dictionary[]> {
  await keys.prepare(names);
  const open = async (name: Buffer): Promise<Dictionary> =>
    Dictionary.open(keys, name, type === 'zset' && (await keys.type(name)) === 'set' ? 'set' : type);
  return Promise.all(names.map(open));
}

/** The intersection without memory accounting, for counting. Its cost depends on the smallest source. */
export const common: Combine = async function* (sources) {
  const [smallest] = [...sources].sort((a, b) => a.size - b.size);
  if (smallest === undefined) return;
  for await (const combined of joinWithSources(smallest, sources))
    if (combined.values.every((value) => value !== null)) yield combined;
};

/** The elements that are in all sources. */
export const intersection = withMemoryAccounting(common);

/** The elements that are only in the first source. */
export const difference = withMemoryAccounting(async function* (sources) {
  const [first] = sources;
  if (first === undefined) return;
  for await (const combined of joinWithSources(first, sources))
    if (combined.values.every((value, at) => at === 0 || value === null)) yield combined;
});

/** Counts each result against the command's memory limit, because the caller retains them all. */
function withMemoryAccounting(combine: Combine): Combine {
  return async function* (sources) {
    for await (const combined of combine(sources)) {
      sources[0]?.retain(combined.name);
      yield combined;
    }
  };
}

/** The elements that are in any source. */
export const union: Combine = async function* (sources) {
  const found = new Map<string, Combined>();
  for (const [at, source] of sources.entries()) {
    for await (const { name, value } of source.scan()) {
      const id = name.toString('latin1');
      let combined = found.get(id);
      if (combined === undefined)
        found.set(id, (combined = { name: source.retain(name, 8 * sources.length), values: sources.map(() => null) }));
      combined.values[at] = value;
    }
  }
  yield* found.values();
};

/** Yields the elements of `base` with their values in all sources. */
async function* joinWithSources(
  base: Dictionary,
  sources: readonly Dictionary[],
): AsyncGenerator<Combined, void, undefined> {
  const pageMax = Math.min(scannedRowsMax, Math.ceil(lookedUpMax / sources.length));
  let page: Element[] = [];
  for await (const element of base.scan()) {
    page.push(element);
    if (page.length < pageMax) continue;
    yield* await combine(page, base, sources);
    page = [];
  }
  yield* await combine(page, base, sources);
}

async function combine(
  page: readonly Element[],
  base: Dictionary,
  sources: readonly Dictionary[],
): Promise<Combined[]> {
  const names = page.map(({ name }) => name);
  const known = page.map(({ value }) => value);
  const found = await Promise.all(
    sources.map((source) => (source === base ? Promise.resolve(known) : source.get(names))),
  );
  return names.map((name, at) => ({ name, values: found.map((values) => values[at] ?? null) }));
}
