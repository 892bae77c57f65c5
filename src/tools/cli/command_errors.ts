import { exitCodes } from '../../base/config/exit_codes.js';
import { BackupError } from '../backup/backup_target.js';
import { DirectoryInUseError } from '../../base/locks/directory_lock.js';
import { redactSecrets } from '../../base/redact.js';
import { errorMessage } from '../../base/thrown.js';
import { SkerryError, type SkerryErrorCode } from '../../client/index.js';

export { exitCodes };

const byCode: Readonly<Record<SkerryErrorCode, number>> = {
  INVALID_ARGUMENT: exitCodes.usage,
  KEYSPACE_NOT_FOUND: exitCodes.notFound,
  SHARD_NOT_FOUND: exitCodes.notFound,
  STORE_NOT_FOUND: exitCodes.notFound,
  OPERATOR_NOT_FOUND: exitCodes.notFound,
  DEADLINE_EXCEEDED: exitCodes.unavailable,
  PLACEMENT_UNAVAILABLE: exitCodes.unavailable,
  STORE_UNAVAILABLE: exitCodes.unavailable,
  NOT_LEADER: exitCodes.unavailable,
  STALE_ROUTE: exitCodes.unavailable,
  SERVER_BUSY: exitCodes.unavailable,
  KEY_LOCKED: exitCodes.unavailable,
  DISK_FULL: exitCodes.unavailable,
  QUOTA_EXCEEDED: exitCodes.conflict,
  CLIENT_OVERLOADED: exitCodes.unavailable,
  UNDETERMINED: exitCodes.undetermined,
  ALREADY_EXISTS: exitCodes.conflict,
  FAILED_PRECONDITION: exitCodes.conflict,
  CLUSTER_MISMATCH: exitCodes.failure,
  CLIENT_CLOSED: exitCodes.failure,
  ABORTED: exitCodes.failure,
  PERMISSION_DENIED: exitCodes.denied,
  UNAUTHENTICATED: exitCodes.denied,
  UNREADABLE: exitCodes.failure,
  INTERNAL: exitCodes.failure,
};

/** An error that ends a command with an exit code and a human-readable message. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  readonly exitCode: number;

  constructor(exitCode: number, message: string) {
    super(message);
    this.exitCode = exitCode;
  }
}

export function chooseExitCode(error: unknown): number {
  if (error instanceof CommandError) return error.exitCode;
  if (error instanceof DirectoryInUseError) return exitCodes.conflict;
  if (error instanceof BackupError && error.code === 'NOT_FOUND') return exitCodes.notFound;
  if (error instanceof BackupError && ['RUNNING', 'NO_HISTORY'].includes(error.code)) return exitCodes.conflict;
  return error instanceof SkerryError ? byCode[error.code] : exitCodes.failure;
}

/** Formats an error as one line, including its code if it is a SkerryError. */
export function describeError(error: unknown): string {
  return error instanceof SkerryError ? `${error.message} [${error.code}]` : redactSecrets(errorMessage(error));
}

/**
 * Formats the error that ends a command. A server's message can quote any user, so it is one line. Other errors can
 * list several problems, which are indented so that none looks like a result.
 */
export function listErrorLines(error: unknown): string[] {
  const text = `error: ${describeError(error)}`;
  return error instanceof SkerryError ? [text] : text.replaceAll('\n', '\n  ').split('\n');
}

/** Formats an error for `--output json`. Errors other than SkerryError use the name of their exit code. */
export function errorJson(error: unknown): object {
  const exitCode = chooseExitCode(error);
  const name = Object.entries(exitCodes).find(([, code]) => code === exitCode)?.[0] ?? 'failure';
  const code = error instanceof SkerryError ? error.code : name.replace(/[A-Z]/g, '_$&').toUpperCase();
  const reason = error instanceof SkerryError ? error.details['reason'] : undefined;
  const described = { code, message: redactSecrets(errorMessage(error)), exitCode };
  return { error: reason === undefined ? described : { ...described, reason } };
}
