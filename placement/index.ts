/**
 * The placement service is the cluster's control plane, comparable to TiKV's Placement Driver. It tracks the
 * stores, keyspaces, shards and replicas, decides where replicas and leaders should be, and serves routes to
 * clients. One, three or five members form one Raft group.
 *
 *              commands                         applied in log order, on every member
 *    services ──────────▶ Raft group (src/consensus/host) ──────────▶ ClusterState ──▶ engine rows
 *       ▲                                                            │ changes
 *       │ typed requests                                             ▼
 *    clients, stores ◀──────────── RouteFeed ◀──────────────── PlacementMember
 *                                                                    │ only while it leads
 *    stores ──StoreSession: reports──▶ LeaderWork ──▶ ClusterView ──▶ Planner ──▶ operators
 *           ◀──────────────────────────── commands ◀───────────────────────────────┘
 *
 * Directories:
 *
 * - state/: the replicated state machine, without I/O
 * - view/: the leader's observations, which are not replicated
 * - planning/: checkers, schedulers, placement rules and limits, without I/O
 * - operators/: step-by-step execution of a planned change
 * - group/, members/: a member of the Raft group, and changes of the group's membership
 * - leader/: tasks that only the leader runs
 * - monitor/: the leader's event log, and its measurement of drains, copies and balancing
 * - services/, policies/: the gRPC services, and the calls that check and change placement policies
 * - calls/: what all calls share, such as access, forwarding, request ids and waiting
 * - reports/: health, warnings and the status of policies
 * - dashboard/: the HTTP server and the data of the web dashboard
 * - rebuild/: recovery of the placement service itself, after the loss of its majority
 * - recovery/, scrub/, clock/: unsafe recovery, consistency checks, and cron schedules
 *
 * State and view:
 *
 * - The state is replicated through the log, is durable, and is the same on all members. It holds the cluster
 *   id, stores, keyspaces, shard descriptors with their epochs, replica overrides and id counters. It also
 *   holds the metadata table for other programs (services/metadata_service.ts). Commands are deterministic:
 *   they allocate ids from counters in the state.
 * - The view (view/cluster_view.ts) is not replicated. It holds store heartbeats, shard leaders and
 *   replication progress. A new leader starts with the shard leaders that it received from its predecessor
 *   (view/leader_subscription.ts), and learns the rest from the first frames of the store sessions. It starts
 *   no repairs until every store has had time to report (ClusterView.isWarmedUp).
 *
 * No handler visits all shards in one call. Sums come from running totals (view/shard_census.ts), and longer
 * work shares slices (paced_work.ts). test/placement/bounded_work.test.ts counts the work of each handler.
 *
 * The stores are the source of truth for shards. Placement accepts a reported descriptor if its epoch is
 * newer, comparing version first and then confVer. It accepts a reported leader unless its term is older.
 * Reports may therefore be delayed, duplicated or reordered.
 *
 * A checker examines one shard and repairs it. A scheduler examines all shards and balances them. Both return
 * plans that consist of steps (operators/step.ts), and an operator executes a plan. A step is declarative: it
 * describes a state of the shard, and is complete when the shard is in that state, regardless of the cause.
 * The controller sends the command of the current step to the shard's leader, and resends it if it is lost.
 * It abandons the operator if the shard changes so that the plan no longer applies. These steps move a
 * replica:
 *
 *    add learner ─▶ (caught up) ─▶ transfer leader, if the outgoing replica leads
 *      ─▶ enter joint: promote and remove ─▶ leave joint
 *
 * An operator lives only as long as its reason. Before each command and at each tick, the controller looks for an
 * objection that did not exist at the start (operators/objections.ts): the reason has ended, the target is being
 * drained, or the result would break a rule. It then rolls the operator back by removing its learners, but
 * completes a joint configuration. A step times out only if it stops advancing (operators/step_progress.ts).
 * test/placement/fickle_operator.long.test.ts interferes with operators at random steps.
 *
 * Each keyspace has placement rules (planning/rules/): the number of voters, the labels of their stores, the
 * label across which they are spread, the location of the leader, and learners. A decision that cannot be
 * carried out returns a structured blocking reason (planning/blocking_reason.ts). planning/explain.ts calls
 * the same functions to explain the decisions about one shard or store.
 *
 * A balancer decides each change in one function, which returns a plan, an obstacle, or why the change is not
 * wanted (planning/schedulers/balancer.ts). Every scheduler explains itself with the functions that decide
 * (planning/schedulers/scheduler.ts). The cluster is balanced if a survey of the verdicts of balancing and
 * scattering finds neither a plan nor an obstacle (monitor/balance_watch.ts).
 *
 * One matcher rates the layout of a shard against its rules (planning/rules/fit.ts). Creation, checkers,
 * schedulers, drains and manual changes all ask it, and a change that is blocked holds back no other one.
 *
 * A drain and its dry run start with one forecast of all drains (planning/drain_forecast.ts), which runs the
 * checkers as if the stores were draining already.
 *
 * Operators that copy data or that an administrator requested survive a change of the placement leader,
 * because the log records what the next leader needs to resume them (operators/operator_journal.ts).
 *
 * These rules keep balancing from oscillating:
 *
 * - A replica moves from a store with a higher score to one with a lower score, and only if the source's
 *   score stays at least as high as the target's.
 * - Changes in flight are counted as complete.
 * - Scores within one shard, or one percent of the fair share, are considered equal.
 * - A store's weight is its share of the largest capacity. Capacities within 1/32 count as equal.
 * - Scattering a keyspace or a range keeps the scores within the tolerance, if necessary by an exchange.
 * - A shard has a cooldown after it was moved, except towards a store that has joined since.
 *
 * test/placement/planning/planner_sim.test.ts verifies this over 1,000 rounds.
 *
 * A new keyspace passes through three phases (state/tables/keyspace_table.ts). In `planning`, its shards are written
 * to the log in chunks. In `creating`, the stores create them. Then it is `ready`. A new leader removes
 * keyspaces that are still in `planning`, which is safe because no store knows about them yet, or because
 * they were being dropped.
 *
 * Any member serves lookups from its own state. If a lookup finds nothing, the member catches up with the
 * leader and looks again, because its state may be stale. Writes, and reads of the view, are served by the
 * leader: other members forward them, for at most one hop. If there is no leader, the request fails with
 * PlacementUnavailable within the caller's deadline. A follower closes a store session with a redirect to the
 * leader.
 * A linearizable lookup of a keyspace's name always catches up first.
 *
 * Membership:
 *
 * - A new data directory registers with the other members before it votes, so that a member that lost its
 *   disk cannot return under its old id (group/member_directories.ts).
 * - The state records the desired members. The leader changes the Raft configuration to match, one server at
 *   a time (members/placement_membership.ts).
 * - A new member gets its id from the others (group/join_cluster.ts) and then receives a snapshot. A removed
 *   member learns of its removal by polling the others, and exits (members/removal_watch.ts). The leader
 *   sends the current member list to both (members/member_notices.ts).
 * - The member list is piggybacked on the messages to stores and clients. A member is removed only when every
 *   store that is not down knows a remaining voter (members/member_removals.ts).
 *
 * Shards come and go, so what an administrator wants is stored by keys. A policy can have ranges with rules
 * of their own (planning/rules/resolved_policy.ts). The manual addition or removal of a replica is recorded
 * as an override of the shard's keys (state/tables/override_table.ts), because the replica checker would otherwise
 * undo it. ClusterView.policyOf() combines them for one shard. A shard that contains a boundary is split
 * there before anything else, and no merge crosses one.
 *
 * Small shards are merged by default (planning/checkers/merge_checker.ts). Otherwise, shards emptied by
 * deletions would go unnoticed and cost memory and reports indefinitely. A merge does not undo a split that
 * is recent or still needed, but it can undo a manual split after the cooldown. Merges have the lowest
 * priority: few run concurrently, and they count against the limits for balancing, not those for repairs.
 *
 * Unsafe recovery gives an owner to keys that no shard serves (recovery/, services/recover_service.ts,
 * store/replicas/replica_recovery.ts; INV-47). It runs only when an administrator requests it and confirms
 * its plan. Usually the administrator names dead stores, with which shards have lost their majority. Without
 * any, it reconciles a restore of all machines, or ends a merge that nothing can decide. A shard that still
 * has a majority keeps its members and writes. If a lost history contradicts it, or it waits for such a merge,
 * it is renewed through its own log (recovery/range_plan.ts). It is restarted only if it cannot commit, or if its
 * majority depends on a forked member. The other keys are recovered as follows:
 *
 * 1. Any dead stores must be disconnected. They first become tombstones in the log, so that their messages
 *    are ignored from then on. The administrator is responsible for confirming that they are no longer
 *    running.
 * 2. All other stores must report their replicas. This identifies, for each key, the shard that still has a
 *    majority, or else the surviving replica or remnant with the latest version and the most up-to-date log
 *    (Raft §5.4.1, with "all survivors" in place of "a majority"). The recovery stops if that would give up a
 *    copy that the confirmed plan does not name.
 * 3. The choices are committed to the placement log before their stores are notified. Two stores are
 *    therefore never chosen for one key, and a new leader can resume from the records.
 * 4. The epoch and the term are increased by one million, which is more than the dead replicas can have
 *    advanced unobserved. Old reports, routes and replicas are then stale everywhere.
 * 5. Normal repair takes over: the checkers add the missing replicas, and the rest of the old group is
 *    destroyed.
 *
 * If the placement group itself loses its majority, an administrator starts a new generation of it from one
 * stopped member (rebuild/rebuild_placement.ts; INV-58). The stores keep a catalog of the records that this
 * needs (leader/catalog_feed.ts), and ignore earlier generations.
 *
 * Missing:
 *
 * - Each new leader restarts the measurement of a drain's rate.
 * - A merge in progress can be rolled back only through the target's log, so the source shard is unavailable
 *   while the target has no quorum.
 * - A recovery that its store permanently rejects stays listed until an administrator intervenes.
 * - A client without a route stream cannot find placement if it starts after all of its configured members
 *   were replaced.
 * - Between two additions, the group has an even number of voters, which tolerates no more failures than a
 *   group with one voter fewer.
 */
export { PlacementServer, type PlacementServerOptions } from './placement_server.js';
export { placementConfigSchema, type PlacementConfig } from './placement_config.js';
