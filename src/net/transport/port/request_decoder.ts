import { type MethodDefinition, status, type StatusObject } from '@grpc/grpc-js';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { describeMemoryLack } from '../../../base/memory_account.js';
import { errorMessage } from '../../../base/thrown.js';
import { elementSize, type RequestBounds } from '../limits.js';
import { UndecodableRequest } from './deferred_request.js';
import { toErrorStatus } from './error_status.js';

export interface DecodedRequest {
  readonly request: object;
  /** The approximate memory of its bytes and its objects. */
  readonly memoryBytes: number;
}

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

export function describeExcess(limit: string): string {
  return `the request has more than ${limit}: split it into several requests`;
}

export function toTooLargeStatus(message: string): StatusObject {
  return toInvalidStatus('BATCH_TOO_LARGE', message);
}

function toInvalidStatus(reason: string, message: string): StatusObject {
  const metadata = { field: 'request', reason, retryable: 'false', may_be_applied: 'false' };
  return toErrorStatus(status.INVALID_ARGUMENT, message, { reason: 'INVALID_ARGUMENT', metadata });
}

class TooLargeError extends Error {}

/**
 * Counts what a generated decoder reads, at every level of a request. request_decoder.test.ts checks that it
 * sees each repeated field of the .proto files.
 */
class BoundedReader extends BinaryReader {
  readonly #bounds: RequestBounds;
  readonly #memoryBytesMax: number;
  #messages = 0;
  #strings = 0;
  #numbers = 0;
  #elements = 0;
  #depth = 0;

  constructor(bytes: Buffer, bounds: RequestBounds, memoryBytesMax: number) {
    super(bytes);
    this.#bounds = bounds;
    this.#memoryBytesMax = memoryBytesMax;
    const read = this.uint32;
    this.uint32 = () => {
      this.#countNumber();
      return read.call(this);
    };
  }

  get memoryBytes(): number {
    return this.len + this.#elements * elementSize.bytes;
  }

  /** The generated code keeps its depth in this property, and raises it at the start of each message. */
  get __tsProtoDecodeDepth(): number {
    return this.#depth;
  }

  set __tsProtoDecodeDepth(depth: number) {
    if (depth > this.#depth) this.#growTo(++this.#messages);
    this.#depth = depth;
  }

  override uint64(): bigint | string {
    this.#countNumber();
    return super.uint64();
  }

  override bytes(): ReturnType<BinaryReader['bytes']> {
    this.#growTo(++this.#strings / elementSize.strings);
    return super.bytes();
  }

  override string(strict?: boolean): string {
    this.#growTo(++this.#strings / elementSize.strings);
    return super.string(strict);
  }

  #countNumber(): void {
    if (++this.#numbers > this.#bounds.numbersMax) {
      throw new TooLargeError(describeExcess('the allowed number of elements'));
    }
    this.#growTo(this.#numbers / elementSize.numbers);
  }

  #growTo(elements: number): void {
    if (elements <= this.#elements) return;
    this.#elements = Math.ceil(elements);
    const { elementsMax } = this.#bounds;
    if (elements > elementsMax) throw new TooLargeError(describeExcess(`${elementsMax} elements`));
    if (this.memoryBytes > this.#memoryBytesMax) throw new TooLargeError(describeMemoryLack(this.#memoryBytesMax));
  }
}
