import { assert } from '../src/base/assert.js';
import { hashShardsMax, placementCallTimeoutMs } from '../src/base/limits.js';

/** Limits of the placement service. Relations between them are asserted at load. */

/** Shards in one addShards or updateShards command: keeps an entry near 100 KiB. */
export const shardsPerCommandMax: number = 512;
/** Split keys of a range keyspace: it may have as many shards as a hash keyspace. */
export const splitKeysMax = hashShardsMax - 1;
/** Replicas of one shard. Larger groups cost more than they protect. */
export const replicaCountMax = 7;
/** Replicas of a shard whose creator names no number. */
export const replicaCountDefault = 3;
/** Keyspaces of a cluster. Every member keeps them in memory. */
export const keyspacesMax = 10_000;
/** Stores of a cluster, tombstones included. */
export const storesMax = 10_000;
/** Ids of one AllocateIds call. Callers that need more ask again. */
export const idsPerCallMax: number = 1_024;
/** The highest id that a store may report. Allocation goes on behind it, and ids of sessions end at 2^43. */
export const reportedIdMax: number = 2 ** 42;
/** Labels of one store, and bytes of each name and value. */
export const labelsPerStoreMax = 32;
export const labelBytesMax = 256;
/** The longest address that a store may register. */
export const addressBytesMax = 512;

/** Proposals of a member that wait for their commit. Past it callers get ServerIsBusy. */
export const proposalsInFlightMax = 4_096;
/** How long a request without a deadline waits, milliseconds. */
export const requestTimeoutMsDefault = 30_000;
/** The longest that any request waits, whatever its deadline, milliseconds. */
export const requestTimeoutMsMax = 600_000;

/** Ids that the leader keeps for new replicas and operators, and the number at which it fetches more. */
export const idPoolSize: number = 1_024;
export const idPoolLowWater: number = 256;

/** Routes of one ListRoutes page: without a limit of the caller, and at most. */
export const routesPerPageDefault: number = 1_024;
export const routesPerPageMax = 16_384;
/** Shards of one ListShards page: without a limit of the caller, and at most. */
export const shardsPerPageDefault: number = 1_024;
export const shardsPerPageMax = 16_384;
/** Routes of one WatchRoutes frame: about 100 KiB. */
export const routesPerFrameMax = 1_024;
/** Changed routes that wait for a slow watcher. Past it its stream ends, and it subscribes again. */
export const watcherBacklogMax = 65_536;
/** Watchers of one member. */
export const watchersMax = 4_096;

/** Commands that wait for one store's stream. Past it they are dropped, and sent again later. */
export const sessionBacklogMax = 16_384;
/** Commands of one frame to a store. */
export const commandsPerFrameMax = 256;
/** Commands without an operator that are remembered in case a store refuses them. */
export const directCommandsMax: number = 1_024;
/** Shards of one CreateShards command. */
export const shardsPerCreateMax = 128;
/**
 * Shards of one keyspace that stores make at a time. With more, so many elections run at once that busy
 * stores cannot finish them in time, and all start again.
 */
export const shardsCreatingMax: number = 512;
/** After this time stores are told again to make shards that no leader has reported, milliseconds. */
export const createResendMs = 2_000;
/** While shards are created balance rests. It goes on when none has reported for this long, milliseconds. */
export const createQuietMs = 5_000;

