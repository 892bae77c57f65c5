/**
 * The append-only Raft log (write-ahead log) that all groups of a store share.
 *
 * A store hosts thousands of groups, but a disk syncs only a few thousand times per second. The log therefore
 * uses group commit: one synced write serves all groups, and the records that arrive during that write form
 * the next batch.
 *
 *     take(records) ─▶ groups change in memory ─▶ records encoded at the end of the open batch
 *                                                             │
 *         ┌─────────────────── flush(), one at a time ◀───────┘
 *         ▼
 *     write batch through (O_DSYNC) ─▶ watcher.synced(number of the write) ─▶ next batch      (log_writer.ts)
 *
 * The log is a sequence of segment files in a single address space. Each segment starts where the previous
 * one ends and addresses are never reused, so one number locates an entry both on disk and in memory.
 *
 * Files:
 *
 *     raft_log.ts                 the public interface
 *     log_writer.ts               batches, group commit, segment rollover, the failure latch
 *     segmented_group.ts          one group's state and entry index; loads entries from disk
 *     format.ts, record_codec.ts  the on-disk format
 *     node_disk.ts                the Disk implementation for the real file system
 *     limits.ts                   all limits, and what happens when the log reaches them
 *
 *     segments/                   storage of the log's bytes
 *       segment.ts                segment files, which are preallocated and recycled
 *       log_buffer.ts             the tail of the log in memory: write buffer and entry cache
 *       slot_pool.ts              the addresses of all entries
 *       collector.ts              garbage collection, which frees the oldest segments
 *
 *     opening/                    reading an existing log
 *       log_scan.ts, replay.ts    read-only scan and replay
 *       recovery.ts               crash recovery, which also repairs the log
 *       inspect_log.ts            `skerry store inspect`, which examines a stopped store's log
 *
 *     ancestry/                    detection of old and cloned data directories (src/model/ancestry.ts)
 *       ancestry_tracker.ts        the runs of this log, and the refusal of a copy
 *       witness.ts                what this server remembers of the logs of others
 *       checked_file.ts           the files that hold both
 *
 * Invariants:
 *
 * - Only one batch is written at a time, so a crash can tear only the newest batch. An invalid batch followed
 *   by a valid one with a higher number is corruption, never a torn tail.
 * - Every record carries the complete state of its group, so a group is fully described by its newest record
 *   and the addresses of its entries.
 * - The segment numbers have no gaps. The oldest segment is removed only after a synced batch declares it
 *   obsolete. A new segment is created before the previous one is sealed, so a seal proves that the next
 *   segment must exist.
 * - A failed write or sync is fatal (INV-24), because it leaves the file in an unknown state. All pending
 *   writes are rejected, onFatal is called once, and nothing is retried.
 * - The log's buffers are reused, so views of them are never passed outside this module, except to the disk.
 * - Recovery rewrites the newest batch, which may exist only in the page cache (INV-25).
 *
 * How recovery handles each kind of problem:
 *
 * - Torn tail: the newest batch is incomplete and is truncated. Either it was never acknowledged or the disk
 *   lost it. Without a clean shutdown, these two cases cannot be distinguished.
 * - Corrupt batch: the groups listed in its table lose their replayed state. Those that are still incomplete
 *   at the end of the replay are durably marked `damaged` until they are reset or dropped. If the table is
 *   also corrupt, this applies to all groups.
 * - Missing or invalid segment: opening fails with RaftLogError `segmentMissing`, `segmentForeign` or
 *   `segmentHeaderDamaged`.
 *
 * The store, not the log, reserves space for a full disk (store/disk_watch.ts). Writing a batch cannot run
 * out of space, because its segment is preallocated. Creating the next segment can, in which case the log
 * fails when it needs that segment.
 */
