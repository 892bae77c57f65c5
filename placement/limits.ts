import { assert } from '../src/base/assert.js';
import {
  commandBytesMax,
  frameBytesMax,
  hashShardsMax,
  placementCallTimeoutMs,
  valueBytesMax,
} from '../src/base/limits.js';
import { engineValueBytesMax } from '../src/storage/limits.js';

/** Limits of the placement service. The relations between them are asserted when the module loads. */

/** Maximum shards in one command that adds, updates or recovers them. Keeps a log entry near 100 KiB. */
export const shardsPerCommandMax: number = 512;
/** Maximum shards that one command removes from a dropped keyspace, which takes about 10 ms. */
export const shardsPerDropMax: number = 256;
/** Maximum queries of a store about replicas that the leader holds. The store repeats the others. */
export const replicaQueriesMax = 2_048;
/** The interval at which the leader responds to queries about unknown shards, in milliseconds. */
export const replicaJudgeMs = 2_000;
/** Maximum ids of dropped shards that a member remembers (8 MiB), and maximum batches of them. */
export const droppedShardsRememberedMax: number = 2 ** 20;
export const droppedBatchesRememberedMax = 4_096;
/** The pause after which the leader takes the next step of a drop by itself. */
export const dropResumeMs: number = 1_000;
/** How long the response to a drop waits for stores, even if the caller's timeout is short. */
export const dropConfirmationMsMin = 100;
/** A deadline can be this much later than the caller's timeout: GrpcChannel adds up to 2 s, and 1 s for a forward. */
export const deadlineSlackMs = 3_000;
/** The interval at which a store that has not confirmed a drop is notified again. It may have a new session. */
export const dropReminderMs = 200;
/** Maximum drops of which stores are reminded in one interval. */
export const dropsRemindedMax = 16;
/** How long the repetition of a drop that has completed in the background still succeeds. */
export const confirmedDropRetentionMs: number = 24 * 60 * 60_000;
/** Maximum split keys of an ordered keyspace, which allows as many shards as in a hash keyspace. */
export const splitKeysMax = hashShardsMax - 1;
/** Maximum replicas of one shard. Larger groups cost more than their fault tolerance is worth. */
export const replicaCountMax = 7;
/** Replicas per shard if the request does not specify a number. */
export const replicaCountDefault = 3;
/** Maximum keyspaces in a cluster. Every member keeps them in memory. */
export const keyspacesMax = 10_000;
/** Maximum ranges in the policy of a keyspace. One command sets them all, and one row holds them. */
export const rangesMax = 10_000;
/** Maximum different sets of rules among them. Each set is compared with all stores. */
export const rangeRulesMax = 1_024;
/** Maximum characters of a keyspace's ranges as text. In ASCII, they fit the default message size of gRPC clients. */
export const rangeBytesMax: number = 4 * 1024 * 1024;
/** Maximum size of the ranges of all keyspaces. A store receives them in one frame, with the rest of the catalog. */
export const clusterRangeBytesMax: number = 4 * rangeBytesMax;
/** Maximum size of a keyspace's row. Like the largest value, it then fits a snapshot chunk of any release. */
export const keyspaceRowBytesMax: number = valueBytesMax;
/** Above this size, applying a command rejects a row. All releases must agree on it (state/row_sizes.ts). */
export const appliedRowBytesMax: number = 64 * 1024 * 1024;
/** Maximum stored size of the rules of a keyspace or of one range. The row has room for the ranges beside them. */
export const rulesBytesMax: number = (keyspaceRowBytesMax - rangeBytesMax) / 2;
/** Maximum label values in those rules. A request that sets them again stays below requestNumbersMax. */
export const rulesValuesMax = 50_000;
/**
 * Maximum stored size of each part of the catalog that callers can enlarge. A store receives all parts in one
 * frame. They have separate limits, so that large policies can block neither a new store nor a manual move.
 */
