import type { StatusObject } from '@grpc/grpc-js';

const deferredMethods = new WeakSet<object>();

/** Returns a copy of a streaming method whose handler may receive each message as a DeferredRequest. */
export function deferDecoding<Method extends { readonly requestStream: true }>(method: Method): Method {
  const deferred = { ...method };
  deferredMethods.add(deferred);
  return deferred;
}

export function isDeferred(method: object): boolean {
  return deferredMethods.has(method);
}

/** Takes the place of a request that is malformed or too large, until its status has been sent. */
export class UndecodableRequest {
  readonly status: StatusObject;

  constructor(status: StatusObject) {
    this.status = status;
  }
}

export interface DecodedRequest {
  readonly request: object;
  /** The approximate memory of its bytes and its objects. */
  readonly memoryBytes: number;
}

/**
 * A streamed message that stays undecoded while it waits. The port decodes it when its handler reads it, unless
 * the handler does so itself when it has the time. The usual bounds apply.
 */
// eslint-disable-next-line @typescript-eslint/no-unnecessary-type-parameters -- A handler names its type.
export class DeferredRequest<Request> {
  readonly byteLength: number;
  readonly isDecodedByHandler: boolean;
  readonly tryDecode: () => DecodedRequest | UndecodableRequest;
  /** Releases the memory that is charged for the message. */
  onDecode: (() => void) | null = null;

  constructor(byteLength: number, isDecodedByHandler: boolean, tryDecode: () => DecodedRequest | UndecodableRequest) {
    this.byteLength = byteLength;
    this.isDecodedByHandler = isDecodedByHandler;
    this.tryDecode = tryDecode;
  }

  /** If the message is malformed or too large, this fails the call and returns null. */
  decode(call: { emit(event: 'error', status: StatusObject): unknown }): Request | null {
    this.onDecode?.();
    this.onDecode = null;
    const decoded = this.tryDecode();
    if (!(decoded instanceof UndecodableRequest)) return decoded.request as Request;
    call.emit('error', decoded.status);
    return null;
  }
}
