/**
 * Runs many Raft groups on one event loop.
 *
 * A host runs one replica (a Peer) of each of its groups. Each group's core (src/raft) is a pure
 * state machine that consumes messages and returns work to do. The host does that work for all groups
 * together in a turn, which is one pass of its loop. Shared costs such as syncs and network writes are
 * therefore paid once per turn, not once per group (docs/internals/design.md, "Many groups"; INV-60).
 * Heartbeats are coalesced in the same way: a host heartbeat is one message that carries the heartbeats of
 * all groups from one host to another.
 *
 *      transport          callers               ticker           log and engine
 *          │ messages,       │ propose,            │ one timer,       │ synced,
 *          │ heartbeats      │ readIndex           │ awake groups     │ applied
 *          ▼                 ▼                     ▼                  ▼
 *      ┌─────────────────────────────────────────────────────────────────────┐
 *      │ the group's core  ──▶  dirty set  ──▶  one turn is scheduled        │    peer.ts, turn.ts
 *      └─────────────────────────────────────────────────────────────────────┘
 *          │  1. release the messages that waited for a log sync                 turn_writer.ts
 *          │  2. per dirty group: batch its proposals into one entry and its     peer.ts, proposals.ts,
 *          │     unconfirmed reads into one Raft round, then take the Ready      reads.ts
 *          ├─ 3. appends of all groups ─▶ one log write ─▶ one sync ─▶ step 1    turn_writer.ts
 *          ├─ 4. messages and heartbeats ─▶ one frame per host                   outbox.ts
 *          └─ 5. committed entries of all groups ─▶ one engine batch             apply_loop.ts
 *                ─▶ outcomes to proposers, reads released, effects
 *
 * A core is stepped as soon as a message or tick arrives. This usually produces nothing or only a response,
 * in which case the group does not enter the dirty set. With thousands of awake groups, heartbeats and their
 * responses make up nearly all events.
 *
 * There is no batching delay. A batch contains whatever accumulated while the disk or the loop was busy.
 *
 * ## Layout
 *
 * - turn/ does the work of a turn for all groups: the dirty set and the order of steps (turn.ts), the write
 *   to the shared log (turn_writer.ts), outgoing and incoming messages (outbox.ts, inbound.ts), applying
 *   entries (apply_loop.ts, apply_state.ts), the backlogs of lagging followers (catch_up.ts), and request
 *   forwarding (forwarding.ts). Each replica stores its own state, and a turn never waits for a promise.
 * - replica/ implements one group's local replica: the driver of the core (peer.ts), its interface to the
 *   other components (replica.ts), its pending proposals and reads, its part of the log (replica_storage.ts),
 *   and the reconciliation of log and engine at startup (prepare_log.ts). A peer has no timers, files or
 *   sockets; it delegates to the host's components (peer_parts.ts). A host may have ten thousand peers, so
 *   state that only a busy group needs is allocated on demand.
 * - liveness/ confirms leaders for reads (term_checks.ts), detects host failures (host_liveness.ts,
 *   silences.ts), hibernates idle groups (hibernation.ts), and moves leadership away from failed hosts and from
 *   stalled or full disks (early_campaigns.ts, disk_health_monitor.ts). Safety depends on a clock only with
 *   read leases (lease_clock.ts).
 * - snapshots/ sends, receives, stages and installs snapshots, compacts the log (compactor.ts), and retains
 *   the entries that snapshot receivers will need (snapshot_pins.ts). The contents of a snapshot are up to
 *   the state machine. Staged snapshots are the only files that the host itself writes, and only this
 *   directory accesses them.
 * - The top level has the interface (host.ts), the wiring and the single timer (multiraft.ts), the settings
 *   (options.ts) and the limits (limits.ts).
 *
 * ## Ordering and durability
 *
 * - Followers apply entries after they are synced locally. A leader applies most entries as soon as a
 *   majority has synced them, even if that majority does not include it (INV-28).
 * - Proposers get their outcomes, and reads at that index are released, as soon as the batch is submitted to
 *   the engine, because the engine orders every later read after it. The durability of an acknowledged write
 *   comes from the log on a majority, not from the engine.
 * - turn_writer.ts describes what waits for a log sync (INV-20).
 * - compactor.ts and snapshot_receiver.ts describe when log entries may be discarded (INV-22, INV-26,
 *   INV-27).
 * - lease_clock.ts describes when a leader may serve reads locally (INV-15).
 *
 * ## Garbage
 *
 * Do not store values that live for only a turn or a tick in a long-lived Map. When V8 rehashes a Map, the
 * old table keeps its values and points to the new table. Once an old table is promoted to the old
 * generation, the whole chain of later tables and their values survives until the next full collection, which
 * makes each minor collection several times slower. Use an array, or a new Map for each tick.
 *
 * Do not begin an object literal with a spread and then add a new field, as in `{ ...round, index }`. Node.js
 * 20 gives each such object a shape of its own, which deoptimizes every function that reads it.
 *
 * ## Limitations
 *
 * - After a failed leadership transfer, a leader has no lease for the rest of its term.
 * - A host whose disk falls behind drops appends instead of signaling backpressure to their leaders.
 */