export const catalogBytesMax = Object.freeze({
  keyspaces: clusterRangeBytesMax + keyspaceRowBytesMax,
  overrides: 4 * rangeBytesMax,
  labels: 4 * 1024 * 1024,
});
/** Maximum bytes that these parts take in that frame together. Only restored or old policies can reach it. */
export const catalogFrameBytesMax: number = frameBytesMax - 4 * 1024 * 1024;
/** A restored policy leaves this much of it to new stores and manual moves. */
export const restoreMarginBytes: number = 4 * 1024 * 1024;
/** The characters of a text in an error, an audit entry or a description of rules. The middle of more is omitted. */
export const quotedTextMax = 2_048;
/** The changes of one policy, or of the stores' states, that wait for each other. Further ones get ServerIsBusy. */
export const changesWaitingMax = 256;
/** Maximum bytes of ranges that are decoded at once, which takes a few milliseconds. */
export const eagerRangeBytesMax: number = 16 * 1024;
/** Maximum replica overrides in a cluster. Each is a row of the catalog. */
export const overridesMax = 65_536;
/** Maximum running splits at the boundaries of ranges. Each one starts a Raft group with its election. */
export const boundarySplitsMax = 64;
/** Up to this many shards are checked immediately when their rules change. More are checked in slices. */
export const promptChecksMax = 16;
/** Maximum stores in a cluster, including tombstones. */
export const storesMax = 10_000;
/** Maximum ids in one AllocateIds call. Callers that need more make several calls. */
export const idsPerCallMax: number = 1_024;
/** The highest id that a store may report. Allocation continues above it, and session ids end at 2^43. */
export const reportedIdMax: number = 2 ** 42;
/** Maximum labels of one store, not counting `machine`, and maximum bytes of each name and value. */
export const labelsPerStoreMax = 32;
/** Maximum leader preferences of a policy after the first. A shard has no more voters to serve them. */
export const leaderFallbacksMax: number = replicaCountMax - 1;
/** Maximum entries of a policy's never_lead, which every store is matched against. */
export const neverLeadRulesMax = 16;
/** Maximum labels over which a policy spreads, such as region, zone, room and rack. */
export const spreadLevelsMax = 4;
/** The labels or values that an error lists as a hint. */
export const labelValuesListedMax = 32;
export const labelBytesMax = 256;
/** The longest address that a store may register. */
export const addressBytesMax = 512;

/** The work of one slice (paced_work.ts), in visits to a shard, and its time limit. */
export const sliceWorkMax: number = 4_096;
export const sliceMsMax = 20;
/** The pairs of a keyspace and a store that one round of scattering examines. The next round continues. */
export const scatterPairsPerRoundMax = 16_384;

/** The interval at which the leader continues its monitoring, in milliseconds. */
export const monitorTickMs = 250;
/** How long a status request waits for a recount of the shards before health is reported as not known. */
export const recountWaitMs = 1_000;
/**
 * A new leader has the first reports of the shards once none has arrived for the first of these times, in
 * milliseconds, and after the second unless frames wait. A shard without a leader never reports.
 */
export const firstReportsPauseMs = 1_000;
export const firstReportsWaitMs = 120_000;
/** Maximum frames of one store that wait for the leader. Above this limit, it stops reading the stream. */
export const waitingFramesMax = 32;
/** The iterations of the event loop between two slices of store frames. Each can accept one connection. */
export const reportPauseIterations = 32;
/** That pause ends early after this many milliseconds, so that a slow leader keeps up with the heartbeats. */
export const reportPauseMsMax = 100;
/** Maximum stores whose large frames are handled concurrently, and the work from which a frame is large. */
export const reportingStoresMax = 4;
export const largeFrameWork = 1_024;
/** The leader has stalled if none of its timers ran for this many milliseconds. */
export const leaderStallMs = 2 * monitorTickMs;
/** The mean number of ids in a segment of an IdMap. Copying a segment takes a few milliseconds at most. */
export const idsPerSegment: number = 2 ** 16;
/** Above this many changed allowances, a store is sent all of them. */
export const changedAllowancesMax = 1_024;

/** Maximum uncommitted proposals of a member. Above this limit, callers get ServerIsBusy. */
export const proposalsInFlightMax = 4_096;
/** The timeout of a request without a deadline, in milliseconds. */
export const requestTimeoutMsDefault = 30_000;
/** The maximum timeout of any request, regardless of its deadline, in milliseconds. */
export const requestTimeoutMsMax = 600_000;

/** The size of the leader's id pool for replicas and operators, and the level at which it is refilled. */
export const idPoolSize: number = idsPerCallMax;
export const idPoolLowWater: number = idPoolSize / 4;

/** The default and maximum number of shards in one page of ListShards or ListRoutes. */
export const shardsPerPageDefault: number = 1_024;
export const shardsPerPageMax: number = 16 * shardsPerPageDefault;
/** Maximum routes in one WatchRoutes frame, which is about 100 KiB. */
export const routesPerFrameMax = 1_024;
/** Maximum changed routes queued for a slow watcher. Above this limit, it has to subscribe again. */
export const watcherBacklogMax = 65_536;
/** The watchers that every member accepts. It accepts more only while it has spare capacity. */
export const watchersMin = 4_096;
/** Maximum watchers of one member, whatever its capacity. Each takes a file descriptor and about 57 KiB. */
export const watchersMax = 65_536;
/** A member has spare capacity while it uses less than this share of its event loop, heap and memory. */
export const spareCapacityShare = 0.5;
/** The shortest interval over which a member measures its spare capacity, in milliseconds. */
export const capacitySampleMs = 250;
/**
 * When a rejected watcher should retry, in milliseconds. Each rejection adds a step, so that a member gets
 * about 200 retries per second from up to 6,000 rejected clients.
 */
