// The cluster versions on both sides of which tests compare the rules of src/migration with the present ones.

/** The first version with policies for ranges, and with replica overrides instead of shard targets. */
export const rangePolicyVersion = 10;
/** The first version in which no decision depends on a list of merges (shard_lifecycle.ts). */
export const lifecycleVersion = 12;
