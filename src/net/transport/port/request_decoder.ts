import { type MethodDefinition, status, type StatusObject } from '@grpc/grpc-js';
import { runSlice, type Sliced, sliceWorkMax } from '../../../base/slices.js';
import { errorMessage } from '../../../base/thrown.js';
import { BoundedReader, describeExcess, TooLargeError } from '../bounded_reader.js';
import type { RequestBounds } from '../limits.js';
import { type DecodedRequest, UndecodableRequest } from './deferred_request.js';
import { toErrorStatus } from './error_status.js';
import { decodeSliced, type MessageLayout } from './sliced_decoder.js';

/** Decodes a request, and stops as soon as it exceeds a bound or needs more than `memoryBytesMax`. */
export function decodeRequest(
  method: Pick<MethodDefinition<unknown, object>, 'requestDeserialize'>,
  bytes: Buffer,
  bounds: RequestBounds,
  memoryBytesMax: number,
): DecodedRequest | UndecodableRequest {
  try {
    checkSize(bytes, bounds);
    const reader = new BoundedReader(bytes, bounds, memoryBytesMax);
    // Generated decoders also accept a reader. A pass-through decoder returns the reader unchanged, and its
    // bytes are decoded elsewhere.
    const request = Reflect.apply(method.requestDeserialize, method, [reader]) as object;
    return { request: request === reader ? bytes : request, memoryBytes: reader.memoryBytes };
  } catch (error) {
    return toUndecodable(error);
  }
}

/** Like decodeRequest(), for a request that may take several turns of the event loop. */
export class LargeRequest {
  readonly #reader: BoundedReader;
  readonly #work: Sliced<object>;

  constructor(layout: MessageLayout, bytes: Buffer, bounds: RequestBounds, memoryBytesMax: number) {
    const reader = (this.#reader = new BoundedReader(bytes, bounds, memoryBytesMax));
    this.#work = (function* (): Sliced<object> {
      checkSize(bytes, bounds);
      return yield* decodeSliced(reader, bytes.length, layout);
    })();
  }

  /** The memory of its bytes, and of the objects that have been decoded so far. */
  get memoryBytes(): number {
    return this.#reader.memoryBytes;
  }

  /** Returns null if more slices must follow. */
  decodeSlice(): DecodedRequest | UndecodableRequest | null {
    try {
      const step = runSlice(this.#work, sliceWorkMax);
      return step.done === true ? { request: step.value, memoryBytes: this.memoryBytes } : null;
    } catch (error) {
      return toUndecodable(error);
    }
  }
}

function checkSize(bytes: Buffer, { bytesMax }: RequestBounds): void {
  if (bytes.length > bytesMax) throw new TooLargeError(describeExcess(`${bytesMax} bytes`));
}

/** grpc-js would report an exception as INTERNAL, which leaves the outcome of a write unknown. */
function toUndecodable(error: unknown): UndecodableRequest {
  if (error instanceof TooLargeError) return new UndecodableRequest(toTooLargeStatus(error.message));
  const message = `the request is malformed, or has an integer above 2^53 - 1: ${errorMessage(error)}`;
  return new UndecodableRequest(toInvalidStatus('MALFORMED', message));
}

export function toTooLargeStatus(message: string): StatusObject {
  return toInvalidStatus('BATCH_TOO_LARGE', message);
}

function toInvalidStatus(reason: string, message: string): StatusObject {
  const metadata = { field: 'request', reason, retryable: 'false', may_be_applied: 'false' };
  return toErrorStatus(status.INVALID_ARGUMENT, message, { reason: 'INVALID_ARGUMENT', metadata });
}
