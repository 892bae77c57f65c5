import type { DelayBounds } from '../../base/backoff.js';
import { commandOpsMax } from '../../base/limits.js';

/** The timeout of a write to the standby. It allows for the largest transaction. */
export const writeTimeoutMs = 120_000;
/** The timeout of other requests. It allows for an election, and for the locks of a crashed client. */
export const requestTimeoutMs = 15_000;
/** The backoff before a mirror starts again after a failure. */
export const retryDelays: DelayBounds = { firstMs: 100, maxMs: 5_000 };

/** How often a mirror renews its claim, reports its progress, and closes a revision of an idle source. */
export const heartbeatMs = 1_000;
/** Closing writes to each idle shard, so a large source is closed at most at 100 shards per second. */
export const heartbeatMsPerShard = 10;
/** A mirror takes over once the claim of another has not been renewed for this long. */
export const takeoverMs = 5_000;
/** A lineage counts as checked for this long after the mirror's last record, plus the time for closing. */
export const checkedLineageMs: number = 2 * takeoverMs;
/** How often an idle mirror checks for a reset. Each check opens a session and wakes the standby's shards. */
export const idlePollMs = 10_000;
/** The closed revisions whose time is remembered. Above this, the oldest is forgotten. */
export const cutsMax = 1_024;
/** Revisions that are further ahead of their shard's time than this do not tell the time of a write. */
export const revisionLeadMsMax = 50;

/** A check of the lineage compares at least this much of the latest changes, if the source's log has them. */
export const lineageCheckBytes = 256 * 1024;
/** Each mark of a lineage is about this many times as far back as the next, so there are at most 27. */
export const lineageMarkSpacing = 4;
/** How often a check starts again because a store of the source has reconnected. It then fails. */
export const lineageChecksMax = 8;

/** The shards with which a standby is created. If the source has more, the standby splits as it grows. */
export const initialShardsMax = 1_024;

/** Transactions of the source are combined up to this size, which fits into one command. */
export const batchKeysMax = commandOpsMax;
export const batchBytesMax = 4 * 1024 * 1024;
/** Changes that are read while earlier ones are applied. The reader's last batch may exceed it. */
export const readAheadBytesMax = 16 * 1024 * 1024;
/** The writes that a copy has in flight. */
export const copyWritesMax = 4;
/** A range deletion of at most this many entries is applied atomically, as deletions of their keys. */
export const rangeKeysMax = 16_384;

/** A switchover stops the source's writes once a round of catching up has taken less than this. */
export const switchoverRoundMs = 1_000;
/** It stops them after this many rounds in any case. */
export const switchoverRoundsMax = 10;
/** How often a promotion starts again after a mirror has taken the claim at the same moment. */
export const promotionAttemptsMax = 3;
/** After a disaster, revisions continue this far above the estimate of the source's last revision. */
export const revisionMarginMs = 1_000;
