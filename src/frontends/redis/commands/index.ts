import { bitmapCommands } from './bitmaps.js';
import type { Commands } from './command.js';
import { dumpCommands } from './dumping.js';
import { genericCommands } from './generic.js';
import { geoCommands } from './geo.js';
import { geoSearchCommands } from './geo_search.js';
import { hashCommands } from './hashes.js';
import { hyperLogLogCommands } from './hyperloglogs.js';
import { lcsCommands } from './lcs.js';
import { listCommands } from './lists.js';
import { setCommands } from './sets.js';
import { sortCommands } from './sort.js';
import { sortedCombiningCommands } from './sorted_combining.js';
import { sortedRangeCommands } from './sorted_ranges.js';
import { sortedSetCommands } from './sorted_sets.js';
import { streamCommands } from './streams.js';
import { stringCommands } from './strings.js';

/** All commands on keys, by name. */
export const commands: Commands = {
  ...bitmapCommands,
  ...dumpCommands,
  ...genericCommands,
  ...geoCommands,
  ...geoSearchCommands,
  ...hashCommands,
  ...hyperLogLogCommands,
  ...lcsCommands,
  ...listCommands,
  ...setCommands,
  ...sortCommands,
  ...sortedCombiningCommands,
  ...sortedRangeCommands,
  ...sortedSetCommands,
  ...streamCommands,
  ...stringCommands,
};
