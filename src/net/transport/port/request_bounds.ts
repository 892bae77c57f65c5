import {
  ServerInterceptingCall,
  type ServerInterceptor,
  type ServiceDefinition,
  status,
  type StatusObject,
} from '@grpc/grpc-js';
import { BinaryReader, WireType } from '@bufbuild/protobuf/wire';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { frameBytesMax } from '../../../base/limits.js';
import { errorMessage } from '../../../base/thrown.js';
import { type RequestBounds, requestNumbersMax, smallResponseBytesMax, streamedNumbersMax } from '../limits.js';
import { DeferredRequest, isDeferred, UndecodableRequest } from './deferred_request.js';
import { toErrorStatus } from './error_status.js';

/**
 * Rejects requests that have too many elements or cannot be decoded. The generated decoders impose no limit
 * of their own. The server needs limitOpenCalls(), which sends the rejections.
 */
export function limitRequests(definition: ServiceDefinition, bounds?: RequestBounds): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const numbersMax = method.requestStream ? streamedNumbersMax : (bounds?.numbersMax ?? requestNumbersMax);
    const decode = (bytes: Buffer): object => {
      if (bounds === undefined && bytes.length > frameBytesMax) throw new TooLargeError(`${frameBytesMax} bytes`);
      const fields = bounds === undefined ? null : countFields(bytes, bounds.fieldsMax);
      const reader = new BoundedReader(bytes, numbersMax);
      // Generated decoders also accept a reader. A pass-through decoder returns the reader unchanged, and its
      // bytes are decoded elsewhere.
      const request = Reflect.apply(method.requestDeserialize, method, [reader]) as object;
      if (request === reader) return bytes;
      const objectBytes = fields === null ? (numbersMax - reader.left) * bytesPerNumber : fields * bytesPerField;
      memoryEstimates.set(request, bytes.length + objectBytes);
      return request;
    };
    const decodeOrReject = (bytes: Buffer): object => {
      try {
        return decode(bytes);
      } catch (error) {
        // grpc-js would report an exception as INTERNAL, which leaves the outcome of a write unknown.
        return toUndecodable(error);
      }
    };
    const requestDeserialize = isDeferred(method)
      ? (bytes: Buffer): object => new DeferredRequest(bytes.length, () => decodeOrReject(bytes))
      : decodeOrReject;
    const responseSerialize = (response: object): Buffer => {
      const bytes = method.responseSerialize(response);
      memoryEstimates.set(response, bytes.length);
      return bytes;
    };
    return [name, { ...method, requestDeserialize, responseSerialize }] as const;
  });
  return Object.fromEntries(methods);
}

/** The approximate memory in bytes of each decoded request and each encoded response. */
const memoryEstimates = new WeakMap<object, number>();
const bytesPerNumber = 128;
export const bytesPerField = 512;

class TooLargeError extends Error {
  constructor(limit: string) {
    super(`the request has more than ${limit}: split it into several requests`);
  }
}

/** Returns what takes the place of a request, until limitOpenCalls() has sent its status. */
function toUndecodable(error: unknown): UndecodableRequest {
  const [reason, message] =
    error instanceof TooLargeError
      ? ['BATCH_TOO_LARGE', error.message]
      : ['MALFORMED', `the request is malformed, or has an integer above 2^53 - 1: ${errorMessage(error)}`];
  const metadata = { field: 'request', reason, retryable: 'false', may_be_applied: 'false' };
  return new UndecodableRequest(
    toErrorStatus(status.INVALID_ARGUMENT, message, { reason: 'INVALID_ARGUMENT', metadata }),
  );
}

/** Counts the fields at the top level without allocating anything for them. */
function countFields(bytes: Buffer, fieldsMax: number): number {
  const reader = new BinaryReader(bytes);
  let fields = 0;
  while (reader.pos < reader.len) {
    if (++fields > fieldsMax) throw new TooLargeError(`${fieldsMax} elements`);
    const [number, type] = reader.tag();
    // A group can contain any number of fields, and proto3 has none.
    if (type === WireType.StartGroup) throw new Error(`field ${number} is a group`);
    reader.skip(type, number);
  }
  return fields;
}

/** The memory of a request that is too small to exceed a bound. @throws Error if it is malformed */
export function estimateSmallRequest(bytes: Buffer): number {
  return bytes.length + countFields(bytes, Infinity) * bytesPerField;
}

/** It has UNKNOWN instead of RESOURCE_EXHAUSTED, because the request may already have been applied. */
export const droppedResponse = {
  code: status.UNKNOWN,
  details: 'response dropped under load; the request may have been applied',
} as const;

