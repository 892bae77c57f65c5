import type { Prng } from '../../../src/base/prng.js';

type Range = readonly [least: number, most: number];

const tiny: Range = [1, 2];
const few: Range = [2, 6];
const fewBytes: Range = [32, 512];

/**
 * The limits that a seed may shrink, by compiled file. `a.b` is the field `b` of the exported object `a`.
 * The product must read each of them when it needs it, and not copy it while its modules load.
 */
export const smallLimits: Readonly<Record<string, Readonly<Record<string, Range>>>> = {
  'store/limits.js': {
    shardSessionsMax: few,
    sessionArchiveBytesMax: fewBytes,
    sessionSequencesMax: [8, 16],
    sessionKeyWatermarksMax: tiny,
    sessionExpiriesPerSweepMax: tiny,
    resolvedKeysMax: tiny,
    lockResolutionsMax: tiny,
    rollbackRecordsMax: tiny,
    connectionLockOwnersMax: tiny,
    trackedLocksMax: tiny,
    fetchesInFlightMax: tiny,
    scansInFlightMax: tiny,
    replyResultsMax: tiny,
    epochShardsMax: tiny,
    scanStepRowsMax: [4, 16],
    snapshotChunkBytesMax: fewBytes,
    snapshotPageBytesMax: fewBytes,
    snapshotsLoadingMax: tiny,
    pageRowsMax: few,
    catalogPageRowsMax: tiny,
    droppedKeyspacesMax: tiny,
    tombstonesPerBatchMax: tiny,
    staleQueriesMax: tiny,
    progressShardsMax: tiny,
    catchingUpShardsMax: tiny,
    sessionFrameShardsMax: tiny,
    startingGroupsMax: tiny,
    expiryPageRowsMax: few,
    mergedShardsMax: tiny,
    quarantinedReportedMax: tiny,
    watchResultBytesMax: fewBytes,
    watchedBytesMax: fewBytes,
  },
  'store/history/limits.js': {
    revisionMarksMax: few,
    retentionProposalsMax: tiny,
    trimsPerBatchMax: tiny,
    changePageBytesMax: [512, 2_048],
    streamsPerPageMax: tiny,
  },
  'placement/limits.js': {
    shardsPerCommandMax: tiny,
    shardsPerDropMax: tiny,
    droppedShardsRememberedMax: tiny,
    droppedBatchesRememberedMax: tiny,
    sliceWorkMax: few,
    routesPerFrameMax: tiny,
    watcherBacklogMax: few,
    sharedListingChangesMax: tiny,
    commandsPerFrameMax: tiny,
    shardsPerCreateMax: tiny,
    operatorHistoryMax: few,
    recordsPerCommandMax: tiny,
    checksPerTickMax: few,
    patrolPerTickMax: tiny,
    retriesPerTickMax: tiny,
    candidatesPerRoundMax: few,
    snapshotChunkRowsMax: few,
    eventPagesMax: tiny,
    waitingFramesMax: tiny,
  },
  'src/client/limits.js': {
    batchOpsMax: tiny,
    routesPageMax: tiny,
    lookupKeysMax: tiny,
    listedShardsMax: tiny,
    cachedRoutesMax: tiny,
    resolveBatchKeysMax: tiny,
    deletedKeysMax: tiny,
    preparedKeysMax: tiny,
    contendedKeysMax: tiny,
    watchPageRows: few,
    watchWindow: tiny,
  },
  'src/client/core/history/limits.js': { cursorSpansMax: tiny },
  'src/client/recipes/queue/limits.js': { claimsMax: tiny, candidatesMax: few },
  'src/frontends/gateway/limits.js': { readStepKeysMax: tiny },
  'src/consensus/host/limits.js': {
    'hostLimits.groupReadRounds': tiny,
    'hostLimits.applyBatchEntries': tiny,
    'hostLimits.applyBatchesInFlight': tiny,
    'hostLimits.applyAheadEntries': few,
    'hostLimits.catchUpSlices': tiny,
    'hostLimits.snapshotCostBytes': fewBytes,
    'hostLimits.catchUpSliceBytes': fewBytes,
    'hostLimits.suspendedPasses': tiny,
    'hostLimits.snapshotsSending': tiny,
    'hostLimits.snapshotsReceiving': tiny,
    'hostLimits.earlyCampaignsPerTick': tiny,
    'hostLimits.wakesPerTick': tiny,
    prefetchKeysMax: tiny,
    compactionSliceGroupsMax: tiny,
  },
  'src/consensus/log/limits.js': { loadEntriesMax: few, loadReadsMax: tiny },
};

/** The timeouts that a profile may shorten (lifecycle/profiles.ts). Most defaults are longer than its run. */
export const shortTimeouts: typeof smallLimits = {
  'placement/limits.js': {
    mergeTimeoutMs: [500, 3_000],
    rollbackTimeoutMs: [200, 2_000],
    commandResendMs: [200, 1_000],
    splitMergeRetryMs: [500, 3_000],
  },
  'store/limits.js': {
    mergeRollbackAfterMs: [200, 1_500],
    staleReplicaMs: [1_000, 4_000],
    tombstoneRetentionMs: [500, 5_000],
    snapshotClaimMs: [5_000, 10_000],
  },
};

/** The share of the limits that a seed shrinks. A small share keeps one limit from hiding another. */
const shares = [0, 0.1, 0.3, 0.6];

export function drawLimits(prng: Prng): Record<string, number> {
  const share = shares[prng.int(0, shares.length - 1)] ?? 0;
  return Object.fromEntries(drawAll(smallLimits, prng).filter(() => prng.chance(share)));
}

export function drawTimeouts(prng: Prng): Record<string, number> {
  return Object.fromEntries(drawAll(shortTimeouts, prng));
}

function drawAll(table: typeof smallLimits, prng: Prng): [name: string, value: number][] {
  return Object.values(table)
    .flatMap((limits) => Object.entries(limits))
    .map(([name, [least, most]]) => [name, prng.int(least, most)]);
}
