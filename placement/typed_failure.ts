import { failedPrecondition, invalidArgument, type TypedError } from '../src/model/wire_errors.js';

/** Carries a typed error up to the service, which returns it to the caller. It does not indicate a bug. */
export class TypedFailure extends Error {
  override readonly name = 'TypedFailure';
  readonly typed: TypedError;

  constructor(typed: TypedError) {
    super(typed.message);
    this.typed = typed;
  }

  /** Returns the same error, with a message that begins with its subject. */
  about(subject: string): TypedFailure {
    return new TypedFailure({ ...this.typed, message: `${subject}: ${this.message}` });
  }
}

/** @throws TypedFailure InvalidArgument that names the field */
export function rejectArgument(field: string, reason: string, message?: string): never {
  throw new TypedFailure(invalidArgument(field, reason, message));
}

/**
 * Rejects a request that is not valid in the current state.
 * @throws TypedFailure FailedPrecondition
 */
export function rejectPrecondition(reason: string, message: string, storeIds?: readonly number[]): never {
  throw new TypedFailure(failedPrecondition(reason, message, storeIds));
}
