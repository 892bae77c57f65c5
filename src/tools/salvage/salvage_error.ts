/**
 * Why a salvage cannot run:
 *
 *     NOT_FOUND   a path is not a data directory
 *     IN_USE      a server is running in a directory
 *     INVALID     the directories do not belong together, or an output would be inside one of them
 *     UNREADABLE  no store can be read, or a directory has a format of a later release
 */
export type SalvageErrorCode = 'NOT_FOUND' | 'IN_USE' | 'INVALID' | 'UNREADABLE';

export class SalvageError extends Error {
  override readonly name = 'SalvageError';
  readonly code: SalvageErrorCode;

  constructor(code: SalvageErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}
