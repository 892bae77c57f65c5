/**
 * The storage engine of a store: an ordered map of byte strings with atomic batches, on RocksDB or in memory.
 *
 * RocksDB runs writes, including stalls, on the calling thread, so it gets a dedicated storage thread. Syncs
 * run in the background (wal_sync.ts). A message between threads costs tens of microseconds regardless of its
 * contents, so requests are batched: all that arrive while the thread is busy are sent in one message. Keys
 * and values are copied once on the way in (into a shared slab, from which RocksDB makes its own copy) and
 * once on the way out.
 *
 *     event loop                                      storage thread
 *     ──────────                                      ──────────────
 *     OpBatch  (op_batch.ts)                          Storage  (storage_thread.ts)
 *       put, delete … are packed into a shared          reads the operations in place, in key order
 *       slab as they are added                            (batch_applier.ts)
 *     RocksdbEngine  (rocksdb_engine.ts)
 *       write, getMany, scan, sync … become requests    adjacent writes ─▶ one RocksDB batch
 *       (rocksdb_protocol.ts) as they are called
 *       └─ one message per iteration, at most two in    gets (point_reads.ts) and scans
 *          flight; other requests queue ───────────▶      (live_scans.ts), here or in readers
 *                                                       views (rocksdb_reader.ts)
 *                                                       range sizes (size_map.ts)
 *       promises settle  ◀──────────────────────────    └─ replies, with values in transferred memory
 *
 * While reads wait for the disk, the storage thread passes them to reader threads (reader_pool.ts).
 *
 * An engine has these states:
 *
 *     open ──close()──▶ closing ──all requests complete──▶ closed
 *      └──a write or sync fails, or the thread exits──▶ failed ──close()──▶ closed
 *
 * Layout:
 *
 * - The top level has the interface (engine.ts), the key layout (keys.ts), the limits, and engine selection
 *   for a data directory (open_engine.ts). It also has the shared parts: batches (op_batch.ts), packed rows
 *   for moving ranges (packed_rows.ts, uncached_engine.ts), range size estimates (size_map.ts), tombstone
 *   handling (empty_spans.ts, space_reclaimer.ts), and a value cache that can wrap any engine
 *   (cached_engine.ts, value_cache.ts).
 * - space/ has the account of a store's disk space (account.ts), the engine's part of it (space_keeper.ts), and
 *   the costs of compactions.
 * - rocksdb/ is the default engine: both sides of the storage thread, their protocol, the rebuild of a
 *   corrupt database (rebuild.ts), and an adapter for each of the two production bindings
 *   (rocksdb_binding.ts, load_binding.ts). It uses nxtedition where that loads, and harper elsewhere. It does
 *   not interpret keys or values. Binding calls block, so only the storage and reader threads make them.
 * - accelerator/ is an optional native addon for nxtedition. It packs pages, stages and ingests snapshots as
 *   table files, and keeps large values in blob files. rocksdb/table_reader.ts reads staged files without it.
 * - memory/ is a deterministic engine for tests and the simulator, built on a copy-on-write sorted map. It
 *   has no I/O, clock or randomness of its own. crash() simulates a machine crash.
 * - dev/ is the development engine, for systems on which neither production binding loads. It runs only if
 *   the configuration allows it, executes one call at a time, and gives weaker guarantees
 *   (rocksdb_dev_engine.ts). It is not optimized, and other engines do not depend on it.
 *
 * RocksDB may silently recover only a prefix of a corrupt WAL, and the engine cannot detect this. At startup,
 * the store must therefore compare each shard's applied index with the start of its Raft log (INV-23).
 *
 * The contract test (test/storage/engine_contract.ts) runs against all engines.
 *
 * Limitations:
 *
 * - The seeks and gets of views block the storage thread, and so do their scans with the harper binding.
 * - The binding cannot estimate sizes from RocksDB's file metadata. size_map.ts samples writes and counts
 *   rows instead.
 * - The write buffer size can be set only together with compression, because the binding couples the two.
 */
