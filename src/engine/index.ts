/**
 * The KV engine of a store: an ordered map of bytes with atomic batches, on RocksDB or in memory.
 *
 *     event loop                                      storage thread
 *     ──────────                                      ──────────────
 *     OpBatch  (op_batch.ts)                          Storage  (storage_thread.ts)
 *       put, delete … are packed into a shared          takes operations where they are packed, by key order
 *       slab as they come                                 (batch_applier.ts)
 *     RocksdbEngine  (rocksdb_engine.ts)
 *       write, getMany, scan, sync … become requests    neighbouring writes ─▶ one raw batch
 *       (rocksdb_protocol.ts) as they are called
 *       └─ one message per turn, at most two in         neighbouring getMany ─▶ one multi-get
 *          flight; the rest gathers ───────────────▶    scans and views (rocksdb_reader.ts)
 *                                                       sizes of ranges (size_map.ts)
 *       promises settle  ◀──────────────────────────    └─ replies, values in memory that is handed over
 *
 * RocksDB's writes run on the calling thread, including stalls and syncs. So RocksDB has a thread of its own.
 * A message between threads costs some tens of microseconds, whatever it carries, so everything is batched:
 * requests that come while the thread is busy leave in one message. Keys and values are copied once on the
 * way in (into a slab; RocksDB makes its own copy) and once on the way out.
 *
 * States of an engine:  open ──close()──▶ closing ──everything answered──▶ closed
 *                        └──a write or sync fails, the thread dies──▶ failed ──close()──▶ closed
 *
 * At the top: the interface (engine.ts), the layout of keys (keys.ts), limits, and what several engines use:
 * batches (op_batch.ts), packed rows for moving ranges (packed_rows.ts, uncached_engine.ts), sizes of ranges,
 * deleted rows (empty_spans.ts, space_reclaimer.ts), and a cache in front of any engine, which answers
 * reads by key from the event loop's own memory (cached_engine.ts, value_cache.ts). open_engine.ts selects
 * and opens the engine for a data directory.
 *
 * rocksdb/: the default engine.
 *
 * - Here: both sides of the storage thread, its protocol, the repair of a damaged database (rebuild.ts), and
 *   the two production bindings (load_binding.ts): nxtedition where it loads, and harper elsewhere.
 * - Not here: the meaning of keys and values. Only files that run in the storage thread call the binding,
 *   since its calls block.
 *
 * memory/: the engine for tests and the simulator, on a copy-on-write sorted map. crash() leaves what a crash
 * of the machine may leave.
 *
 * - Not here: I/O, clocks and randomness of its own. The same calls give the same answers.
 *
 * dev/: the development engine, for systems on which neither production binding loads. It runs only if the
 * configuration names it, does one thing at a time, and keeps fewer promises (rocksdb_dev_engine.ts).
 *
 * - Not here: anything that other engines use, and anything for speed.
 *
 * RocksDB may open damaged logs with a shorter prefix and no error. The engine cannot notice that. So at the
 * start the store must compare each shard's applied index with the start of the Raft log (INV-23).
 *
 * The contract test (test/engine/engine_contract.ts) runs against all engines.
 *
 * Missing: sizes from RocksDB's own file metadata, since the binding has no call for it (hence the counts in
 * size_map.ts, which start anew when the engine is opened); and a write buffer size without compression,
 * since the binding ties the two.
 */
