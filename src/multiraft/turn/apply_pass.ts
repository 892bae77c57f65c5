import { assert } from '../../base/assert.js';
import { sleep } from '../../base/runtime.js';
import { type EngineBatch, EngineError } from '../../engine/engine.js';
import type { ApplyContext } from '../host.js';
import type { HostContext } from '../host_context.js';
import { prefetchKeysMax, prefetchRetryMs, valueHeaderBytes } from '../limits.js';
import type { ProposalCompletion } from '../replica/proposals.js';
import { noStamp } from '../../wire/entry_codec.js';

/** The values of the keys that the state machines declared, updated by the entries evaluated so far. */
export type Overlay = Map<string, Buffer | null>;

/** One evaluation of committed entries of many groups into one engine batch. */
export class ApplyPass implements ApplyContext {
  readonly batch: EngineBatch;
  stamp = noStamp;
  readonly completions: ProposalCompletion[] = [];
  readonly #overlay: Overlay | null;
  readonly #effects: (() => void)[] = [];

  constructor(batch: EngineBatch, overlay: Overlay | null) {
    this.batch = overlay === null ? batch : new OverlayBatch(batch, overlay);
    this.#overlay = overlay;
  }

  read(key: Buffer): Buffer | null {
    const value = this.#overlay?.get(overlayKey(key));
    if (value === undefined) throw new Error('the state machine read a key that it did not declare');
    return value;
  }

  after(effect: () => void): void {
    this.#effects.push(effect);
  }

  runEffects(): void {
    for (const effect of this.#effects) effect();
  }
}

/** Converts a key to a Map key. latin1 maps each byte sequence to a distinct string. */
export function overlayKey(key: Buffer): string {
  return key.toString('latin1');
}

/** Forwards writes to the engine batch and also applies them to the overlay. */
class OverlayBatch implements EngineBatch {
  readonly #inner: EngineBatch;
  readonly #overlay: Overlay;

  constructor(inner: EngineBatch, overlay: Overlay) {
    this.#inner = inner;
    this.#overlay = overlay;
  }

  get keep(): boolean {
    return this.#inner.keep;
  }

  set keep(keep: boolean) {
    this.#inner.keep = keep;
  }

  get count(): number {
    return this.#inner.count;
  }

  get bytes(): number {
    return this.#inner.bytes;
  }

  put(key: Buffer, value: Buffer, head?: Buffer): void {
    const name = overlayKey(key);
    if (this.#overlay.has(name)) this.#overlay.set(name, head === undefined ? value : Buffer.concat([head, value]));
    this.#inner.put(key, value, head);
  }

  delete(key: Buffer): void {
    const name = overlayKey(key);
    if (this.#overlay.has(name)) this.#overlay.set(name, null);
    this.#inner.delete(key);
  }

  deleteRange(start: Buffer, end: Buffer): void {
    for (const name of this.#overlay.keys()) {
      const key = Buffer.from(name, 'latin1');
      if (key.compare(start) >= 0 && (end.length === 0 || key.compare(end) < 0)) this.#overlay.set(name, null);
    }
    this.#inner.deleteRange(start, end);
  }
}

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
      overlay.set(overlayKey(key), value);
      bytesLeft -= value?.length ?? 0;
    }
  }
  return overlay;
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
    const name = overlayKey(key);
    const value = values[at] ?? null;
    // Copy the value, because it is a view that would keep the whole response buffer alive.
    return [name, value && Buffer.from(whole.has(name) ? value : value.subarray(0, valueHeaderBytes))];
  });
  return new Map(heads);
}

/**
 * Retries while the engine is busy, because applying must not fail. Returns null if `bytesMax` is exceeded.
 */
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