export const watcherRetryDelays = { firstMs: 1_000, stepMs: 5, maxMs: 30_000 } as const;
/** The cost of writing a frame to a watcher, in routes. */
export const frameCostRoutes = 16;
/** Writing an encoded route costs this share of building it. */
export const sharedRouteCost = 1 / 16;
/** How long new watchers share a listing, in milliseconds, and how many shards may change meanwhile. */
export const sharedListingMs = 60_000;
export const sharedListingChangesMax = 4_096;

/** Maximum commands queued for one store. Further commands are dropped and resent later. */
export const sessionBacklogMax = 16_384;
/** Maximum commands in one frame to a store. */
export const commandsPerFrameMax = 256;
/** How many commands without an operator are remembered, for logging if a store rejects them. */
export const directCommandsMax: number = 1_024;
/** Maximum shards in one CreateShards command. */
export const shardsPerCreateMax = 128;
/**
 * Maximum shards of one keyspace that are created concurrently. With more, busy stores cannot finish the
 * concurrent elections in time, and all of them restart.
 */
export const shardsCreatingMax: number = 512;
/** Balancing pauses while shards are created, and resumes after this many milliseconds without a report. */
export const balanceResumeMs = 5_000;

/** Drain rate measurement: the sampling interval and the longest and shortest window, in milliseconds. */
export const drainSampleMs = 2_000;
export const drainWindowMs: number = 60 * drainSampleMs;
export const drainMeasureMs = 5 * drainSampleMs;
/** How long the result of an administrative change is kept for retries, in milliseconds. */
export const requestWindowMs: number = 15 * 60_000;
/**
 * The total bytes of these results. Above it, the oldest results of the user who holds most expire early. A small
 * result counts as requestRowBytesMin.
 */
export const requestTableBytesMax: number = 64 * 1024 * 1024;
export const requestRowBytesMin = 1_024;
/** The texts of a larger response are shortened for its record, so that it cannot displace the other records. */
export const recordedResponseBytesMax: number = 32 * 1024;

/** How many finished operators are kept in the history. */
export const operatorHistoryMax = 512;
/** Maximum running operators recorded in the log. Above this limit, administrators get ServerIsBusy. */
export const recordedOperatorsMax = 4_096;
/** Maximum operators in one recordOperators command, which is about 100 KiB. */
export const recordsPerCommandMax: number = 256;
/** Maximum operators waiting to be recorded. Above this limit, the oldest history-only record is dropped. */
export const journalBacklogMax: number = 1_024;
/** A command for a store is resent after this many milliseconds without progress. */
export const commandResendMs = 2_000;
/** The timeout of a step that only changes the configuration, in milliseconds. */
export const stepTimeoutMsShort = 60_000;
/** A merge is rolled back if it has not completed this many milliseconds after its step began. */
export const mergeTimeoutMs = stepTimeoutMsShort / 2;
/** The timeout of a rollback, in milliseconds. After it, the stores or the checkers complete the rollback. */
export const rollbackTimeoutMs = stepTimeoutMsShort - mergeTimeoutMs;
/** The timeout of a leader transfer, in milliseconds. It expires if the successor lags or is unreachable. */
export const stepTimeoutMsTransfer = 15_000;
/** For how many milliseconds a step that copies a shard's data may stall, before the allowance for its size. */
export const stepTimeoutMsCopy = 15 * 60_000;
/**
 * The additional milliseconds of that step for each MiB of the shard. The installation of a snapshot shows no
 * progress.
 */
