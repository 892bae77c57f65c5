import type { HostContext } from '../host_context.js';

interface Outstanding {
  readonly hostId: number;
  readonly deadlineTick: number;
  readonly resolve: (payload: Buffer) => void;
  readonly reject: (error: Error) => void;
}

type ForwardFailure = 'busy' | 'notConnected' | 'disconnected' | 'timeout' | 'stopped';

/**
 * A forwarded request got no response. With `busy` or `notConnected`, it was definitely not sent. With any
 * other reason, it may have been served.
 */
export class ForwardError extends Error {
  override readonly name = 'ForwardError';
  readonly reason: ForwardFailure;

  constructor(reason: ForwardFailure) {
    super(`a request to another host failed: ${reason}`);
    this.reason = reason;
  }
}

/** Forwards requests between hosts, at most once each, and matches responses to them by id. */
export class Forwarding {
  readonly #host: HostContext;
  readonly #outstanding = new Map<number, Outstanding>();
  #nextId = 1;
  #serving = 0;

  constructor(host: HostContext) {
    this.#host = host;
  }

  send(hostId: number, payload: Buffer, timeoutMs: number): Promise<Buffer> {
    const { options, transport } = this.#host;
    if (this.#host.failed || this.#host.closed) return Promise.reject(new ForwardError('stopped'));
    if (this.#outstanding.size >= options.limits.forwardsOutstanding) return Promise.reject(new ForwardError('busy'));
    const id = this.#nextId++;
    if (!transport.sendForward(hostId, id, payload)) return Promise.reject(new ForwardError('notConnected'));
    this.#host.wake();
    const deadlineTick = this.#host.tick + Math.ceil(timeoutMs / options.tickMs) + 1;
    return new Promise((resolve, reject) => this.#outstanding.set(id, { hostId, deadlineTick, resolve, reject }));
  }

  /** Serves a request that another host forwarded. */
  serve(fromHost: number, id: number, payload: Buffer): void {
    if (this.#serving >= this.#host.options.limits.forwardsServing) {
      this.#host.counters.messagesDropped++;
      return;
    }
    this.#serving++;
    this.#host.callbacks.forwarded(fromHost, payload).then(
      (response) => {
        this.#serving--;
        if (this.#host.failed || this.#host.closed) return;
        this.#host.transport.sendForwardResponse(fromHost, id, response);
        this.#host.wake();
      },
      (error: unknown) => {
        this.#serving--;
        // Send no response, so that the sender correctly treats the outcome as unknown.
        this.#host.logger.error({ err: error, fromHost }, 'forwarded request failed');
      },
    );
  }

  onResponse(fromHost: number, id: number, payload: Buffer): void {
    const request = this.#outstanding.get(id);
    if (request === undefined || request.hostId !== fromHost) return;
    this.#outstanding.delete(id);
    request.resolve(payload);
  }

  hostLost(hostId: number): void {
    this.#rejectWhere((request) => request.hostId === hostId, 'disconnected');
  }

  tick(): void {
    const now = this.#host.tick;
    this.#rejectWhere((request) => request.deadlineTick <= now, 'timeout');
  }

  stop(): void {
    this.#rejectWhere(() => true, 'stopped');
  }

  #rejectWhere(matches: (request: Outstanding) => boolean, reason: ForwardFailure): void {
    for (const [id, request] of this.#outstanding) {
      if (!matches(request)) continue;
      this.#outstanding.delete(id);
      request.reject(new ForwardError(reason));
    }
  }
}
