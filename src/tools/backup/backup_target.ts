/**
 * The storage for backups, which holds whole files by name. Names consist of letters, digits, `-`, `.` and
 * `/`.
 */
export interface BackupTarget {
  /** Atomically creates or replaces a file. Resolves once it is durable. */
  put(name: string, content: Buffer): Promise<void>;
  /** Returns the content of a file, or null if it does not exist. */
  get(name: string): Promise<Buffer | null>;
  /** Returns the sorted names of all files under a folder. */
  list(folder: string): Promise<string[]>;
  /** Removes a file. It succeeds even if the file does not exist. */
  remove(name: string): Promise<void>;
}

/**
 * The reasons why a backup cannot be created, read or restored:
 *
 *     PLACE       the backup location is invalid or inaccessible
 *     NOT_FOUND   the backup or keyspace does not exist
 *     DAMAGED     files of the backup are missing or corrupt
 *     RUNNING     another backup is in progress at the same location, or another restore of the keyspace
 *     CLOCK       the cluster's clock is behind the backup
 *     KEY         the encryption key is missing, invalid or wrong
 *     NO_HISTORY  a continuous backup has no change log to archive
 */
type BackupErrorCode = 'PLACE' | 'NOT_FOUND' | 'DAMAGED' | 'RUNNING' | 'CLOCK' | 'KEY' | 'NO_HISTORY';

export class BackupError extends Error {
  override readonly name = 'BackupError';
  readonly code: BackupErrorCode;

  constructor(code: BackupErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
  }
}