export const stepCopyMsPerMib = 1_000;
/** Health names a step that has stalled for this many milliseconds, plus the allowance for the data it copies. */
export const stepOverdueMs = 2 * 60_000;
/** Health warns of this many failures in a row of one kind of operator on a shard. */
export const operatorFailuresMin = 3;
/** The milliseconds for which such a failure counts. They suffice for that many timeouts of a copy. */
export const operatorFailureWindowMs: number = (operatorFailuresMin + 1) * stepTimeoutMsCopy;
/** The cooldown of a shard after a scheduler has moved one of its replicas, in milliseconds. */
export const moveCooldownMs = 5 * 60_000;
/** How long the balancers respect an administrator's change of a shard's replicas or leader, in milliseconds. */
export const manualCooldownMs = 60 * 60_000;
/** The cooldown of a shard after a scheduler has transferred its leadership, in milliseconds. */
export const transferCooldownMs = 10_000;
/** Maximum changed shards that one tick checks. It bounds their share of the leader's CPU time. */
export const checksPerTickMax = 4_096;
/** Unchanged shards that one tick checks in round-robin order. A pass over 16,384 takes 8 seconds. */
export const patrolPerTickMax = 512;
/** Maximum throttled shards that one tick retries. This is more than any limit lets start concurrently. */
export const retriesPerTickMax = 256;
/** Maximum operators that a scheduler creates in one round. */
export const operatorsPerRoundMax = 256;

/** Maximum shards that a scheduler examines in one round. The next round continues from there. */
export const candidatesPerRoundMax = 2_048;
/** How many leaders are compared to find the transfer that best evens out the load of two stores. */
export const leadersComparedMax = 16;
/**
 * The fraction of its capacity up to which balancing fills a store. Above it, the store gets only replicas
 * that no other store can accept. The rest is reserved for the growth of its existing replicas.
 */
export const diskBalanceRatioMax = 0.85;
/**
 * Replicas move off a store that uses this fraction of its capacity. The gap to the balancing limit prevents
 * oscillation.
 */
export const diskEvacuationRatio: number = 0.9;
/**
 * Replicas also move off a store whose disk has been full for this many milliseconds. The delay ignores the
 * brief reports of a full disk that follow a snapshot that did not fit.
 */
export const fullDiskGraceMs = 60_000;
/** Garbage explains a full disk if freeing it would leave this share more than the reserved bytes free. */
export const fullDiskMarginShare = 0.1;
/** For this many milliseconds after a disk was full, the store's usage at that time counts as its capacity. */
export const fullDiskMemoryMs = 30 * 60_000;
/** How long a store may take to reclaim the space of a removed replica or of other garbage, in milliseconds. */
export const reclaimDelayMs = 5 * 60_000;
/** Bytes added to each replica's size in balancing, because shards with less data all cost about the same. */
export const replicaBaseBytes = 4 * 1024 * 1024;
/** A store whose wall clock differs from most others by more milliseconds than this should not lead. */
export const clockToleranceMs = 10_000;
/** A store is slow only if a delay is this many times the median of the other stores. */
export const outlierFactor = 5;
/**
 * Smaller delays never make a store slow: the mean event loop lag and table read in milliseconds, and the
 * share of late round trips. For syncs, see `slowDiskSyncMs`.
 */
export const slowLoopLagMs = 10;
export const slowReadMs = 20;
export const lateShareMin = 0.03;
/** A delay must show in this many reports, which cover this many milliseconds. A hiccup does not. */
export const slowSamplesMin = 3;
export const slowAfterMs = 2_500;
/** How many milliseconds a measurement counts. A store with little load does not have one in every report. */
export const delayMemoryMs = 30_000;
/** Round trips are summed over this many milliseconds, because few of them are late even on a lossy link. */
export const linkWindowMs = 8_000;
/** Event loop delays of this many milliseconds at both ends make a round trip late without any loss. */
export const loopPauseMs = 25;
/** If a store uses this much of a core, its event loop lags because of load, which a transfer only moves. */
export const busyCpuCores = 0.7;
/** The event loop lag of a starting store is ignored for this many milliseconds, while it catches up. */
export const storeWarmUpMs = 10_000;
/**
 * Receiving snapshots explains this much of a store's event loop lag, in milliseconds. A receiver with more could not
 * serve clients well even as a follower.
 */
