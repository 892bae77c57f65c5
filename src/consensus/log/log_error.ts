/** Why a log cannot be opened, or why a call to it failed. */
export type RaftLogErrorCode =
  | 'closed' // the log was closed
  | 'failed' // a write or a sync failed earlier; the process must exit
  | 'fileLost' // a file was deleted or replaced while the log was open
  | 'full' // the size limit was reached and nothing was written; compact or drop groups
  | 'noLog' // the directory to inspect holds no Raft log
  | 'segmentMissing' // a segment that the log needs does not exist
  | 'segmentForeign' // a segment was renamed or truncated, or belongs to another log
  | 'segmentHeaderDamaged' // both copies of a segment header are corrupt
  | 'formatVersion' // the log has a format that this version of Skerry cannot read
  | 'entryDamaged' // an entry on disk does not match its checksum
  | 'entriesGone'; // the requested entries are not in the log

/** An error of the Raft log. `code` is stable, but the message may change. */
export class RaftLogError extends Error {
  override readonly name = 'RaftLogError';
  readonly code: RaftLogErrorCode;

  constructor(code: RaftLogErrorCode, message: string, options?: { cause: unknown }) {
    super(message, options);
    this.code = code;
  }
}
