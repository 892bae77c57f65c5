import type { Http2Session } from 'node:http2';
import type { MemoryAccount } from '../../../base/memory_account.js';
import { realTimers } from '../../../base/real_time.js';
import { receiveWindowBytes } from '../../rpc/limits.js';
import { streamRequestLimits as limits } from '../limits.js';

/** A stream with requests that have not been handled. stream_requests.ts describes the rules. */
export interface RequestHolder {
  readonly session: Http2Session;
  readonly bytes: number;
  /** The part of `bytes` that the handler has not begun to work on. */
  readonly unreadBytes: number;
  /** Ends the stream, and releases its bytes immediately. */
  reset(): void;
}

interface Connection {
  readonly session: Http2Session;
  /** The streams that hold requests. */
  readonly holders: Set<RequestHolder>;
  bytes: number;
  unreadBytes: number;
  isNarrow: boolean;
}

/** Adds up the requests of all streams of a server, and decides about windows and resets. */
export class RequestLedger {
  readonly #account: MemoryAccount;
  /** The connections that hold requests or have narrow windows. */
  readonly #connections = new Map<Http2Session, Connection>();
  #bytes = 0;
  #unreadBytes = 0;
  #hasNarrow = false;
  #isCheckDue = false;

  constructor(account: MemoryAccount) {
    this.#account = account;
  }

  get isUnderPressure(): boolean {
    return this.#unreadBytes > (this.#bytes + this.#account.freeBytes) * limits.pressureShare;
  }

  record(held: RequestHolder, unreadGrowth: number, handlingGrowth: number): void {
    const { session } = held;
    const connection = this.#connections.get(session) ?? this.#add(session);
    const growth = unreadGrowth + handlingGrowth;
    this.#account.add(growth);
    this.#bytes += growth;
    this.#unreadBytes += unreadGrowth;
    connection.bytes += growth;
    connection.unreadBytes += unreadGrowth;
    if (growth < 0) this.#account.dismiss(held);
    if (held.bytes > 0) connection.holders.add(held);
    else connection.holders.delete(held);
    if (connection.bytes === 0 && !connection.isNarrow) this.#connections.delete(session);
    const needsCheck =
      growth < 0
        ? this.#hasNarrow
        : held.bytes > limits.sparedBytes && (this.isUnderPressure || !this.#account.isFairShare(this.#bytes));
    if (needsCheck) this.#scheduleCheck();
  }

  #add(session: Http2Session): Connection {
    const connection = { session, holders: new Set<RequestHolder>(), bytes: 0, unreadBytes: 0, isNarrow: false };
    this.#connections.set(session, connection);
    return connection;
  }

  /** Most requests have been handled by then. Node.js may also hang if a stream is closed during a read. */
  readonly #scheduleCheck = (): void => {
    if (this.#isCheckDue) return;
    this.#isCheckDue = true;
    realTimers.immediate(() => {
      this.#resetExcess();
      this.#setWindows();
      this.#isCheckDue = false;
    });
  };

  #resetExcess(): void {
    const account = this.#account;
    if (account.isFairShare(this.#bytes)) return;
    const candidates = [...this.#connections.values()].flatMap(rankHolders).sort((a, b) => b.rank - a.rank);
    if (candidates.length === 0) return;
    // One request may be larger than a fair share, as in a unary call.
    const { held: largest } = candidates.reduce((most, one) => (one.held.bytes > most.held.bytes ? one : most));
    const isLarge = !account.isFairShare(largest.bytes) && largest.bytes > 2 * largest.unreadBytes;
    const exempt = isLarge && account.admit(largest, largest.bytes) ? largest : null;
    for (const { held } of candidates) {
      if (account.isFairShare(this.#bytes - (exempt?.bytes ?? 0))) return;
      if (held === exempt) continue;
      if (held !== largest || !isLarge) account.refusals++;
      held.reset();
    }
  }

  #setWindows(): void {
    const { isUnderPressure } = this;
    this.#hasNarrow = false;
    for (const connection of this.#connections.values()) {
      const { session, bytes, unreadBytes, isNarrow } = connection;
      // A wider window would let the callers that are still blocked send a burst.
      const needsNarrow = (isUnderPressure && bytes > 0) || (isNarrow && unreadBytes > 0);
      if (session.destroyed || session.closed) connection.isNarrow = false;
      else if (needsNarrow !== isNarrow) this.#setWindow(connection, needsNarrow);
      if (connection.isNarrow) this.#hasNarrow = true;
      else if (bytes === 0) this.#connections.delete(session);
    }
  }

  #setWindow(connection: Connection, isNarrow: boolean): void {
    const { session } = connection;
    // Node.js destroys a session that has too many unacknowledged settings.
    if (session.pendingSettingsAck) {
      session.off('localSettings', this.#scheduleCheck).once('localSettings', this.#scheduleCheck);
      return;
    }
    connection.isNarrow = isNarrow;
    session.settings({ initialWindowSize: isNarrow ? limits.narrowWindowBytes : receiveWindowBytes });
  }
}

/** Ranks each stream that may be reset by what its connection holds without its larger streams. */
function rankHolders({ holders, bytes }: Connection): { readonly held: RequestHolder; readonly rank: number }[] {
  let leftBytes = bytes;
  return [...holders]
    .filter((held) => held.bytes > limits.sparedBytes)
    .sort((a, b) => b.bytes - a.bytes)
    .map((held) => {
      const rank = leftBytes;
      leftBytes -= held.bytes;
      return { held, rank };
    });
}