export const receiverLagMs = 100;
/** Balancing gives no leaders to a receiver, but only for this many milliseconds after its copies began. */
export const receiverHoldMsMax = 60_000;
/** The interval at which stores are compared, in milliseconds. */
export const slowCheckMs = 500;
/** The fraction of the stores that may be marked as slow, although one of two always may. */
export const slowStoresShareMax = 1 / 3;
/** A slow store is healthy again after `healthyAfterMs` below this fraction of the thresholds. */
export const recoveryThresholdScale = 0.5;
export const healthyAfterMs: number = 30_000;
/** Each relapse within `relapseWithinMs` of a recovery multiplies that period, up to `healthyAfterMsMax`. */
export const relapseFactor = 4;
export const relapseWithinMs = 30 * 60_000;
export const healthyAfterMsMax = 60 * 60_000;
/** A store that reconnects `flapsMax` times within `flapsWithinMs` is flapping, and gets no leaders. */
export const flapsMax = 3;
export const flapsWithinMs = 10 * 60_000;
/** A store that was away gets leaders this long after it has caught up, because its engine is still busy. */
export const returnSettleMs = 5_000;
/** It gets them this long after its return in any case, because one replica may never catch up. */
export const returnHoldMsMax = 5 * 60_000;
/** How many milliseconds a former leader's load still counts. The new leader's average takes time to build. */
export const formerLeaderLoadMs = 30_000;
/** A shard is hot if it has at least this many operations per second and this share of its store's load. */
export const hotShardOpsMin = 200;
export const hotShardShare = 0.05;
/** Operations per second below which a store's load is not balanced. */
export const hotStoreOpsMin = 2_000;
/** The loads of two stores are balanced if they differ by at most this fraction of the mean. */
export const hotTolerance = 0.2;
/** Moving work must relieve the busier store by this fraction of it, which is more than loads fluctuate. */
export const hotGainShareMin = 0.25;
/**
 * How many milliseconds a store must be overloaded before a shard is copied or split to relieve it. It
 * outlasts a burst and the cooldown of a leader transfer, which is cheaper.
 */
export const overloadPatienceMs = 15_000;
/**
 * The delay before a failed merge or split for load is retried, in milliseconds. Other splits are retried
 * after growingCooldownMs.
 */
export const splitMergeRetryMs = 5 * 60_000;
/**
 * A keyspace is evenly spread if its stores' replica counts differ by at most this fraction of the fair
 * share.
 */
export const scatterTolerance = 0.25;

/** The concurrent repairs to or from one live store, unless `limits.repairs_per_store` is set. */
export const repairsPerStoreDefault = 24;
/**
 * Unless `limits.moves_in_cluster` is set, the concurrent moves are `perStore` times the stores, which keeps
 * their snapshot rates in use. `max` bounds the operators that each tick drives.
 */
export const clusterMovesDefault = Object.freeze({ min: 64, perStore: 3, max: 1_024 });
/**
 * Unless `limits.repairs_per_store` is set, the copies that one store sends to replace a dead one. Further
 * ones would only queue there, and take the place of those that an idle store could send.
 */
export const repairsPerSenderMax = 12;

/** Maximum concurrent consistency checks on one store, and in the cluster, where each tick visits all. */
export const scrubShardsInFlightMax = 2;
export const scrubChecksInClusterMax = 1_024;
/** The shards of a scrub from which the next checks are chosen, because some wait for a busy store. */
export const scrubWindowShards = 4_096;
/** How many of those are examined after a checksum arrives. A tick examines all. */
export const scrubShardsPerReportMax = 16;
/** Maximum queued requests for consistency checks. Above this limit, callers get ServerIsBusy. */
export const scrubRequestsMax = 256;
/** Maximum inconsistent shards recorded in the log. More than this indicates a different problem. */
export const inconsistenciesMax = 1_024;
/** Maximum scrub results in one command. Each lists the shard's replicas, so this is about 100 KiB. */
export const scrubResultsPerCommandMax: number = inconsistenciesMax / 8;
/** How long a consistency check tries to find a leader that accepts its command, in milliseconds. */
export const scrubStartMs = 10_000;
/** How long a consistency check waits for the last replica beyond the expected read time, in milliseconds. */
export const scrubReplyMs = 30_000;
/** The factor by which reading may be slower than configured, because a store's replicas share the rate. */
export const scrubSlowdownFactor = 2 * scrubShardsInFlightMax;
/** The default scrub read rate of a store, in bytes per second. It is small compared to disk throughput. */
export const scrubBytesPerSecondDefault = 32 * 1024 * 1024;

/** Maximum concurrent queries for the surviving replicas during unsafe recovery. */
export const surveysMax = 4;

/** How long a survey that no request has asked for waits for the stores. */
export const surveyTimeoutMs = 30_000;

/** The pause between two attempts to lift the fences of a recovery. Each surveys all stores. */
export const fenceReviewMs = 10_000;
/** Maximum recovery commands that one tick sends. */
export const recoveriesPerTickMax = 64;

/**
 * What a placement recovery or an accepted restore adds to each counter. The lost members cannot have
 * advanced this far without any store learning of it.
 */
