/** The block cache of each opened engine. Salvage reads every row once, so a larger one would not help. */
export const engineCacheBytes = 16 * 1024 * 1024;

/** The uncompressed size at which a chunk of the backup ends. A restore holds a few chunks in memory. */
export const salvageChunkBytes = 4 * 1024 * 1024;

/** The rows of one engine scan. */
export const salvagePageRows = 4_096;

/** The log entries that are read together. Reads of large entries are divided further by size. */
export const replayPageEntries = 1_024;

/** Replay waits for the engine when this many bytes of its batches are not yet written. */
export const replayBacklogBytes = 16 * 1024 * 1024;

/** The locks that one transaction step resolves. It is far below the limit on the items of a command. */
export const resolutionsPerStep = 256;