/** Drains, milliseconds: how often a store is measured, and the longest and shortest time for a rate. */
export const drainSampleMs = 2_000;
export const drainWindowMs = 2 * 60_000;
export const drainMeasureMs = 5 * drainSampleMs;
/** Finished operators that are kept for people to see. */
export const operatorHistoryMax = 512;
/** Operators that the log keeps for the next leader. Past it people get ServerIsBusy. */
export const recordedOperatorsMax = 4_096;
/** Operators of one command that records them: about 100 KiB. */
export const recordsPerCommandMax: number = 256;
/** Operators that wait to be recorded. Past it the oldest that is only for the history is left out. */
export const journalBacklogMax: number = 1_024;
/** A step's command is sent again when nothing has changed for this long, milliseconds. */
export const stepResendMs = 2_000;
/** How long a step that only changes the configuration may take, milliseconds. */
export const stepTimeoutMsShort = 60_000;
/** A merge that has not ended this long after its step began is taken back, milliseconds. */
export const mergeTimeoutMs = stepTimeoutMsShort / 2;
/** How long taking a merge back may take, milliseconds. Later the stores end it, once the target is back. */
export const rollbackTimeoutMs = stepTimeoutMsShort - mergeTimeoutMs;
/** How long a leader transfer may take, milliseconds. Longer: the successor lags or is gone. */
export const stepTimeoutMsTransfer = 15_000;
/** How long a step that copies a shard's data may take, milliseconds. */
export const stepTimeoutMsCopy = 15 * 60_000;
/** How long a shard rests after a scheduler has moved it, milliseconds. */
export const movedShardRestMs = 5 * 60_000;
/** How long a shard rests after the leader scheduler has moved its leader, milliseconds. */
export const transferredShardRestMs = 10_000;
/** Shards that one tick checks because something happened to them: keeps a tick far below 50 ms. */
export const checksPerTickMax = 4_096;
/** Shards that one tick checks in turn, although nothing happened: a pass over 16,384 takes 8 seconds. */
export const patrolPerTickMax = 512;
/** Shards that wait for a limit and that one tick tries again: more than any limit lets start at once. */
export const retriesPerTickMax = 256;
/** Operators that one round of a scheduler makes. */
export const operatorsPerRoundMax = 256;

/** Shards that one round of a scheduler looks at. The next round continues there. */
export const candidatesPerRoundMax = 2_048;
/** Leaders of which one transfer takes the one that evens the stores' load best. */
export const leadersComparedMax = 16;
/**
 * The part of its capacity up to which a store is filled for balance. Beyond it only replicas come that no
 * other store can take: the rest is for the growth of those that it has.
 */
export const filledShareMax = 0.85;
/** Bytes that every replica counts in balance beside its data. Shards with less data cost about the same. */
export const replicaBaseBytes = 4 * 1024 * 1024;
/** By how much a store's wall clock may differ from most others before it should not lead, milliseconds. */
export const clockToleranceMs = 10_000;
/** A store is slow when its slowest syncs (p99) took this many microseconds for this many milliseconds. */
export const slowSyncUs = 1_000_000;
export const slowAfterMs = 30_000;
/** It counts as sound again when they took less than half of that for this many milliseconds. */
export const healthyAfterMs = 2 * 60_000;
/** A store that came back from silence this often within this many milliseconds gets no leaders. */
export const flapsMax = 3;
export const flapsWithinMs = 10 * 60_000;
/** How long a former leader's load still counts, milliseconds: the new one averages over some seconds. */
export const heldLoadMs = 30_000;
/** A shard is hot from so many operations per second on, if they are this share of its leader's store. */
export const hotShardWorkMin = 200;
export const hotShardShare = 0.05;
/** Operations per second below which a store's load is not balanced. */
export const hotStoreWorkMin = 2_000;
/** Two stores are even in load when they differ by no more than this part of the mean. */
export const hotTolerance = 0.2;
/** After a failed split or merge a shard is tried again after this time, milliseconds. */
export const failedReshapeRestMs = 5 * 60_000;
/** A keyspace is spread well when its shares differ by no more than this part of a fair one. */
export const scatterTolerance = 0.25;

