import { scanBytesMax } from '../../src/base/limits.js';
import { getOrInsert } from '../../src/base/maps.js';
import type { Engine, RangeSize } from '../../src/storage/engine.js';
import { dataRange, toEncodedKey } from '../../src/storage/keys.js';
import { nextStart } from '../../src/storage/packed_rows.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { pageRowsMax, partialSizeMin, splitPageBytesMax, splitSamplesMax } from '../limits.js';
import { splitKeyAt } from './split_shard.js';

type KeySource = Pick<Engine, 'scan' | 'approximateSize'>;

const keysOnly = { maxBytes: scanBytesMax, valueBytesMax: 0, reverse: false };

/** Finds the key at which a shard is split when placement names none. */
export class MiddleKeyFinder {
  readonly #engine: KeySource;
  /** The running searches by descriptor. A shard gets a new descriptor whenever its epoch changes. */
  readonly #searches = new Map<Shard, Promise<Buffer | null>>();

  constructor(engine: KeySource) {
    this.#engine = engine;
  }

  /**
   * Returns an encoded key near the median key of the shard, or null if it has too few keys to be split.
   *
   * Placement repeats its command until the shard is split, and a large shard takes longer to read than that
   * interval. Repeated calls therefore share one search. Separate searches would slow each other down, which
   * would cause yet more of them.
   */
  find(shard: Shard): Promise<Buffer | null> {
    return getOrInsert(this.#searches, shard, () => this.#search(shard).finally(() => this.#searches.delete(shard)));
  }

  /** Prefers the engine's estimate of the middle, because scans do not keep up with a bulk load. */
  async #search(shard: Shard): Promise<Buffer | null> {
    const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
    const size = await this.#engine.approximateSize(start, end);
    if (size.middle !== undefined && (size.complete || size.bytes >= partialSizeMin)) {
      const { rows } = await this.#engine.scan({ start: size.middle, end, limit: 1, ...keysOnly });
      if (rows[0] !== undefined) return splitKeyAt(shard, toEncodedKey(rows[0].key));
    }
    return this.#scan(shard, size);
  }

  /**
   * Scans the keys in pages. If the number of keys is known and large, the scan stops after half of them, so
   * it ends even while keys are appended. In case the keys end earlier, it also samples every n-th key. To
   * bound memory, n doubles whenever the sample is full.
   */
  async #scan(shard: Shard, size: RangeSize): Promise<Buffer | null> {
    const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
    const half = size.complete && size.keys > splitSamplesMax ? size.keys / 2 : Infinity;
    // A scan of keys still reads the blocks that hold their values.
    const rowsPerPage = Math.ceil((splitPageBytesMax * (size.keys + 1)) / (size.bytes + 1));
    const limit = Math.min(pageRowsMax, rowsPerPage);
    let samples: Buffer[] = [];
    let stride = 1;
    let seen = 0;
    for (let next: Buffer | null = start; next !== null;) {
      const page = await this.#engine.scan({ start: next, end, limit, ...keysOnly });
      for (const { key } of page.rows) {
        if (seen >= half) return splitKeyAt(shard, toEncodedKey(key));
        if (seen % stride === 0) samples.push(key);
        seen++;
        if (samples.length > splitSamplesMax) {
          samples = samples.filter((_, at) => at % 2 === 0);
          stride *= 2;
        }
      }
      next = nextStart(page);
    }
    const middle = samples[Math.floor(samples.length / 2)];
    return middle === undefined ? null : splitKeyAt(shard, toEncodedKey(middle));
  }
}
