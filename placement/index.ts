/**
 * The placement service. It knows the stores, the keyspaces and shards, and where each shard's replicas are.
 * It decides where they should be, and tells clients where to go. One, three or five members form one Raft
 * group.
 *
 *              commands                         applied in log order, on every member
 *    services ──────────▶ Raft group (src/multiraft) ──────────▶ ClusterState ──▶ engine rows
 *       ▲                                                            │ changes
 *       │ typed requests                                             ▼
 *    clients, stores ◀──────────── RouteFeed ◀──────────────── PlacementMember
 *                                                                    │ only while it leads
 *    stores ──StoreSession: reports──▶ LeaderWork ──▶ ClusterView ──▶ Planner ──▶ operators
 *           ◀──────────────────────────── commands ◀───────────────────────────────┘
 *
 * Rooms:
 *
 * - state/: what the members agree on; pure
 * - view/: what the leader observes
 * - planning/: what should change: checkers, schedulers, rules, limits; pure
 * - operators/: how a change is carried out, step by step
 * - group/, members/: a member of the Raft group, and who belongs to it
 * - leader/: what only the leader does
 * - services/: the gRPC services
 * - dashboard/: what browsers are shown, and the port that serves it
 * - recovery/, scrub/, clock/: shards without a majority, comparison of replicas, what happens by the clock
 *
 * State and view:
 *
 * - The state goes through the log, is the same on all members, and outlives everything. It holds the cluster
 *   id, stores, keyspaces, shard descriptors with their epochs, shard targets and id counters. It also holds
 *   the metadata table for other programs (services/metadata_service.ts). Commands are deterministic: the ids
 *   that they make come from the state's own counters.
 * - The view (view/cluster_view.ts) is not replicated: heartbeats, who leads which shard, how far replicas
 *   are. A new leader begins with the shard leaders that it copied from its predecessor
 *   (view/leader_mirror.ts). It hears the rest in the first frames of the stores' sessions, and repairs
 *   nothing until every store had time to report (ClusterView.isSettled).
 *
 * Stores are the truth about shards. A reported descriptor is taken when its epoch is newer: version first,
 * then confVer. A reported leader is taken when its term is not older. So reports may come late, twice or out
 * of order.
 *
 * Checkers look at one shard and repair it. Schedulers look at all shards and balance them. Both return plans
 * of steps (operators/step.ts). A step says how the shard should look, so it is done when the shard looks
 * like that, whoever did it. The controller sends the current step's command to the shard's leader, and sends
 * it again when it was lost. It gives up when the shard is not the one any more for which the plan was made.
 * A move of a replica:
 *
 *    add learner ─▶ (caught up) ─▶ transfer leader, if the one to go leads
 *      ─▶ enter joint: promote and remove ─▶ leave joint
 *
 * What a keyspace wants of its replicas are rules (planning/rules/): how many voters, on stores with which
 * labels, kept apart by which label, where the leader belongs, and learners. What holds a decision back is
 * data (planning/blocking_reason.ts). planning/explain.ts asks the same functions about one shard or store.
 *
 * Operators outlive their leader: the log keeps what the next one needs of them
 * (operators/operator_journal.ts).
 *
 * Why balance does not swing:
 *
 * - A replica moves from a larger share to a smaller one, and only if the first stays at least as large as
 *   the second.
 * - Changes in flight count as done.
 * - Shares closer than one part in a hundred count as even.
 * - Weights change in steps of a sixteenth.
 * - A shard that was just moved rests.
 *
 * test/placement/planning/planner_sim.test.ts checks this over 1,000 rounds.
 *
 * A keyspace is planned, a chunk of shards per command, then created by the stores, then ready
 * (state/keyspace_table.ts). A new leader removes those that it finds in planning: no store has heard of
 * them.
 *
 * Any member answers look-ups from its own state. When it does not find something, it first catches up,
 * because it may lag behind the member that made it. Writes, and everything that only the leader observes, go
 * to the leader: another member forwards the request, once. Without a leader the answer is
 * PlacementUnavailable, within the caller's deadline. A store's session with a member that does not lead ends
 * with the leader's address.
 *
 * Members:
 *
 * - A new data directory introduces itself before it votes: a member that lost its disk must not come back as
 *   itself (group/member_directories.ts).
 * - The state records who should be a member. The leader changes the group's configuration to match, one
 *   server at a time (members/placement_membership.ts).
 * - A new member asks the others who it is (group/join_cluster.ts), and gets a snapshot. A removed one asks,
 *   too, and ends (members/removal_watch.ts). The leader tells both whom to ask (members/member_notices.ts).
 * - Stores and clients get the list of members with what they are sent anyway. A member is removed only when
 *   every store knows a voter that stays (members/member_removals.ts).
 *
 * The replica checker would undo a replica that was added or removed by hand. So such a change also records
 * what the shard should have from now on (ShardTarget). The health summary still measures against the
 * keyspace's replica count.
 *
 * Small shards are merged by default (planning/checkers/merge_checker.ts): shards that deletions left behind
 * cost memory and reports for ever, and nobody looks for them. That undoes no split that somebody asked for,
 * or that is still wanted. Everything else comes first: few merges run at once, and they count against the
 * limits of balance, not of repairs.
 *
 * Shards that lost the majority of their voters for good are recovered only when a person asks, names the
 * dead stores, and types what is given up (recovery/, services/recover_service.ts,
 * store/replicas/replica_recovery.ts; INV-47). In this order:
 *
 * 1. The dead stores must be silent, and become tombstones in the log first: nothing that they say counts any
 *    more. Whether such a store still runs somewhere is what the person confirms.
 * 2. All other stores must have answered. So the replica whose log ends last among all remaining ones is
 *    known. It has every committed entry that still exists anywhere (Raft §5.4.1, with "any that is left" in
 *    place of "a majority").
 * 3. One replica per shard is chosen, once, in this log before its store hears of it. So two stores are never
 *    both told, and a new leader goes on from the rows.
 * 4. Epoch and term grow by a million, above what the dead replicas can have reached unheard. So old reports,
 *    routes and replicas are old everywhere.
 * 5. The rest is ordinary: the checkers make the missing replicas, and what remains of the old group ends.
 *
 * Missing:
 *
 * - A keyspace whose policy has learners merges nothing: only shards with voters alone can be merged.
 * - A shard that is split by load is split near the middle of its keys, not of its load.
 * - Each new leader measures the rate of a drain anew.
 * - A merge that the stores have begun is taken back only through its target's log. So its source serves
 *   nothing while the target has no majority.
 * - A recovery that its store refuses for good stays listed until a person acts.
 * - A member's new address is recorded only when that member leads.
 * - A client without a stream of routes does not find placement if it starts after all members that it names
 *   were replaced.
 * - Between two additions the group has an even number of voters, which tolerates no more losses than one
 *   voter less.
 */
export { PlacementServer, type PlacementServerOptions } from './placement_server.js';
export { placementConfigSchema, type PlacementConfig } from './placement_config.js';
