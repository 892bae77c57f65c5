import type { EventEmitter } from 'node:events';
import type { UntypedServiceImplementation } from '@grpc/grpc-js';
import type { Logger } from '../src/base/logger.js';
import { statusCodes } from '../src/net/rpc/grpc_format.js';
import type { GrpcService } from '../src/net/transport/port/grpc_server.js';

export interface LoadedService {
  readonly service: GrpcService;
  close(): Promise<void>;
}

type Call = EventEmitter & { readonly cancelled: boolean };
/** Only calls with a single response have the second parameter. */
type Handler = (call: Call, respond?: (error: object) => void) => void;

/** A gRPC service whose code is loaded at its first call, so that a store does not pay for an unused one. */
export class LazyService {
  readonly service: GrpcService;
  readonly #load: () => Promise<LoadedService>;
  readonly #logger: Logger;
  /** It resolves to null if the code could not be loaded. The next call then tries again. */
  #loading: Promise<LoadedService | null> | null = null;
  #loaded: LoadedService | null = null;
  #isClosed = false;

  constructor(description: Omit<GrpcService, 'implementation'>, load: () => Promise<LoadedService>, logger: Logger) {
    this.#load = load;
    this.#logger = logger;
    const handlers = Object.keys(description.definition).map((method) => [method, this.#createHandler(method)]);
    this.service = { ...description, implementation: Object.fromEntries(handlers) as UntypedServiceImplementation };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await (await this.#loading)?.close();
  }

  #createHandler(method: string): Handler {
    const forward = ({ service }: LoadedService, ...args: Parameters<Handler>): void =>
      (service.implementation[method] as unknown as Handler)(...args);
    return (call, respond) => {
      // grpc-js takes an error event as the status of a stream.
      const reject = (details: string): void =>
        (respond ?? ((error): void => void call.emit('error', error)))({ code: statusCodes.unavailable, details });
      if (this.#loaded !== null) forward(this.#loaded, call, respond);
      else if (this.#isClosed) reject('this store is shutting down: retry at another store');
      else {
        void (this.#loading ??= this.#loadOnce()).then((loaded) => {
          // The service would miss a cancellation that happened before it received the call.
          if (call.cancelled) return;
          if (loaded !== null) forward(loaded, call, respond);
          else reject('this store cannot load the service: retry at another store, and restart this one');
        });
      }
    };
  }

  #loadOnce(): Promise<LoadedService | null> {
    return this.#load().then(
      (loaded) => (this.#loaded = loaded),
      (error: unknown) => {
        const message = 'cannot load a service; if the installed package was replaced, restart this store';
        this.#logger.error({ err: error }, message);
        return (this.#loading = null);
      },
    );
  }
}
