import type { Socket } from 'node:net';
import type { Logger } from '../../base/logger.js';
import { type Runtime, type TimerHandle, within } from '../../base/runtime.js';
import type { TlsDialler } from '../../net/tls/tls_dialler.js';
import { dial } from '../../net/transport/port/host_port.js';
import { peerTimeoutMs, receiversWaitMsMax, unreadBytesMax } from './limits.js';
import type { Nodes } from './nodes.js';

/** The internal command that stores send to each other's Redis ports. Its reply is a status with JSON. */
export const peerCommand = 'SKERRY.PEER';

/** The time that the requests of one batch may still wait for replies. */
export interface WaitBudget {
  leftMs: number;
}

/** A connection to another store's Redis port. Replies arrive in request order. */
class Link {
  readonly #socket: Socket;
  readonly #runtime: Runtime;
  readonly #waiting: ((response: unknown) => void)[] = [];
  #received = '';
  #timer: TimerHandle | null = null;
  isOver = false;

  constructor(address: string, tls: TlsDialler | null, runtime: Runtime, lost: (reason: string) => void) {
    this.#runtime = runtime;
    this.#socket = dial(address, tls);
    this.#socket.on('data', (chunk: Buffer) => this.#read(chunk));
    let reason = 'the peer closed the connection';
    this.#socket.on('error', ({ message }) => (reason = message));
    this.#socket.once('close', () => {
      this.isOver = true;
      this.#timer?.cancel();
      for (const resolve of this.#waiting.splice(0)) resolve(null);
      lost(reason);
    });
  }

  /** Resolves to null if there is no reply. */
  sendRequest(request: Buffer): Promise<unknown> {
    if (this.#socket.writableLength > unreadBytesMax) this.close();
    if (this.isOver) return Promise.resolve(null);
    this.#socket.write(request);
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      if (this.#timer === null) this.#listen();
    });
  }

  close(): void {
    this.isOver = true;
    this.#socket.destroy();
  }

  /** Restarts the timeout that closes the connection to an unresponsive store. */
  #listen(): void {
    this.#timer = this.#waiting.length === 0 ? null : this.#runtime.after(peerTimeoutMs, () => this.close());
  }

  #read(chunk: Buffer): void {
    const lines = (this.#received + chunk.toString('latin1')).split('\r\n');
    this.#received = lines.pop() ?? '';
    if (this.#received.length > unreadBytesMax) this.#socket.destroy(new Error('the reply of the peer is too long'));
    if (lines.length === 0) return;
    this.#timer?.cancel();
    try {
      for (const line of lines) {
        const reply: unknown = line.startsWith('+') ? JSON.parse(line.slice(1)) : null;
        this.#waiting.shift()?.(reply);
      }
    } catch (error) {
      if (!(error instanceof SyntaxError)) throw error;
      this.#socket.destroy(new Error('the peer is not a Skerry store'));
      return;
    }
    this.#listen();
  }
}

/**
 * Connections to the other stores that serve Redis clients. Delivery is best effort: a store that does not
 * reply within peerTimeoutMs misses the message and is skipped for the same time.
 */
export class Peers {
  readonly #nodes: Pick<Nodes, 'own' | 'all' | 'clusterId'>;
  readonly #tls: TlsDialler | null;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  /** Keyed by address. */
  readonly #links = new Map<string, Link>();
  readonly #lostAtMs = new Map<string, number>();
  /** The addresses of the stores that have missed receiversWaitMsMax, and not replied in time since. */
  readonly #late = new Set<string>();
  #isClosed = false;

  constructor(
    nodes: Pick<Nodes, 'own' | 'all' | 'clusterId'>,
    tls: TlsDialler | null,
    runtime: Runtime,
    logger: Logger,
  ) {
    this.#nodes = nodes;
    this.#tls = tls;
    this.#runtime = runtime;
    this.#logger = logger;
  }

  /** Sends a request to all other stores and returns the replies of those that are reachable. */
  async sendRequest(args: readonly (string | Buffer)[]): Promise<unknown[]> {
    const replies = await Promise.all(this.#sendToAll(args).map(({ reply }) => reply));
    return replies.filter((response) => response !== null);
  }

  /**
   * Returns only the replies that arrive within the budget, and deducts the wait from it. A store that was
   * late still gets the request, but is not waited for until it has replied in time again.
   */
  async sendWithin(args: readonly (string | Buffer)[], budget: WaitBudget): Promise<unknown[]> {
    if (budget.leftMs <= 0) return [];
    const awaited = this.#sendToAll(args).filter(({ address }) => !this.#late.has(address));
    if (awaited.length === 0) return [];
    const replies = new Map<string, unknown>();
    const startMs = this.#runtime.nowMs();
    const arriving = awaited.map(async ({ address, reply }) => replies.set(address, await reply));
    const isComplete = (await within(this.#runtime, budget.leftMs, Promise.all(arriving))) !== null;
    // A store that had only the rest of a budget is not to blame.
    if (budget.leftMs >= receiversWaitMsMax)
      for (const { address } of awaited) if (!replies.has(address)) this.#late.add(address);
    budget.leftMs = isComplete ? budget.leftMs - (this.#runtime.nowMs() - startMs) : 0;
    return [...replies.values()].filter((response) => response !== null);
  }

  close(): void {
    this.#isClosed = true;
    for (const link of this.#links.values()) link.close();
  }

  #sendToAll(args: readonly (string | Buffer)[]): { readonly address: string; readonly reply: Promise<unknown> }[] {
    const own = this.#nodes.own.storeId;
    const others = this.#nodes.all().filter(({ storeId }) => storeId !== own);
    if (others.length === 0) return [];
    const request = encodeRequest([peerCommand, ...args]);
    const sentAtMs = this.#runtime.nowMs();
    return others.flatMap(({ address }) => {
      const link = this.#linkTo(address);
      if (link === null) return [];
      const reply = link.sendRequest(request).then((response) => {
        if (this.#runtime.nowMs() - sentAtMs >= receiversWaitMsMax) this.#late.add(address);
        else if (!link.isOver) this.#late.delete(address);
        return response;
      });
      return [{ address, reply }];
    });
  }

  #linkTo(address: string): Link | null {
    const known = this.#links.get(address);
    if (known !== undefined && !known.isOver) return known;
    const sinceMs = this.#runtime.nowMs() - (this.#lostAtMs.get(address) ?? -Infinity);
    if (this.#isClosed || sinceMs < peerTimeoutMs) return null;
    const link = new Link(address, this.#tls, this.#runtime, (reason) => {
      this.#lostAtMs.set(address, this.#runtime.nowMs());
      if (this.#links.get(address) === link) this.#links.delete(address);
      if (!this.#isClosed) this.#logger.info({ address, reason }, 'cannot forward Pub/Sub messages to another store');
    });
    this.#links.set(address, link);
    // A store of another cluster closes the connection.
    void link.sendRequest(encodeRequest([peerCommand, 'CLUSTER', 'id', String(this.#nodes.clusterId)]));
    return link;
  }
}

function encodeRequest(args: readonly (string | Buffer)[]): Buffer {
  const parts = args.flatMap((word) => {
    const bytes = Buffer.from(word);
    return [Buffer.from(`$${bytes.length}\r\n`), bytes, Buffer.from('\r\n')];
  });
  return Buffer.concat([Buffer.from(`*${args.length}\r\n`), ...parts]);
}
