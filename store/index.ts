/**
 * The store server: one process that hosts replicas of many shards. It serves them to clients, and placement
 * moves them between stores.
 *
 *        clients                 other stores               placement leader
 *           │ frames, calls          │ envelopes                 │ commands ▲ reports
 *           ▼                        ▼                           ▼          │
 *     kv_grpc ─ batch_stream    src/net/transport            placement_session ─┤
 *           │                        │                     │        shard_reports
 *           ▼                        │             command_executor
 *      kv_service ── propose ──▶ src/consensus/host ◀── add, remove, change ──┤
 *        │   ▲                       │   ▲                               │
 *   read │   └── outcome             │   └── callbacks ──────────── replicas
 *        ▼                     apply ▼                                   │
 *     src/storage ◀── one batch ── shard_state_machine ◀──────────────────┘
 *
 * Directories:
 *
 * - kv/: the request path, from a client's frame or call to the response (request_pipeline.ts)
 * - access/: authentication and authorization
 * - shard/: the replicated state of one shard, including splits, merges and checksums (shard_state.ts)
 * - transactions/: locks and commit records of two-phase commit (lock_table.ts, apply_step.ts)
 * - collections/: the guards that reject writes which would bypass an index (guard_table.ts)
 * - watches/: change notifications for clients (watches.ts)
 * - history/: closed revisions, the change log and read snapshots (shard_history.ts)
 * - replicas/: the lifecycle of the store's replicas
 * - expiry/: the TTL index and the removal of expired entries
 * - activity/: request counts, hot keys, slow requests and the records for the audit log
 * - quotas/: the storage quotas and rate limits of keyspaces
 * - memory/: the memory budget (store_memory.ts)
 * - mirror/: the role, claim and cursor that a shard keeps for a mirror
 * - clock/: the cluster time, and the repair of shards whose time is ahead of it
 * - snapshots/: creating, staging and installing shard snapshots, and measuring the delays that pace them
 * - placement/: the session with the placement leader, its commands and the store's reports
 * - supervisor/: running several stores on one machine
 *
 * ARCHITECTURE.md describes the write and read paths. The state machine checks the range and session of a
 * write again when it applies it, because a split or an earlier attempt may have been applied first. Every
 * admitted operation is a KvCall with a deadline, and gets exactly one response.
 *
 * replicas.ts explains how replicas are created and destroyed, and which of them may serve requests. Every
 * destruction needs a proof (replica_proof.ts).
 *
 * Two protocols have their own correctness arguments: merges (merge_rules.ts, implemented by merges.ts and
 * merge_driver.ts), and unsafe recovery from one replica after a permanent loss of quorum
 * (replica_recovery.ts).
 *
 * store.ts connects these parts without depending on a process, so that the simulator can run them.
 * store_server.ts adds directories, sockets and RocksDB, and run_store.ts adds flags and signals.
 *
 * Limitations: a stale read can be of any age unless it sets a staleness bound (kv/freshness.ts).
 * docs/known_issues.md lists the known faults.
 */