/** Shards whose replicas are compared at once in the cluster, and so at most on one store. */
export const scrubShardsInFlightMax = 2;
/** Requested comparisons that wait for their turn. Past it callers get ServerIsBusy. */
export const scrubRequestsMax = 256;
/** Shards with differing replicas that the log remembers. With more, something else is wrong. */
export const inconsistenciesMax = 1_024;
/** Findings of one command. A finding names the shard's replicas, so this is about 100 KiB. */
export const findingsPerCommandMax: number = 128;
/** How long a comparison looks for a leader that accepts the command, milliseconds. */
export const scrubStartMs = 10_000;
/** How long a comparison waits for the last replica, beyond the time for reading, milliseconds. */
export const scrubReplyMs = 30_000;
/** Reading may take so many times longer than configured: a store's replicas share the speed. */
export const scrubSlowness = 2 * scrubShardsInFlightMax;
/** Bytes per second that a store reads to compare replicas, by default: little beside what a disk can do. */
export const scrubBytesPerSecondDefault = 32 * 1024 * 1024;

/** Added to a recovered shard's term and confVer: more than the lost replicas can have advanced unheard. */
export const recoveryJump: number = 1_000_000;
/** Surveys of the remaining replicas that run at once. */
export const surveysMax = 4;
/** Recoveries in one command: keeps an entry near 100 KiB. */
export const recoveriesPerCommandMax = 512;
/** Chosen replicas that one tick tells to go on alone, and milliseconds before one is told again. */
export const recoveriesPerTickMax = 64;
export const recoveryResendMs = 2_000;

/** Placement members: five, and one more while one is replaced. */
export const membersMax = 6;
/** Stores named in an error's text. Its detail has them all. */
export const storesNamedMax = 16;
/** Entries that a learner or a leader's successor may lack. It catches up during the change. */
export const memberLagMax = 32;
/** How often the leader compares the members, and others ask whether they were removed, milliseconds. */
export const memberCheckMs = 500;
export const removalCheckMs = 2_000;
/** How often unconnected members are told the present ones, and how long each may take, milliseconds. */
export const memberNoticeMs = 2_000;
/**
 * The leader tells removed members, too, in case they missed it: this often and for this long, milliseconds.
 * At most `membersMax` are remembered. After a week the address may well belong to somebody else.
 */
export const formerMemberNoticeMs = 20_000;
export const formerMemberKeptMs = 7 * 24 * 3_600_000;
/** How long a new directory waits for each member that it meets, and between rounds, milliseconds. */
export const introductionMs = 2_000;
export const introductionPauseMs = 200;

/** A joining member: milliseconds for each member that it asks, its rounds, and the pause between them. */
export const joinAttemptMs = 2_000;
export const joinAttemptsMax = 5;
export const joinPauseMs = 1_000;

/** The metadata table is kept in memory on every member. Larger data belongs into a keyspace. */
export const metadataKeyBytesMax = 512;
export const metadataValueBytesMax: number = 64 * 1024;
export const metadataEntriesMax: number = 10_000;
/** Bytes of all keys and values together. */
export const metadataBytesMax: number = 16 * 1024 * 1024;
/** Entries of one page: without a limit of the caller, and at most; and the bytes after which it ends. */
export const metadataPageDefault: number = 256;
export const metadataPageMax = 1_024;
export const metadataPageBytesMax: number = 1024 * 1024;

/** Bytes of all roles, users and tokens, some ten thousand. Each change sends all of them to every store. */
export const accessBytesMax: number = 1024 * 1024;
/** How long a change of them waits for the stores to know it, milliseconds: less than a client waits. */
export const accessWaitMs: number = 2_000;

/** Rows and bytes of one snapshot chunk. */
export const snapshotChunkRowsMax = 4_096;
export const snapshotChunkBytesMax = 512 * 1024;
/** Reported shard descriptors that wait for their command. */
export const descriptorBacklogMax = 1 << 20;
/** Pause between attempts to subscribe to the leader's routes, milliseconds. */
export const mirrorRetryMs = 500;
/** Pause before a new leader tries again to confirm its leadership or to tidy up, milliseconds. */
export const leadRetryMs = 200;
/** How long a request waits for a leader to be known, and for stores to report, milliseconds. */
export const leaderWaitMs = 2_000;
export const storesWaitMs = 5_000;
/** How long an admin request waits for an operator of checkers or schedulers to end, milliseconds. */
export const operatorWaitMs = 10_000;
/** Bytes of all split keys in one request. */
export const splitKeysBytesMax = 16 * 1024 * 1024;

