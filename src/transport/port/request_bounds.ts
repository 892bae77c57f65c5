import { ServerInterceptingCall, type ServerInterceptor, type ServiceDefinition, status } from '@grpc/grpc-js';
import { BinaryReader } from '@bufbuild/protobuf/wire';
import { openRequestsBytesMax, requestNumbersMax, streamedNumbersMax } from '../limits.js';

/** Refuses requests with more elements than any needs. The generated decoders take as many as fit. */
export function boundRequests(definition: ServiceDefinition): ServiceDefinition {
  const methods = Object.entries(definition).map(([name, method]) => {
    const numbersMax = method.requestStream ? streamedNumbersMax : requestNumbersMax;
    const requestDeserialize = (bytes: Buffer): object => {
      const reader = new BoundedReader(bytes, numbersMax);
      // Generated code also reads from a reader. What comes back as it went in is decoded elsewhere.
      const request = Reflect.apply(method.requestDeserialize, method, [reader]) as object;
      if (request === reader) return bytes;
      memoryOf.set(request, bytes.length + (numbersMax - reader.left) * bytesPerNumber);
      return request;
    };
    const responseSerialize = (answer: object): Buffer => {
      const bytes = method.responseSerialize(answer);
      memoryOf.set(answer, bytes.length);
      return bytes;
    };
    return [name, { ...method, requestDeserialize, responseSerialize }] as const;
  });
  return Object.fromEntries(methods);
}

/** About what a decoded request takes, or an answer that is sent, bytes. */
const memoryOf = new WeakMap<object, number>();
const bytesPerNumber = 128;

class BoundedReader extends BinaryReader {
  left: number;

  constructor(bytes: Buffer, numbersMax: number) {
    super(bytes);
    this.left = numbersMax;
    const read = this.uint32;
    this.uint32 = () => {
      this.count();
      return read.call(this);
    };
  }

  override uint64(): bigint | string {
    this.count();
    return super.uint64();
  }

  private count(): void {
    if (--this.left < 0) throw new Error('a request with too many elements');
  }
}

/**
 * Refuses requests while those of open calls take too much memory, and answers while too many wait: a client
 * may never end its call, or read nothing.
 */
export function boundOpenCalls(bytesMax = openRequestsBytesMax): ServerInterceptor {
  let openBytes = 0;
  let answerBytes = 0;
  class CountedCall extends ServerInterceptingCall {
    private readonly hasOneAnswer: boolean;
    private waiting = 0;

    constructor(call: ConstructorParameters<typeof ServerInterceptingCall>[0], hasOneAnswer: boolean) {
      super(call);
      this.hasOneAnswer = hasOneAnswer;
    }

    override sendMessage(answer: object, sent: () => void): void {
      if (!this.hasOneAnswer) {
        super.sendMessage(answer, sent);
        return;
      }
      if (answerBytes > bytesMax) {
        // Not the code of a call that was refused: this one may have taken effect.
        this.sendStatus({
          code: status.UNKNOWN,
          details: 'response dropped under load; the request may have been applied',
        });
        return;
      }
      super.sendMessage(answer, () => {
        this.free();
        sent();
      });
      this.waiting = memoryOf.get(answer) ?? 0;
      answerBytes += this.waiting;
    }

    private free(): void {
      answerBytes -= this.waiting;
      this.waiting = 0;
    }

    override start(listener: Parameters<ServerInterceptingCall['start']>[0]): void {
      let own = 0;
      // It keeps the request. A client may leave its stream open although the call is over.
      let handler: typeof listener | null = listener;
      super.start({
        onReceiveMetadata: (metadata) => handler?.onReceiveMetadata(metadata),
        onReceiveMessage: (request: object) => {
          const bytes = memoryOf.get(request) ?? 0;
          own += bytes;
          openBytes += bytes;
          // As much again has to be left, so that large requests are refused before small ones.
          if (bytes <= bytesMax - openBytes) handler?.onReceiveMessage(request);
          else this.sendStatus({ code: status.RESOURCE_EXHAUSTED, details: 'too many large requests: try again' });
        },
        onReceiveHalfClose: () => handler?.onReceiveHalfClose(),
        onCancel: () => {
          openBytes -= own;
          own = 0;
          this.free();
          handler?.onCancel();
          handler = null;
        },
      });
    }
  }
  return ({ requestStream, responseStream }, call) =>
    requestStream ? new ServerInterceptingCall(call) : new CountedCall(call, !responseStream);
}

/** Bounds what the health and reflection services keep. `services`: the names that health knows. */
export function boundLibraries(services: readonly string[]): ServerInterceptor {
  return ({ path }, call) => {
    if (path.startsWith('/grpc.reflection.')) return new PacedCall(call);
    if (path !== '/grpc.health.v1.Health/Watch') return new ServerInterceptingCall(call);
    // Health remembers each name for ever, so all that it does not know become one.
    const onReceiveMessage = (request: { service: string }, next: (request: { service: string }) => void): void =>
      next(services.includes(request.service) ? request : { service: 'unknown' });
    return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMessage }) });
  };
}

/** Reads on once its last answer was taken. Reflection itself would let answers wait without bound. */
class PacedCall extends ServerInterceptingCall {
  private taken = Promise.resolve();

  override startRead(): void {
    void this.taken.then(() => super.startRead());
  }

  override sendMessage(message: unknown, sent: () => void): void {
    this.taken = new Promise((resolve) => {
      super.sendMessage(message, () => {
        sent();
        resolve();
      });
    });
  }
}