export const recoveryCounterIncrements = Object.freeze({
  /** Ids of shards, replicas and operators, and versions of the metadata table. */
  ids: 2 ** 28,
  /** Far fewer clients connect between two disk snapshots. */
  sessions: 2 ** 24,
  /** Versions of the access rules and of the member list. */
  versions: 1_000_000,
  /** Ids of stores, keyspaces, users and tokens. Users see these ids, so they are kept short. */
  records: 1_000,
  members: 10,
});
/** Session ids count the milliseconds since 2023-01-01, so that no restore takes them back. They last until 2162. */
export const sessionClockOriginMs = 1_672_531_200_000;
/** The leader sends the counters to the stores when one has advanced this far. A recovery skips far more. */
export const catalogCounterStep: number = recoveryCounterIncrements.sessions / 256;
/** Maximum concurrent calls of a placement recovery to stores, and the timeout of each in milliseconds. */
export const recoveryCallsMax = 16;
export const recoveryCallTimeoutMs = 15_000;
/** How many bytes of a surviving member's log are read at a time. */
export const survivorLogBytesMax = 4 * 1024 * 1024;
/** How many stores a member asks at a time whether it was replaced. The next check asks the next ones. */
export const generationCheckStoresMax = 64;
/** The interval and the timeout of that check, in milliseconds. */
export const generationCheckMs = 2_000;
/** How long a store's response counts. A check that waits for an unreachable store delays the next one. */
export const generationConfirmedMs = 3 * generationCheckMs;
/** How long a request waits for a repetition of that check. A client's call has more time. */
export const generationCheckWaitMs = 1_000;
/** The requests of this many milliseconds share one check, which bounds the connections to the stores. */
export const generationCheckDelayMs = 100;
/** Maximum stores of other clusters that are listed, and for how many milliseconds after their last call. */
export const foreignStoresMax = 64;
export const foreignStoreRetentionMs = 60_000;

/** Maximum placement members: five, plus one during a replacement. */
export const membersMax = 6;
/** The timeout of a call or a connection from one member to another, in milliseconds. */
export const memberCallTimeoutMs = 2_000;
/** Maximum stores named in an error message. The error's detail lists all of them. */
export const storesNamedMax = 16;
/** Maximum entries by which a learner or a leader's successor may lag. It catches up during the change. */
export const memberLagMax = 32;
/** Intervals, in milliseconds, at which the leader checks the membership and others check for their removal. */
export const memberCheckMs = 500;
/** How long a sole member delays a second voter for a third one that is announced. */
export const memberPartnerWaitMs = 15_000;
export const removalCheckMs = 2_000;
/** The interval and timeout for sending the member list to disconnected members, in milliseconds. */
export const memberNoticeMs = 2_000;
/** How long the address in a member's notice overrides its record. It outlasts two lost notices. */
export const addressClaimMs: number = 3.5 * memberNoticeMs;
/** Maximum addresses that a member takes from the notices of others, and maximum notices in flight. */
export const reportedAddressesMax = 32;
/**
 * The leader also notifies removed members, in case they missed their removal. These are the interval and the
 * duration, in milliseconds. At most `membersMax` are remembered. After a week, the address may have been
 * reused.
 */
export const formerMemberNoticeMs = 20_000;
export const formerMemberRetentionMs = 7 * 24 * 3_600_000;
/** The pause between the rounds that announce a new data directory to the members, in milliseconds. */
export const introductionPauseMs = 200;
/**
 * How long a new member listens for the stores of an existing cluster before it forms a group that lacks a
 * member, in milliseconds. A store tries the next member every 2 seconds, and two of five may be down.
 */
export const storeListeningMs = 8_000;

/** Joining a cluster: the number of rounds over the members, and the pause between rounds. */
export const joinAttemptsMax = 5;
export const joinPauseMs = 1_000;

/** The event log is a ring of this many pages, which together hold about 5,000 events. */
export const eventPagesMax = 128;
export const eventPageBytesMax: number = 8 * 1024;
/** The characters of an event's text. */
export const eventTextMax = 500;
/** The pages that may wait for the placement log. */
export const eventBacklogMax = 32;
/** The load history of a time range is saved each time that it has this many new samples. */
export const samplesPerSave = 12;
/** How often a change of settings is repeated after concurrent changes. */
export const settingsAttemptsMax = 256;
/** A lower limit would keep a repair from ever finishing. */
export const snapshotBytesPerSecondMin: number = 64 * 1024;
/** A store whose connection broke is reported after this time, unless it has reconnected. */
export const reconnectGraceMs = 1_000;
/** A link between running stores is reported once it has failed for this long, which takes several probes. */
export const linkFailureMs = 4_000;
/** How long a link can be broken before the first probe of it fails. */
export const linkNoticeMs = 4_000;
/** How long the leader remembers at least that it has placed a keyspace. Its repairs must start by then. */
export const newKeyspaceMs = 3_600_000;
/**
 * While its Raft connection works, a failing link counts against a store only after this time. Probes queue
 * with the TLS handshakes of clients, so they also fail during a storm of connections.
 */
