import { ServerInterceptingCall, type ServerInterceptor, type ServiceDefinition, status } from '@grpc/grpc-js';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { openRequestsBytesMax, requestNumbersMax, streamedNumbersMax } from '../limits.js';

/** Rejects requests that have too many elements. The generated decoders impose no limit of their own. */
export function limitRequests(definition: ServiceDefinition): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const numbersMax = method.requestStream ? streamedNumbersMax : requestNumbersMax;
    const requestDeserialize = (bytes: Buffer): object => {
      const reader = new BoundedReader(bytes, numbersMax);
      // Generated decoders also accept a reader. A pass-through decoder returns the reader unchanged, and its
      // bytes are decoded elsewhere.
      const request = Reflect.apply(method.requestDeserialize, method, [reader]) as object;
      if (request === reader) return bytes;
      memoryEstimates.set(request, bytes.length + (numbersMax - reader.left) * bytesPerNumber);
      return request;
    };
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
    if (--this.left < 0) throw new Error('the request has too many elements');
  }
}

/**
 * Rejects new requests while the requests of open calls use too much memory, and drops responses while too
 * many are unsent. This protects against clients that never finish their calls or never read.
 */
export function limitOpenCalls(bytesMax = openRequestsBytesMax): ServerInterceptor {
  let openBytes = 0;
  let responseBytes = 0;
  class CountedCall extends ServerInterceptingCall {
    readonly #isUnary: boolean;
    #waiting = 0;

    constructor(call: ConstructorParameters<typeof ServerInterceptingCall>[0], isUnary: boolean) {
      super(call);
      this.#isUnary = isUnary;
    }

    override sendMessage(response: object, sent: () => void): void {
      if (!this.#isUnary) {
        super.sendMessage(response, sent);
        return;
      }
      if (responseBytes > bytesMax) {
        // UNKNOWN instead of RESOURCE_EXHAUSTED, because the request may already have been applied.
        this.sendStatus({
          code: status.UNKNOWN,
          details: 'response dropped under load; the request may have been applied',
        });
        return;
      }
      super.sendMessage(response, () => {
        this.#free();
        sent();
      });
      this.#waiting = memoryEstimates.get(response) ?? 0;
      responseBytes += this.#waiting;
    }

    #free(): void {
      responseBytes -= this.#waiting;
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
          const bytes = memoryEstimates.get(request) ?? 0;
          own += bytes;
          openBytes += bytes;
          // A request must leave as much memory free as it uses, so large requests are rejected before small
          // ones.
          if (bytes <= bytesMax - openBytes) handler?.onReceiveMessage(request);
          else this.sendStatus({ code: status.RESOURCE_EXHAUSTED, details: 'too many large requests: try again' });
        },
        onReceiveHalfClose: () => handler?.onReceiveHalfClose(),
        onCancel: () => {
          openBytes -= own;
          own = 0;
          this.#free();
          handler?.onCancel();
          handler = null;
        },
      });
    }
  }
  return ({ requestStream, responseStream }, call) =>
    requestStream ? new ServerInterceptingCall(call) : new CountedCall(call, !responseStream);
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
