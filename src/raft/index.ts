/**
 * The Raft core implements one peer of one group as a deterministic state machine: the same storage, settings
 * and calls produce the same Readys. It does no I/O and has no clock or randomness of its own. Indexes, terms
 * and ids are numbers below 2^53. Payloads are Buffers and are never copied.
 *
 * It follows "In Search of an Understandable Consensus Algorithm" (cited as Raft §) and Ongaro's thesis
 * (cited as thesis §). Its structure and message names follow etcd's Raft library.
 *
 * ## Inputs and outputs
 *
 *     tick, step, propose, readIndex,      ┌─────────┐   Ready: hard state, entries, snapshot,
 *     transferLeader, applyConfChange ───▶ │ RawNode │──▶ committed entries, read states, messages
 *     storedTo, appliedTo ───────────────▶ └─────────┘
 *
 * When hasReady() is true, the host calls ready(), usually once per turn of its loop, and does the work that
 * the Ready describes (ready.ts). It reports completion in order with storedTo() and appliedTo(), and may
 * call ready() again before then.
 *
 * ## Durability
 *
 * - A leader sends appends in parallel with its own write (thesis §10.2.1). It counts toward the quorum only
 *   through its own MsgAppResp, which waits in `deferred` like all other acknowledgements and votes.
 * - Deferred messages appear in `messagesAfterSync`. They are sent in order, after every write that was
 *   pending at their creation is durable.
 * - Entries count as durable once a StoredPosition of the current term confirms them (INV-16; see
 *   storedTo()).
 * - With async storage writes, only durable entries are delivered as committed.
 * - With async storage writes, a candidate requests votes only after its term is durable (INV-8).
 *
 * ## Files
 *
 *     raw_node.ts        the public interface; assembles Readys
 *     step_message.ts    checks each message's term (Raft §5.1) and dispatches it by role and type
 *     roles/             leader and follower handlers; only transitions.ts changes roles and terms
 *                        lost_state.ts covers a replica that has its log, but no state to apply it to
 *     election.ts        campaigns, votes, PreVote, CheckQuorum, and the promise not to vote during a lease
 *     replication.ts     appends, backlogs, snapshots, heartbeats and the commit rule
 *     tracker/           the leader's replication progress for each member
 *     propose.ts         validates proposals and appends them to the leader's log
 *     confchange/        encodes, computes and applies membership changes
 *     reads/             ReadIndex, leases and read rounds
 *     log/               the core's view of the log
 *     quorum/            simple and joint majorities
 *     tick.ts            election and heartbeat timers
 *
 * Core holds all state. Candidate and leader state lives in objects that exist only while the replica has
 * that role, so an idle follower has no peer table, votes or in-flight windows.
 *
 * ## Invariants
 *
 * docs/internals/invariants.md lists INV-1 to INV-16 and the code that enforces them. The parts that a single
 * replica can check are asserted in production. If step() throws AssertionError, the message contradicts this
 * replica's history, and the host must not use the RawNode again.
 *
 * ## Safeguards against known Raft bugs
 *
 * - A lease starts when a round of heartbeats is sent, and expires before any voter that responded may vote.
 *   The promise not to vote survives term changes and restarts, and also blocks explicit campaigns (INV-15).
 * - Once a leadership transfer has told its target to campaign, the lease is invalid for the rest of the
 *   term. The forced election ignores promises and may happen after the transfer was aborted.
 * - A replica that is removed and added again with the same id is treated as a new member. Acknowledgements
 *   and heartbeat responses from the old member are ignored (INV-12).
 * - The leader numbers its own read rounds. The caller's context only identifies the result.
 *
 * ## Limitations
 *
 * - There are no witness replicas or leader-side quorum hints, and followers cannot pull appends.
 * - Without a LeaseClock, ticks are the only clock, so after an event loop stall the host must call
 *   invalidateLease() before it submits reads. With a LeaseClock
 * (src/consensus/host/liveness/lease_clock.ts),
 *   this is not needed.
 * - With lease-based reads, a restarted replica waits an election timeout before it votes.
 * - If a snapshot is lost, its follower stays in the `snapshot` state until the host calls reportSnapshot()
 *   or the follower sends an acknowledgement.
 * - findConflictByTerm scans entry by entry, because the storage does not expose term boundaries.
 * - If a malformed or invalid membership change is committed, every replica skips it.
 */
