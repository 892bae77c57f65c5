/** Limits of the CLI. */

/** The operations that an import keeps in flight, which is enough to send full frames to every store. */
export const transferInFlightMax = 2_048;
/** The writes that an import keeps in flight at first. It adds one for each write that is fast. */
export const importFirstWindow = 64;
/** An import halves its writes in flight when one takes this long, which is well before their deadline. */
export const importSlowWriteMs = 1_000;
/** The delay before an import sends a rejected write again. */
export const importRetryMs = 100;
/** An import fails when the cluster has rejected all of its writes for this long. */
export const importRejectedMsMax = 60_000;
/** The value bytes that an import keeps in flight. The client rejects writes when 256 MiB are waiting. */
export const importBytesInFlightMax = 32 * 1024 * 1024;
/** The memory for the keys among which an import looks for duplicates. It holds about a million short keys. */
export const importKeyBytesTrackedMax = 64 * 1024 * 1024;
/** The line numbers or field names that one line of an import's report lists. */
export const importReportItemsMax = 10;
/** The lines that may precede the header of a CSV file. */
export const csvTitleLinesMax = 50;
/** The cells in one row of a CSV file. A spreadsheet has at most 16,384 columns. */
export const csvCellsMax = 65_536;
/** The characters at the start of a CSV file in which its header is searched. */
export const csvHeadCharactersMax = 256 * 1024;
/** The longest line of an import: the largest key and value in base64, plus the field names. */
export const importLineBytesMax = 12 * 1024 * 1024;
/** The page size of an export, in rows. */
export const exportPageRows = 2_000;
/** The shards that `shard verify` requests concurrently. Placement checks fewer at a time and queues the rest. */
export const verifyInFlightMax = 8;
/** The bytes of a key that `store inspect` shows as text. The JSON output has the whole key. */
export const keyPreviewBytesMax = 64;
/** The most shards that one line about corruption lists. The shard table shows all of them. */
export const damagedShardsShownMax = 32;
/** The grace period of a command that lost its lock, as a fraction of the TTL. It is half of the time left. */
export const lockKillShare = 0.125;
/** The longest validity of a certificate, in days. X.509 has no dates after the year 9999. */
export const certificateDaysMax = 2_500_000;
/** How often a job's processes are polled while it ends. Only a direct child's exit causes a notification. */
export const jobPollMs = 100;
/** How often the processes of a running job are recorded, on a terminal. */
export const jobScanMs = 1_000;
/** The shards that a backup reads concurrently. Four keep three stores busy without saturating them. */
export const backupParallelDefault = 4;
/** How often a drain's progress is polled, in milliseconds. The placement service sends no notification. */
export const drainCheckMs = 500;
/** How long `cluster wait` waits by default, in milliseconds. */
export const replicationWaitMsDefault = 600_000;
/** How often `cluster wait` polls, in milliseconds. Stores report to placement at this interval by default. */
export const replicationPollMs = 1_000;
/** The consecutive polls that must find no problem. A single one may still show the state before a restart. */
export const replicationStablePolls = 4;
/** The log entries that a placement member may lack and still count as caught up, since writes continue. */
export const memberLagEntriesMax = 100;
/** How many times `cluster repair-time` attempts the repair while shards are still ahead. */
export const timeRepairAttemptsMax = 5;
/** The pause before each repetition, in milliseconds. It allows for an election. */
export const timeRepairPauseMs = 2_000;
/** The characters that an export writes to its file in one system call. */
export const exportChunkCharacters = 64 * 1024;
/** How long `kv delete --prefix` waits for the revision that it prints. It needs a response from every shard. */
export const undoLookupMs = 2_000;
/** How often `store drain --wait` reports its progress, in milliseconds. */
export const drainReportMs = 3_000;

/** The servers that `skerry debug bundle` inspects concurrently. */
export const inspectionsAtOnceMax = 64;
