import { setTimeout as pause } from 'node:timers/promises';
import { compactionPollMs } from '../limits.js';
import { scrape } from '../prometheus_text.js';
import type { Figures } from '../report.js';

export const compactions = 'compactions';

/**
 * Counts how often the number of a store's files in level 0 falls until `load` ends. Only a compaction lowers
 * that number. The count misses the compactions of deeper levels.
 */
export async function countCompactions(metrics: readonly string[], load: Promise<unknown>): Promise<Figures> {
  const read = (): Promise<number[]> =>
    Promise.all(metrics.map(async (address) => (await scrape(address)).get('skerry_engine_level0_files') ?? NaN));
  let count = 0;
  let before = await read();
  for (let hasEnded = false; !hasEnded;) {
    hasEnded = await Promise.race([load.then(() => true), pause(compactionPollMs, false)]);
    const after = await read();
    count += before.filter((files, at) => (after[at] ?? NaN) < files).length;
    before = after;
  }
  return { [compactions]: count };
}
