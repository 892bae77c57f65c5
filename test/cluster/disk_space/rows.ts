import { randomBytes } from 'node:crypto';
import type { Kv } from '../../../src/client/index.js';

const mib = 1024 * 1024;
/** Every value is a part of these bytes, which do not compress. */
const pool = randomBytes(5 * mib);
export const valueBytesMax = 4 * mib;
export const valueOffsetMax = pool.length - valueBytesMax;
/** The key and the header of a stored row, rounded up. */
const rowOverheadBytes = 48;

export interface Value {
  readonly offset: number;
  readonly bytes: number;
}

export const toBuffer = ({ offset, bytes }: Value): Buffer => pool.subarray(offset, offset + bytes);
export const toRowBytes = (value: Value | undefined): number =>
  value === undefined ? 0 : value.bytes + rowOverheadBytes;

/** The model of a keyspace. */
export class Rows {
  readonly #values: Map<string, Value>;
  #bytes = 0;

  constructor(original?: Rows) {
    this.#values = new Map(original === undefined ? [] : original.#values);
    this.#bytes = original?.bytes ?? 0;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get keys(): string[] {
    return [...this.#values.keys()].sort();
  }

  get(key: string): Value | undefined {
    return this.#values.get(key);
  }

  /** Without a value, it deletes the row. */
  set(key: string, value?: Value): void {
    this.#bytes += toRowBytes(value) - toRowBytes(this.#values.get(key));
    if (value === undefined) this.#values.delete(key);
    else this.#values.set(key, value);
  }

  /** Returns the keys that are missing, are superfluous or have another value. */
  async findDifferences(entries: AsyncIterable<{ key: unknown; value: Uint8Array }>): Promise<string[]> {
    const missing = new Set(this.#values.keys());
    const wrong: string[] = [];
    for await (const { key, value } of entries) {
      missing.delete(String(key));
      if (!this.#matches(String(key), value)) wrong.push(String(key));
    }
    return [...wrong, ...missing];
  }

  /** Returns those of the keys whose stored value differs. */
  async findWrong(kv: Kv<Uint8Array>, keys: readonly string[]): Promise<string[]> {
    const wrong: string[] = [];
    for (const key of keys) if (!this.#matches(key, (await kv.get(key)).value)) wrong.push(key);
    return wrong;
  }

  #matches(key: string, stored: Uint8Array | null): boolean {
    const value = this.#values.get(key);
    return value === undefined || stored === null
      ? value === undefined && stored === null
      : toBuffer(value).equals(stored);
  }
}