function busyStatus(): StatusObject {
  const metadata = { limit: 'open_requests', retryable: 'true', may_be_applied: 'false' };
  const message = 'too many large requests: try again';
  return toErrorStatus(status.RESOURCE_EXHAUSTED, message, { reason: 'SERVER_BUSY', metadata });
}

class BoundedReader extends BinaryReader {
  left: number;

  constructor(bytes: Buffer, numbersMax: number) {
    super(bytes);
    this.left = numbersMax;
    const read = this.uint32;
    this.uint32 = () => {
      this.#count();
      return read.call(this);
    };
  }

  override uint64(): bigint | string {
    this.#count();
    return super.uint64();
  }

  #count(): void {
    if (--this.left < 0) throw new TooLargeError('the allowed number of elements');
  }
}

type ServerMethod = Parameters<ServerInterceptor>[0];

/**
 * Rejects large requests while the requests of open calls use too much memory, and drops large responses
 * while too many are unsent. This protects against clients that never finish their calls or never read.
 */
export function limitOpenCalls(requests: MemoryAccount, responses: MemoryAccount): ServerInterceptor {
  class CountedCall extends ServerInterceptingCall {
    readonly #method: ServerMethod;
    #waiting = 0;

    constructor(call: ConstructorParameters<typeof ServerInterceptingCall>[0], method: ServerMethod) {
      super(call);
      this.#method = method;
    }

    override sendMessage(response: object, sent: () => void): void {
      if (this.#method.responseStream) {
        super.sendMessage(response, sent);
        return;
      }
      if (responses.freeBytes < 0 && this.#method.responseSerialize(response).length > smallResponseBytesMax) {
        this.sendStatus(droppedResponse);
        return;
      }
      super.sendMessage(response, () => {
        this.#free();
        sent();
      });
      this.#waiting = memoryEstimates.get(response) ?? 0;
      responses.add(this.#waiting);
    }

    #free(): void {
      responses.add(-this.#waiting);
      this.#waiting = 0;
    }

    override start(listener: Parameters<ServerInterceptingCall['start']>[0]): void {
      let own = 0;
      // The listener retains the request, so it is released on cancellation. A client may leave its stream
      // open after the call has finished.
      let handler: typeof listener | null = listener;
      super.start({
        onReceiveMetadata: (metadata) => handler?.onReceiveMetadata(metadata),
        onReceiveMessage: (request: object) => {
          if (request instanceof UndecodableRequest) {
            this.sendStatus(request.status);
            return;
          }
          const bytes = memoryEstimates.get(request) ?? 0;
          own += bytes;
          requests.add(bytes);
          if (requests.isFairShare(bytes)) handler?.onReceiveMessage(request);
          else this.sendStatus(busyStatus());
        },
        onReceiveHalfClose: () => handler?.onReceiveHalfClose(),
        onCancel: () => {
          requests.add(-own);
          own = 0;
          this.#free();
          handler?.onCancel();
          handler = null;
        },
      });
    }
  }
  return (method, call) => (method.requestStream ? rejectUndecodable(call) : new CountedCall(call, method));
}

function rejectUndecodable(call: Parameters<ServerInterceptor>[1]): ServerInterceptingCall {
  const onReceiveMessage = (request: object, next: (request: object) => void): void =>
    request instanceof UndecodableRequest ? call.sendStatus(request.status) : next(request);
  return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMessage }) });
}

/**
 * Limits the memory of the health and reflection services. `services` lists the known health service names.
 */
export function limitHealthAndReflection(services: readonly string[]): ServerInterceptor {
  return ({ path }, call) => {
    if (path.startsWith('/grpc.reflection.')) return new PacedCall(call);
    if (path !== '/grpc.health.v1.Health/Watch') return new ServerInterceptingCall(call);
    // The health service stores each watched name forever, so all unknown names are mapped to one.
    const onReceiveMessage = (request: { service: string }, next: (request: { service: string }) => void): void =>
      next(services.includes(request.service) ? request : { service: 'unknown' });
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMessage }) });
  };
}

/**
 * Reads the next request only after the previous response was sent. Reflection has no backpressure itself.
 */
class PacedCall extends ServerInterceptingCall {
  #responseSent = Promise.resolve();

  override startRead(): void {
    void this.#responseSent.then(() => super.startRead());
  }

  override sendMessage(message: unknown, sent: () => void): void {
    this.#responseSent = new Promise((resolve) => {
      super.sendMessage(message, () => {
        sent();
        resolve();
      });
    });
  }
}