export const connectedLinkFailureMs = 60_000;
/** The health issues of one kind that are listed. The others are only counted. */
export const listedIssuesMax = 5;

/** The metadata table is kept in memory on every member. Larger data belongs in a keyspace. */
export const metadataKeyBytesMax = 512;
export const metadataValueBytesMax: number = 64 * 1024;
export const metadataEntriesMax: number = 10_000;
/** Maximum total bytes of all keys and values. */
export const metadataBytesMax: number = 16 * 1024 * 1024;
/** The default and maximum number of entries in one page, and the size at which a page ends. */
export const metadataPageDefault: number = 256;
export const metadataPageMax = 1_024;
export const metadataPageBytesMax: number = 1024 * 1024;

/** Maximum bytes of all roles, users and tokens (about ten thousand). Every change sends all to every store. */
export const accessBytesMax: number = 1024 * 1024;
/** How many milliseconds an access change waits to reach the stores. It is below the client's timeout. */
export const accessWaitMs: number = 2_000;

/** Maximum rows and bytes in one snapshot chunk. */
export const snapshotChunkRowsMax = 4_096;
export const snapshotChunkBytesMax = 512 * 1024;
/** Maximum reported shard descriptors waiting to be written to the log. */
export const descriptorBacklogMax = 1 << 20;
/** The pause between attempts to subscribe to the leader's routes, in milliseconds. */
export const leaderSubscriptionRetryMs = 500;
/** The interval at which a follower forgets the leaders of deleted shards, in milliseconds. */
export const deletedLeadersCheckMs = 60_000;
/** The pause before a new leader retries its ReadIndex or its initialization, in milliseconds. */
export const leaderInitRetryMs = 200;
/** How long a request waits for a leader to be known, and for stores to report, in milliseconds. */
export const leaderWaitMs = 2_000;
/** How long a linearizable lookup of a keyspace waits for the leader. The client then asks the next member. */
export const lookupLeaderWaitMs = 500;
export const storesWaitMs = 5_000;
/** How long an admin request waits for an automatic operator on its shard to finish, in milliseconds. */
export const operatorWaitMs = 10_000;
/** Maximum total bytes of the split keys in one request. */
export const splitKeysBytesMax = 16 * 1024 * 1024;

/** The engine's memory budget. It is small because the state is in memory, and is read only at startup. */
export const engineCacheBytes = 8 * 1024 * 1024;
export const engineWriteBufferBytes = 32 * 1024 * 1024;

assert(appliedRowBytesMax <= engineValueBytesMax, 'the engine stores every row that is applied');
assert(keyspaceRowBytesMax + 2 * rangeBytesMax <= commandBytesMax, 'a keyspace and its overrides fit a command');
// The frame repeats the keys of ranges in the leader rankings, and the labels and access rules in their own fields.
assert(
  catalogBytesMax.keyspaces +
    clusterRangeBytesMax / 2 +
    catalogBytesMax.overrides +
    2 * (catalogBytesMax.labels + accessBytesMax) <
    frameBytesMax,
  'the catalog fits the first frame to a store',
);
assert(catalogFrameBytesMax + 2 * accessBytesMax < frameBytesMax, 'a restored catalog fits that frame too');
assert(diskBalanceRatioMax < diskEvacuationRatio, 'balancing does not fill a store until it must be evacuated');
assert(shardsPerCreateMax <= shardsCreatingMax, 'all shards of one command can be created concurrently');
assert(recordsPerCommandMax <= journalBacklogMax, 'the pending changes fit in a few commands');
assert(shardsPerCommandMax <= hashShardsMax, 'a keyspace is made of several commands');
assert(healthyAfterMs > slowAfterMs, 'a slow store takes longer to recover than to be marked as slow');
assert(accessWaitMs < placementCallTimeoutMs, 'the response arrives before the timeout');
assert(metadataPageDefault <= metadataPageMax && metadataEntriesMax > metadataPageMax, 'pages of metadata fit');
assert(metadataValueBytesMax <= metadataPageBytesMax && metadataPageBytesMax <= metadataBytesMax, 'values fit');
assert(
  commandResendMs * 4 <= Math.min(stepTimeoutMsShort, stepTimeoutMsTransfer),
  'a step is sent several times before it times out',
);