/** Memory of the engine. The state is in memory anyway, so the engine only writes, and reads at the start. */
export const engineCacheBytes = 8 * 1024 * 1024;
export const engineWriteBufferBytes = 32 * 1024 * 1024;

assert(shardsPerCreateMax <= shardsCreatingMax, 'a whole command of shards may be created at a time');
assert(findingsPerCommandMax <= inconsistenciesMax, 'what the group remembers fits into a few commands');
assert(drainSampleMs < drainMeasureMs && drainMeasureMs < drainWindowMs, 'a rate comes of several looks');
assert(recordsPerCommandMax <= journalBacklogMax, 'what waits fits into a few commands');
assert(shardsPerCommandMax <= hashShardsMax, 'a keyspace is made of several commands');
assert(healthyAfterMs > slowAfterMs, 'a store is slow for longer than it takes to become slow');
assert(idPoolLowWater < idPoolSize && idPoolSize <= idsPerCallMax, 'the id pool is filled by one call');
assert(routesPerPageDefault <= routesPerPageMax && shardsPerPageDefault <= shardsPerPageMax, 'pages fit');
assert(accessWaitMs < placementCallTimeoutMs, 'the answer arrives in time');
assert(metadataPageDefault <= metadataPageMax && metadataEntriesMax > metadataPageMax, 'pages of metadata fit');
assert(metadataValueBytesMax <= metadataPageBytesMax && metadataPageBytesMax <= metadataBytesMax, 'values fit');
assert(
  stepResendMs * 4 <= Math.min(stepTimeoutMsShort, stepTimeoutMsTransfer),
  'a step is sent several times before it times out',
);

/** Milliseconds between two samples of the whole cluster, and how many the leader keeps: 15 minutes. */
export const loadSampleMs = 5_000;
export const loadSamplesMax = 180;
/** Samples from one column of the key map to the next, and columns that the leader keeps: 30 minutes. */
export const samplesPerColumn = 2;
export const keyColumnsMax = 180;
/** Ranges of one column, over all keyspaces. Past it neighbouring shards share one. */
export const keyBandsMax = 1_024;
/** Rows of an answer of the dashboard, each some 100 bytes: of the key map, and of any list. */
export const keyRowsShownMax = 96;
export const rowsShownMax = 100;
/** Shards that the key map names because they have most of what it shows. */
export const hottestShownMax = 10;
/** Bytes of a key that a browser is told. */
export const keyBytesShownMax = 64;
/** The same of a value. */
export const valueBytesShownMax = 512;
/** Shards that are read for one page of entries: those without any must not make it slow. */
export const shardsReadMax = 8;
/** How long an answer of the dashboard serves other browsers, too, milliseconds, at least. */
export const answerReuseMs = 1_000;
/** The part of its time that the leader spends on one answer that is asked for again and again. */
export const answerTimeShare = 0.05;
/** Answers that are kept that long. */
export const answersKeptMax = 64;
/** Connections of browsers. Each has a few. */
export const browserConnectionsMax = 256;
/** How long a browser waits for an answer, milliseconds. */
export const lookTimeoutMs = 10_000;

/**
 * How often the leader checks whether the cluster version can rise, in milliseconds, while it is not the
 * latest.
 */
export const versionCheckMs = 500;
/**
 * How long the leader waits for another member to report the cluster versions that it supports, in
 * milliseconds.
 */
export const versionQueryTimeoutMs = 2_000;
/** How long the first store of a new cluster waits for the version to rise, in milliseconds. */
export const firstVersionWaitMs = 1_000;
