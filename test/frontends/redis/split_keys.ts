import { areaStart, slots } from '../../../src/frontends/redis/data/rows.js';

/** The shards of a test's keyspace, so that its commands cross shards as in a cluster that has grown. */
export const testShards = 16;

/** Returns the keys that divide the slots evenly between this number of shards. */
export function evenSplitKeys(shards: number): Buffer[] {
  return Array.from({ length: shards - 1 }, (_, at) => areaStart(((at + 1) * slots) / shards, 0));
}
