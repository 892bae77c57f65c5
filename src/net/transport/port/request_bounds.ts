import {
  ServerInterceptingCall,
  type ServerInterceptor,
  type ServiceDefinition,
  status,
  type StatusObject,
} from '@grpc/grpc-js';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realTimers } from '../../../base/real_time.js';
import { type RequestBounds, smallResponseBytesMax, usualRequestBounds } from '../limits.js';
import { DeferredRequest, isDeferred, UndecodableRequest } from './deferred_request.js';
import { toErrorStatus } from './error_status.js';
import { decodeRequest, LargeRequest } from './request_decoder.js';
import { slicedLayouts } from './sliced_decoder.js';
import { limitStreamRequests } from './stream_requests.js';

/** A request of this size has at most about one slice of mutations. */
const unslicedBytesMax = 64 * 1024;

/**
 * Rejects requests that have too many elements or cannot be decoded. The generated decoders impose no limit
 * of their own. The server needs limitOpenCalls(), which sends the rejections.
 */
export function limitRequests(
  definition: ServiceDefinition,
  bounds?: RequestBounds,
  requests?: MemoryAccount,
): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const methodBounds = bounds ?? usualRequestBounds[method.requestStream ? 'streamed' : 'single'];
    const layout = slicedLayouts.get(method.path);
    const decodeOrReject = (bytes: Buffer): object => {
      const memoryBytesMax = requests?.requestBytesMax ?? Infinity;
      if (layout !== undefined && bytes.length > unslicedBytesMax) {
        return new LargeRequest(layout, bytes, methodBounds, memoryBytesMax);
      }
      const decoded = decodeRequest(method, bytes, methodBounds, memoryBytesMax);
      if (decoded instanceof UndecodableRequest) return decoded;
      memoryEstimates.set(decoded.request, decoded.memoryBytes);
      return decoded.request;
    };
    const defer = (bytes: Buffer): object =>
      new DeferredRequest(bytes.length, isDeferred(method), () => decodeRequest(method, bytes, methodBounds, Infinity));
    const requestDeserialize = method.requestStream ? defer : decodeOrReject;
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
      const charge = (bytes: number): boolean => {
        own += bytes;
        requests.add(bytes);
        const isAdmitted = requests.admit(this, own);
        if (!isAdmitted) this.sendStatus(busyStatus());
        return isAdmitted;
      };
      // The call is not read meanwhile, so the end of its input cannot overtake the request.
      const decodeSlice = (large: LargeRequest, chargedBytes: number): void => {
        if (handler === null) return;
        const decoded = large.decodeSlice();
        const { memoryBytes } = large;
        if (decoded instanceof UndecodableRequest) this.sendStatus(decoded.status);
        else if (!charge(memoryBytes - chargedBytes)) return;
        else if (decoded === null) realTimers.immediate(() => decodeSlice(large, memoryBytes));
        else handler.onReceiveMessage(decoded.request);
      };
      super.start({
        onReceiveMetadata: (metadata) => handler?.onReceiveMetadata(metadata),
        onReceiveMessage: (request: object) => {
          if (request instanceof UndecodableRequest) this.sendStatus(request.status);
          else if (request instanceof LargeRequest) decodeSlice(request, 0);
          else if (handler !== null && charge(memoryEstimates.get(request) ?? 0)) handler.onReceiveMessage(request);
        },
        onReceiveHalfClose: () => handler?.onReceiveHalfClose(),
        onCancel: () => {
          requests.add(-own);
          requests.dismiss(this);
          own = 0;
          this.#free();
          handler?.onCancel();
          handler = null;
        },
      });
    }
  }
  const limitStream = limitStreamRequests(requests);
  return (method, call) => (method.requestStream ? limitStream(call) : new CountedCall(call, method));
}

/** Limits the memory of the health and reflection services. `services` lists the known health service names. */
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

/** Reads the next request only after the previous response was sent. Reflection has no backpressure itself. */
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
