import { must } from '../../../base/assert.js';
import { sleep } from '../../../base/runtime.js';
import { toMapKey } from '../../../model/encoded_key.js';
import { cacheOf } from '../../../storage/cached_engine.js';
import { EngineError } from '../../../storage/engine.js';
import type { HostContext } from '../host_context.js';
import { prefetchKeysMax, prefetchRetryMs, valueHeaderBytes } from '../limits.js';
import type { Overlay } from './apply_pass.js';

type Source = Pick<HostContext, 'engine' | 'runtime'>;

/**
 * Reads the values that a pass needs. Returns null if they exceed `bytesMax` in total. `known` keeps what was
 * read, so that a further attempt with fewer keys or a higher limit does not read it again.
 */
export async function readKeys(
  from: Source,
  keys: readonly Buffer[],
  bytesMax: number,
  known: Overlay = new Map(),
): Promise<Overlay | null> {
  const overlay: Overlay = new Map();
  const missing: Buffer[] = [];
  let bytesLeft = bytesMax;
  const add = (name: string, value: Buffer | null): void => {
    overlay.set(name, value);
    bytesLeft -= value?.length ?? 0;
  };
  for (const key of keys) {
    const name = toMapKey(key);
    const value = known.get(name);
    if (value === undefined) missing.push(key);
    else add(name, value);
  }
  for (let start = 0; start < missing.length && bytesLeft >= 0; start += prefetchKeysMax) {
    const part = missing.slice(start, start + prefetchKeysMax);
    for (const [at, value] of (await readValues(from, part, bytesLeft)).entries()) {
      const name = toMapKey(must(part[at], 'a key for each value'));
      known.set(name, value);
      add(name, value);
    }
  }
  return bytesLeft < 0 ? null : overlay;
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
  const heads: Overlay = new Map();
  let next = 0;
  while (next < keys.length) {
    for (const value of await readValues(from, keys.slice(next, next + prefetchKeysMax), bytesMax)) {
      const name = toMapKey(must(keys[next++], 'a key for each value'));
      // Copy the value, because it is a view that would keep the whole response buffer alive.
      heads.set(name, value && Buffer.from(whole.has(name) ? value : value.subarray(0, valueHeaderBytes)));
    }
  }
  return heads;
}

/** Retries while the engine is busy, because applying must not fail. */
async function readValues(
  { engine, runtime }: Source,
  keys: readonly Buffer[],
  bytesMax: number,
): Promise<(Buffer | null)[]> {
  for (;;) {
    try {
      return await engine.getMany(keys, bytesMax);
    } catch (error) {
      if (!(error instanceof EngineError) || error.code !== 'busy') throw error;
      await sleep(runtime, prefetchRetryMs);
    }
  }
}