/** The interval between samples of the cluster's load, in milliseconds, and the samples per time range. */
export const loadSampleMs = 5_000;
export const loadSamplesMax = 180;
/** `skerry top` shows the stores' reports of this many milliseconds. */
export const activityWindowMs = 4_500;
/** The default and the maximum number of hot shards, and of hot keys, in a response. */
export const hottestListedDefault = 10;
export const hottestListedMax = 100;
/** The slow requests that are kept for each store. Each has a key of up to 4 KiB. */
export const slowRequestsPerStoreMax = 512;
/** The default and the maximum number of slow requests in a response, which stays below 4 MiB. */
export const slowRequestsListedDefault = 20;
export const slowRequestsListedMax = 500;
/** A mean sync duration or an event loop delay of this many milliseconds is reported as a cause of slowness. */
export const slowDiskSyncMs = 100;
export const laggingLoopMs = 100;
/** A key is reported as hot if it gets this many requests per second and this share of all requests. */
export const hotKeyRequestsPerS = 50;
export const hotKeyShare = 0.2;
/** A key is reported as contended from this many conflicts, or milliseconds of lock waits, per second. */
export const contendedConflictsPerS = 10;
export const contendedWaitMsPerS = 100;
/** Maximum hot keys, and maximum contended keys, that are reported. */
export const keyFindingsMax = 3;
/** Samples per column of the key map, and how many columns are kept (30 minutes). */
export const samplesPerColumn = 2;
export const keyColumnsMax = 180;
/** The shards that the key map visits per sample on average. A large cluster thus gets fewer columns. */
export const mappedShardsPerSample = 81_920;
/** Maximum key ranges in one column, over all keyspaces. Above this limit, adjacent shards share a range. */
export const keyBandsMax = 1_024;
/** Maximum rows of the key map and of any list in a dashboard response. A row is about 100 bytes. */
export const keyRowsShownMax = 96;
export const rowsShownMax = 100;
/** How many hot keys and hot shards the page of hot keys lists. */
export const hotKeysShownMax = 15;
/** Maximum children of a tuple on one page of the data browser, and maximum scans to find them. */
export const treeChildrenShownMax = 50;
export const treeScansMax = 64;
/** Maximum bytes of a key that are sent to a browser. */
export const keyBytesShownMax = 64;
/** Maximum bytes of a value that are sent to a browser. */
export const valueBytesShownMax = 512;
/** Maximum shards read for one page of entries, so that empty shards cannot make it slow. */
export const shardsReadMax = 8;
/** The minimum time for which a dashboard response is cached, in milliseconds. */
export const responseCacheMs = 1_000;
/** The fraction of its time that the leader may spend on recomputing one dashboard response. */
export const responseTimeShare = 0.05;
/** Maximum cached dashboard responses. */
export const cachedResponsesMax = 64;
/** Maximum connections to the dashboard. Each browser opens a few. */
export const browserConnectionsMax = 256;
/** The timeout of a dashboard request, in milliseconds. */
export const dashboardTimeoutMs = 10_000;

/**
 * How often the leader checks whether the cluster version can rise, in milliseconds, while it is not the
 * latest.
 */
export const versionCheckMs = 500;
/** How long one RepairTime call waits for the stores, in milliseconds. They continue afterwards. */
export const timeRepairWaitMs = 120_000;

/** The interval at which the leader compares keyspaces with their quotas and divides their rate limits. */
export const allowanceIntervalMs = 500;
/** The fraction of its storage quota from which a keyspace has a health warning. */
export const quotaWarningShare = 0.8;
/**
 * How long a new leader waits for the sizes of all shards before it lets a keyspace that was at its quota
 * write again. The wait is bounded because a shard without a leader never reports.
 */
export const quotaSizesWaitMs = 60_000;
/** A store that is not throttled gets this multiple of its recent request rate, so that the rate can grow. */
export const rateHeadroom = 1.1;
/** The fraction of a rate limit that is divided evenly, so that an idle store can serve its first requests. */
export const rateReserveShare = 0.05;

/**
 * The size of a segment of a member's Raft log. Placement writes little, and a member fills two segments with
 * zeros when it starts.
 */
export const logSegmentBytes = 8 * 1024 * 1024;
/** Segments are preallocated, and an embedded database should take little space while it is empty. */
export const embeddedLogSegmentBytes = 512 * 1024;
/** The keyspaces whose replica count is raised per tick when a cluster of one has grown. The rest follow. */
export const grownKeyspacesPerTickMax = 32;

/** The lag of a standby keyspace above which `cluster health` warns, like SkerryMirrorLagging. */
export const mirrorLagWarningMs = 60_000;
/** The logged role changes that are remembered. Another shard's report of an older one is logged again. */
export const roleChangesRememberedMax = 1_024;
