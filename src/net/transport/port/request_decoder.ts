import { type MethodDefinition, status, type StatusObject } from '@grpc/grpc-js';
import { errorMessage } from '../../../base/thrown.js';
import { BoundedReader, describeExcess, TooLargeError } from '../bounded_reader.js';
import type { RequestBounds } from '../limits.js';
import { type DecodedRequest, UndecodableRequest } from './deferred_request.js';
import { toErrorStatus } from './error_status.js';

/** Decodes a request, and stops as soon as it exceeds a bound or needs more than `memoryBytesMax`. */
export function decodeRequest(
  method: Pick<MethodDefinition<unknown, object>, 'requestDeserialize'>,
  bytes: Buffer,
  bounds: RequestBounds,
  memoryBytesMax: number,
): DecodedRequest | UndecodableRequest {
  try {
    if (bytes.length > bounds.bytesMax) throw new TooLargeError(describeExcess(`${bounds.bytesMax} bytes`));
    const reader = new BoundedReader(bytes, bounds, memoryBytesMax);
    // Generated decoders also accept a reader. A pass-through decoder returns the reader unchanged, and its
    // bytes are decoded elsewhere.
    const request = Reflect.apply(method.requestDeserialize, method, [reader]) as object;
    return { request: request === reader ? bytes : request, memoryBytes: reader.memoryBytes };
  } catch (error) {
    // grpc-js would report an exception as INTERNAL, which leaves the outcome of a write unknown.
    if (error instanceof TooLargeError) return new UndecodableRequest(toTooLargeStatus(error.message));
    const message = `the request is malformed, or has an integer above 2^53 - 1: ${errorMessage(error)}`;
    return new UndecodableRequest(toInvalidStatus('MALFORMED', message));
  }
}

export function toTooLargeStatus(message: string): StatusObject {
  return toInvalidStatus('BATCH_TOO_LARGE', message);
}

function toInvalidStatus(reason: string, message: string): StatusObject {
  const metadata = { field: 'request', reason, retryable: 'false', may_be_applied: 'false' };
  return toErrorStatus(status.INVALID_ARGUMENT, message, { reason: 'INVALID_ARGUMENT', metadata });
}
