import { scanBytesMax } from '../../src/base/limits.js';
import type { Engine, EngineBatch } from '../../src/engine/engine.js';
import { dataRange, hintKey, lastHintSecond } from '../../src/engine/keys.js';
import { nextStart } from '../../src/engine/packed_rows.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import { expiresAtMsOf, mayExpire, rowHeadBytesMax } from '../../src/wire/row_codec.js';
import { hintsPerLife, pageRowsMax } from '../limits.js';

const empty: Buffer = Buffer.alloc(0);

/**
 * A store's index of what may expire: a row for each entry with an expiry, sorted by time over all shards
 * (src/engine/keys.ts). So whoever looks for what is due reads nothing else, and idle shards cost nothing.
 *
 * A hint says where to look, never what is true. It is written in the same engine batch as its entry and may
 * outlive it. What holds: each entry with an expiry has a hint that is not later (INV-50). So an entry that
 * is renewed keeps its hint, however often, and gets the next one when that is due. One that is set anew may
 * have had any expiry, or none. Hints of long lives are at round times, so that these sets share them.
 */
export class TtlIndex {
  /** No earlier hint is left to be looked at; Infinity: none at all. 0 at the start: look at all. */
  earliestSecond = 0;

  /**
   * Adds the hint of an entry. `lifeMs`: how long the entry has left, if it may be set again and again. Then
   * it has at most 2 * hintsPerLife hints, and each is early by less than a part of that life.
   */
  add(batch: EngineBatch, dataKey: Buffer, expiresAtMs: number, lifeMs = 0): void {
    const spacing = 2 ** Math.floor(Math.log2(Math.max(1, lifeMs / 1000 / hintsPerLife)));
    const exact = hintSecondOf(expiresAtMs);
    const second = exact - (exact % spacing);
    this.scanFrom(second);
    const { keep } = batch;
    batch.keep = false;
    batch.put(hintKey(second, dataKey), empty);
    batch.keep = keep;
  }

  /** Makes the next round begin no later than at this second. */
  scanFrom(second: number): void {
    this.earliestSecond = Math.min(this.earliestSecond, second);
  }
}

/** The first full second at which the entry has expired. What expires after 2106 gets its next hint then. */
export function hintSecondOf(expiresAtMs: number): number {
  return Math.min(Math.ceil(expiresAtMs / 1000), lastHintSecond - 1);
}

/** Makes the hints of all entries of a shard: after a snapshot, which has none, or when they were lost. */
export async function rebuildTtlIndex(engine: Engine, hints: TtlIndex, shard: Shard): Promise<void> {
  const { start, end } = dataRange(shard.keyspaceId, shard.startKey, shard.endKey);
  const limits = { limit: pageRowsMax, maxBytes: scanBytesMax, valueBytesMax: rowHeadBytesMax };
  for (let next: Buffer | null = start; next !== null;) {
    const page = await engine.scan({ start: next, end, ...limits, reverse: false });
    const batch = engine.newBatch();
    for (const { key, value } of page.rows) if (mayExpire(value)) hints.add(batch, key, expiresAtMsOf(value));
    if (batch.count > 0) await engine.write(batch);
    next = nextStart(page);
  }
}
