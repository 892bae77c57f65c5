/** Limits of the command. */

/** Operations that an import keeps in flight: enough for full frames to every store. */
export const transferInFlightMax = 2_048;
/** A line of an import: the largest key and value in base64, with room for names. */
export const importLineBytesMax = 12 * 1024 * 1024;
/** Rows of one page of an export. */
export const exportPageRows = 2_000;
/** Shards that `shard verify` requests at a time. Placement compares fewer, and queues the others. */
export const verifyInFlightMax = 8;
/** Bytes of a key in the text output of `store inspect`; JSON has all of them. */
export const keyPreviewBytesMax = 64;
/** Shards that one line about damage lists; the table of shards has all of them. */
export const losingShardsShownMax = 32;
/** After this share of its ttl a command that lost its lock is killed: half of what is left by then. */
export const lockKillShare = 0.125;
/** How often the processes of a job are checked while it ends. Only a child reports its own exit. */
export const jobPollMs = 100;
/** How often the processes of a running job are recorded, on a terminal. */
export const jobScanMs = 1_000;
/** Shards that a backup reads at a time: they keep three stores busy, and leave them some time. */
export const backupParallelDefault = 4;
/** How often a command looks whether a store is empty, milliseconds: placement tells nobody. */
export const drainCheckMs = 500;
/** How often `cluster repair-time` repeats the repair while shards are still ahead. */
export const timeRepairAttemptsMax = 5;
