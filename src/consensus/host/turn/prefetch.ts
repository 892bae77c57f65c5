import { assert } from '../../../base/assert.js';
import { sleep } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { cacheOf } from '../../../storage/cached_engine.js';
import { EngineError } from '../../../storage/engine.js';
import type { HostContext } from '../host_context.js';
import { prefetchKeysMax, prefetchRetryMs, valueHeaderBytes } from '../limits.js';
import type { Overlay } from './apply_pass.js';

type Source = Pick<HostContext, 'engine' | 'runtime'>;

/** Reads the values that a pass needs. Returns null if they exceed `bytesMax` in total. */
export async function readKeys(from: Source, keys: readonly Buffer[], bytesMax: number): Promise<Overlay | null> {
  const overlay: Overlay = new Map();
  let bytesLeft = bytesMax;
  for (let start = 0; start < keys.length; start += prefetchKeysMax) {
    const part = keys.slice(start, start + prefetchKeysMax);
    const values = await readValues(from, part, bytesLeft);
    if (values === null) return null;
    for (const [at, key] of part.entries()) {
      const value = values[at] ?? null;
      overlay.set(toMapKey(key), value);
      bytesLeft -= value?.length ?? 0;
    }
  }
  return overlay;
}

/** Adds the values to the overlay and returns their bytes. Returns null unless all are cached and fit. */
export function readCached(
  { engine }: Source,
  keys: readonly Buffer[],
  bytesMax: number,
  overlay: Overlay,
): number | null {
  const values = cacheOf(engine).getNow(keys, bytesMax);
  if (values === null) return null;
  let bytes = 0;
  for (const [at, key] of keys.entries()) {
    const value = values[at] ?? null;
    // Copy the value, because the cache reuses its memory.
    overlay.set(toMapKey(key), value && Buffer.from(value));
    bytes += value?.length ?? 0;
  }
  return bytes;
}

/**
 * Reads any number of values, at most `bytesMax` at a time. It keeps only the first valueHeaderBytes of each
 * value, except for the keys in `whole`.
 */
export async function readHeads(
  from: Source,
  keys: readonly Buffer[],
  bytesMax: number,
  whole: ReadonlySet<string> = new Set(),
): Promise<Overlay> {
  const values = keys.length <= prefetchKeysMax ? await readValues(from, keys, bytesMax) : null;
  if (values === null) {
    assert(keys.length > 1, 'any one value can be read');
    const middle = keys.length >> 1;
    const first = await readHeads(from, keys.slice(0, middle), bytesMax, whole);
    return new Map([...first, ...(await readHeads(from, keys.slice(middle), bytesMax, whole))]);
  }
  const heads = keys.map((key, at): [string, Buffer | null] => {
    const name = toMapKey(key);
    const value = values[at] ?? null;
    // Copy the value, because it is a view that would keep the whole response buffer alive.
    return [name, value && Buffer.from(whole.has(name) ? value : value.subarray(0, valueHeaderBytes))];
  });
  return new Map(heads);
}

/** Retries while the engine is busy, because applying must not fail. Returns null if `bytesMax` is exceeded. */
async function readValues({ engine, runtime }: Source, keys: readonly Buffer[], bytesMax: number) {
  for (;;) {
    try {
      return await engine.getMany(keys, bytesMax);
    } catch (error) {
      if (!(error instanceof EngineError)) throw error;
      if (error.code === 'tooLarge') return null;
      if (error.code !== 'busy') throw error;
      await sleep(runtime, prefetchRetryMs);
    }
  }
}
