import { sharedClass } from '../base/shared_class.js';
import { redactSecrets } from '../base/redact.js';
import { permissionDenied } from '../base/wire_errors.js';
import type { Error as ErrorReply } from '../gen/skerry/v1/error.js';

/**
 * The codes of SkerryError. They are stable: programs switch over them.
 *
 * - INVALID_ARGUMENT: the request can never succeed; nothing was sent.
 * - DEADLINE_EXCEEDED: the operation timed out and did not take effect.
 * - UNDETERMINED: a write timed out or lost its session, and may or may not have taken effect.
 * - PLACEMENT_UNAVAILABLE: no placement member answered in time.
 * - CLIENT_OVERLOADED: too many operations wait in this client already, or too many writes to the shard ended
 *   without an answer.
 * - SERVER_BUSY: a store has too much to do for longer than the time that is left; it did not take effect.
 * - KEY_LOCKED: an unfinished transaction had the key; only as the cause of another error.
 * - PERMISSION_DENIED: the user lacks the grant that the message names; nothing took effect.
 * - UNAUTHENTICATED: the cluster wants a token or certificate that counts; nothing took effect.
 * - UNREADABLE: a stored key or value that this client cannot decode, or that the schema refuses.
 * - INTERNAL: an answer that this client does not understand.
 */
export type SkerryErrorCode =
  | 'INVALID_ARGUMENT'
  | 'DEADLINE_EXCEEDED'
  | 'UNDETERMINED'
  | 'ABORTED'
  | 'CLIENT_CLOSED'
  | 'CLIENT_OVERLOADED'
  | 'PLACEMENT_UNAVAILABLE'
  | 'STORE_UNAVAILABLE'
  | 'NOT_LEADER'
  | 'STALE_ROUTE'
  | 'SERVER_BUSY'
  | 'KEY_LOCKED'
  | 'DISK_FULL'
  | 'CLUSTER_MISMATCH'
  | 'KEYSPACE_NOT_FOUND'
  | 'SHARD_NOT_FOUND'
  | 'STORE_NOT_FOUND'
  | 'OPERATOR_NOT_FOUND'
  | 'ALREADY_EXISTS'
  | 'FAILED_PRECONDITION'
  | 'PERMISSION_DENIED'
  | 'UNAUTHENTICATED'
  | 'UNREADABLE'
  | 'INTERNAL';

interface SkerryErrorOptions {
  readonly cause?: unknown;
  readonly retryable?: boolean;
  readonly details?: Readonly<Record<string, unknown>>;
}

/** The one error of the client. */
export class SkerryError extends Error {
  override readonly name = 'SkerryError';
  /** What to do about each is in docs/guide.md. */
  readonly code: SkerryErrorCode;
  /** True: the same request may succeed later. */
  readonly retryable: boolean;
  /** Facts for programs: the reason of an invalid argument, ids, limits. */
  readonly details: Readonly<Record<string, unknown>>;

  constructor(code: SkerryErrorCode, message: string, options: SkerryErrorOptions = {}) {
    super(redactSecrets(message), options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.retryable = options.retryable ?? false;
    this.details = options.details ?? {};
  }
}
// @ts-expect-error Assigning to the class binding keeps the exported declaration a class.
SkerryError = sharedClass('SkerryError', SkerryError);

/** An argument that can never work. `reason` is stable, for example KEY_EMPTY or VALUE_TOO_LARGE. */
export function invalidArgument(field: string, reason: string, message: string): SkerryError {
  return new SkerryError('INVALID_ARGUMENT', message, { details: { field, reason } });
}

/** The typed error's detail as a flat record, for SkerryError.details. */
export function detailsOf(reply: ErrorReply): Record<string, unknown> {
  return reply.detail === undefined ? {} : { kind: reply.detail.$case, ...reply.detail.value };
}

/** Has a refusal say the name of its keyspace, if `about` has it: the keyspace itself, or a request. */
export function withKeyspaceName(reply: ErrorReply, about: object): ErrorReply {
  const name = 'keyspace' in about ? about.keyspace : 'name' in about ? about.name : undefined;
  if (reply.detail?.$case !== 'permissionDenied' || typeof name !== 'string') return reply;
  const { user, grant, keyspaceId } = reply.detail.value;
  return permissionDenied(user, grant, keyspaceId, `keyspace ${name}`);
}
