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

/** A streamed message that its handler decodes when it has the time. The usual bounds apply. */
export class DeferredRequest<Request> {
  readonly byteLength: number;
  readonly #decode: () => object;

  constructor(byteLength: number, decode: () => object) {
    this.byteLength = byteLength;
    this.#decode = decode;
  }

  /** If the message is malformed or too large, this fails the call and returns null. */
  decode(call: { emit(event: 'error', status: StatusObject): unknown }): Request | null {
    const request = this.#decode();
    if (!(request instanceof UndecodableRequest)) return request as Request;
    call.emit('error', request.status);
    return null;
  }
}
