import { z } from 'zod';

const mebibyte = 1024 * 1024;
const count = z.int().min(1);
const amount = z.int().min(0);

/** Limits on concurrent changes. Repairs have a higher limit than balancing. */
export const moveLimits = z.object({
  movesPerStore: count.default(12).describe('maximum concurrent balancing moves to or from one store'),
  repairsPerStore: amount
    .default(0)
    .describe(
      'maximum concurrent repair and drain moves to or from one store; 0 means 24 for a live store, and no limit for a dead one',
    ),
  movesInCluster: amount
    .default(0)
    .describe('maximum concurrent replica moves in the cluster; 0 means 3 per store, from 64 to 1,024'),
  transfersPerStore: count.default(16).describe('maximum concurrent leader transfers to one store'),
  transfersInCluster: count.default(64).describe('maximum concurrent leader transfers in the cluster'),
  mergesInCluster: amount.default(8).describe('maximum concurrent merges of small shards; 0 disables automatic merges'),
});
export type MoveLimits = Readonly<z.output<typeof moveLimits>>;
export const moveLimitsDefault: MoveLimits = moveLimits.parse({});

/** The thresholds for automatic splits and merges. */
export const shardSizes = z.object({
  splitBytes: amount
    .default(256 * mebibyte)
    .describe('size above which a shard is split, in bytes; 0 disables splitting by size'),
  splitKeys: amount
    .default(4_000_000)
    .describe('number of keys above which a shard is split; 0 disables splitting by key count'),
  splitWork: amount
    .default(100_000)
    .describe(
      'operations per second above which a shard is split even if its store is not saturated; 0 disables splitting by load',
    ),
  mergeBytes: amount
    .default(16 * mebibyte)
    .describe('size below which a shard may be merged, in bytes; 0 disables automatic merges'),
  mergeKeys: amount.default(200_000).describe('number of keys below which a shard may be merged'),
  perStore: amount
    .default(0)
    .describe('shards per store into which a growing ordered keyspace is split early; 0 disables early splits'),
  restMs: amount.default(60 * 60_000).describe('cooldown in milliseconds before a split or merged shard is merged'),
});
export type ShardSizes = Readonly<z.output<typeof shardSizes>>;
export const shardSizesDefault: ShardSizes = shardSizes.parse({});

export interface PlanningSettings {
  readonly limits: MoveLimits;
  readonly sizes: ShardSizes;
  /** Whether an administrator has paused automatic splits, merges or the moves of policies. */
  readonly isPaused?: (activity: 'splits' | 'merges' | 'policyMoves') => boolean;
}

/** Early splits stop at this many shards per keyspace, regardless of the number of stores. */
export const growingShardsMax = 32;
/**
 * The cooldown before a split for load, in milliseconds. It gives the halves of the previous split
 * time to measure their load. A split by size waits this long after a failure.
 */
export const growingCooldownMs = 10_000;

/** A merged shard is at most this fraction of the split thresholds, so that it is not split again soon. */
export const mergedShareMax = 0.5;

/** Checks the relations between the thresholds, and returns the violations. */
export function findSizeProblems({ splitBytes, splitKeys, mergeBytes, mergeKeys }: ShardSizes): string[] {
  const problems: string[] = [];
  // Merging two shards at the merge threshold must not produce a shard that is split again.
  if (splitBytes > 0 && 2 * mergeBytes > splitBytes * mergedShareMax) {
    problems.push(`shards.merge_bytes: must be at most ${mergedShareMax / 2} of shards.split_bytes`);
  }
  if (splitKeys > 0 && 2 * mergeKeys > splitKeys * mergedShareMax) {
    problems.push(`shards.merge_keys: must be at most ${mergedShareMax / 2} of shards.split_keys`);
  }
  return problems;
}
