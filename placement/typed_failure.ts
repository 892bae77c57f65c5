import { abbreviateTexts } from '../src/base/abbreviate.js';
import { failedPrecondition, invalidArgument, type TypedError } from '../src/model/wire_errors.js';
import { quotedTextMax } from './limits.js';

/**
 * Carries a typed error up to the service, which returns it to the caller. It does not indicate a bug. Errors
 * quote their input, which protobuf does not bound, so their texts are abbreviated here.
 */
export class TypedFailure extends Error {
  override readonly name = 'TypedFailure';
  readonly typed: TypedError;

  constructor(typed: TypedError) {
    const bounded = abbreviateTexts(typed, quotedTextMax);
    super(bounded.message);
    this.typed = bounded;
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
