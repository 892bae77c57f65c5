import { sharedClass } from '../base/shared_class.js';
import { redactSecrets } from '../base/redact.js';
import { permissionDenied } from '../model/wire_errors.js';
import type { Error as ErrorReply } from '../gen/skerry/v1/error.js';
import type { SkerryErrorDetails } from './error_details.js';

/**
 * The error codes of SkerryError. They are stable, so programs can switch on them.
 *
 * - INVALID_ARGUMENT: the request can never succeed, and had no effect.
 * - DEADLINE_EXCEEDED: the operation timed out and was not applied.
 * - UNDETERMINED: a write timed out or lost its session, and may or may not have been applied.
 * - PLACEMENT_UNAVAILABLE: no placement member responded in time.
 * - CLIENT_OVERLOADED: calls keep arriving faster than they are served, too many are queued in this client,
 *   or too many writes to the shard got no response.
 * - SERVER_BUSY: a store is overloaded or the keyspace has reached its rate limit, and the retry delay
 *   exceeds the time left. Nothing was applied.
 * - QUOTA_EXCEEDED: the keyspace has reached its storage quota, and the write would add data. Nothing was
 *   applied.
 * - KEY_LOCKED: an unfinished transaction had locked the key. It occurs only as the cause of another error.
 * - PERMISSION_DENIED: the user lacks the grant that the message names. Nothing was applied.
 * - UNAUTHENTICATED: the cluster requires a valid token or certificate. Nothing was applied.
 * - UNREADABLE: the client cannot decode a stored key or value, or the value does not match the schema.
 * - INTERNAL: the client cannot interpret a response.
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
  | 'QUOTA_EXCEEDED'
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

/** A union with one member for each code, so that a test of `code` narrows `details`. */
type ErrorByCode = { [Code in SkerryErrorCode]: SkerryError<Code> }[SkerryErrorCode];

/** Only the prototype of SkerryError itself has an unconstrained code. A subclass keeps its own type. */
type Narrowed<Instance extends { code: unknown }> = unknown extends Instance['code'] ? ErrorByCode : Instance;

/** The only error type that the client throws. After `instanceof`, a test of `code` narrows `details`. */
export class SkerryError<Code extends SkerryErrorCode = SkerryErrorCode> extends Error {
  declare static [Symbol.hasInstance]: <Instance extends { code: unknown }>(
    this: { prototype: Instance },
    value: unknown,
  ) => value is Narrowed<Instance>;

  override readonly name = 'SkerryError';
  /** The kind of error. docs/errors.md explains how to handle each code. */
  readonly code: Code;
  /** Whether the same request may succeed if it is retried later. */
  readonly retryable: boolean;
  /** Machine-readable details, such as ids, limits, or the reason why an argument is invalid. */
  readonly details: SkerryErrorDetails[Code];

  constructor(code: SkerryErrorCode, message: string, options: SkerryErrorOptions = {}) {
    super(redactSecrets(message), options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code as Code;
    this.retryable = options.retryable ?? false;
    this.details = options.details ?? {};
  }
}
// @ts-expect-error Assigning to the class binding keeps the exported declaration a class.
SkerryError = sharedClass('SkerryError', SkerryError);

export function hasErrorCode(error: unknown, ...codes: SkerryErrorCode[]): error is SkerryError {
  return error instanceof SkerryError && codes.includes(error.code);
}

/** Returns a handler for catch() that turns the errors with these codes into null, and rethrows others. */
export function nullOn(...codes: SkerryErrorCode[]): (error: unknown) => null {
  return (error) => {
    if (hasErrorCode(error, ...codes)) return null;
    throw error;
  };
}

/** Creates an INVALID_ARGUMENT error. `reason` is stable, for example KEY_EMPTY or VALUE_TOO_LARGE. */
export function invalidArgument(field: string, reason: string, message: string): SkerryError {
  return new SkerryError('INVALID_ARGUMENT', message, { details: { field, reason } });
}

/** Creates the error for a call whose signal was aborted. `cause` is the reason of the signal. */
export function abortedError(cause: unknown, details: SkerryErrorDetails['ABORTED'] = {}): SkerryError {
  return new SkerryError('ABORTED', 'aborted by the caller', { cause, details });
}

export function closedError(message = 'the client was closed'): SkerryError {
  return new SkerryError('CLIENT_CLOSED', message);
}

/** Flattens the detail of an error reply into a record for SkerryError.details. */
export function flattenDetails(reply: ErrorReply): Record<string, unknown> {
  return reply.detail === undefined ? {} : { kind: reply.detail.$case, ...reply.detail.value };
}

/** Adds the keyspace name to a permission error, if `subject` (a keyspace or a request) contains the name. */
export function withKeyspaceName(reply: ErrorReply, subject: object): ErrorReply {
  const name = 'keyspace' in subject ? subject.keyspace : 'name' in subject ? subject.name : undefined;
  if (reply.detail?.$case !== 'permissionDenied' || typeof name !== 'string') return reply;
  const { user, grant, keyspaceId } = reply.detail.value;
  return permissionDenied(user, grant, keyspaceId, `keyspace ${name}`);
}
