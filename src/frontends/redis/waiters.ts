import { backoffMs } from '../../base/backoff.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { Logger } from '../../base/logger.js';
import { type Runtime, sleep, type TimerHandle } from '../../base/runtime.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { Addition, Waiting } from './commands/command.js';
import type { RowTransaction } from './data/row_transaction.js';
import { decodeHead, type HeadContent, headTag } from './data/head.js';
import type { Keys } from './data/keys.js';
import { keyRow, distinctSlots } from './data/rows.js';
import { decodeStreamState } from './data/stream_state.js';
import { giveBackDelays, giveBackMsMax, waitersMax, waitingMsMax } from './limits.js';
import { RedisError, type Reply } from './protocol/reply.js';
import type { Request } from './protocol/request_parser.js';
import { toErrorReply, type SlotQueues } from './slot_queues.js';

/** Used in place of a reply when the store shuts down, so that the client reconnects to another store. */
export const waitElsewhere = new RedisError('UNBLOCKED this store is shutting down');

/** The handle of a blocking command in progress. */
export interface BlockedCommand {
  /** False until the first attempt has found nothing. */
  readonly hasBlocked: () => boolean;
  /** Call it when the client disconnects. An element that is being taken is put back. */
  readonly cancel: () => void;
  /**
   * Ends the wait with this error, or else as a timeout does. An attempt that is in progress can still return
   * an element. Returns false if the wait has already ended.
   */
  readonly unblock: (error?: RedisError) => boolean;
}

/** A blocked client. */
interface Waiter {
  readonly waiting: Waiting;
  args: Request;
  /** Its consumer group, if it has one. */
  readonly group: string | undefined;
  /** The rows of the keys that it blocks on. */
  readonly rows: readonly Buffer[];
  readonly namedKeys: readonly Buffer[];
  readonly slots: readonly number[];
  readonly database: number;
  readonly settle: (reply: Reply) => void;
  timer: TimerHandle | null;
  /** Set after the timeout to its reply. An attempt that is in progress can still return an element. */
  expiredWith: Reply | undefined;
  /** True once an attempt has found nothing. */
  isBlocked: boolean;
  /** True while an attempt is in progress. `again` is set if elements may have arrived since it began. */
  isTrying: boolean;
  again: boolean;
  isOver: boolean;
  /** The batch in which it has taken an element. That batch may still fail to commit. */
  takenIn: RowTransaction | null;
}

/** The clients that block on one key, in arrival order. */
interface AwaitedKey {
  readonly row: Buffer;
  readonly waiters: Set<Waiter>;
  /** null until an attempt has found the key empty. */
  watch: AbortController | null;
}

/**
 * The clients that are blocked until a collection has elements (BLPOP and similar commands). A watch on the
 * key reports the number of elements, and that many clients try to take one. The clients of one store are
 * served in arrival order. There is no order between the clients of different stores.
 *
 * A push through this store does not wait for the watch. It queues the attempts directly behind itself, so
 * that, as in Redis, a later command cannot take the element from a client that was already blocked.
 */
export class BlockedClients {
  readonly #client: KeyspaceClient;
  readonly #queues: SlotQueues;
  readonly #runtime: Runtime;
  readonly #logger: Logger;
  /** Keyed by the row key in latin1. */
  readonly #awaitedKeys = new Map<string, AwaitedKey>();
  /** The number of blocking commands in progress, and of those that have found nothing so far. */
  count = 0;
  blocked = 0;
  #isClosed = false;
  /** The attempts in progress, and the elements that are being put back. */
  #unsettled = 0;
  #onSettled: () => void = () => undefined;

  constructor(client: KeyspaceClient, queues: SlotQueues, runtime: Runtime, logger: Logger) {
    this.#client = client;
    this.#queues = queues;
    this.#runtime = runtime;
    this.#logger = logger;
  }

  /**
   * Runs a blocking command. `settle` is called once.
   * @throws RedisError
   */
  wait(
    waiting: Waiting,
    args: Request,
    keys: readonly Buffer[],
    settle: Waiter['settle'],
    database = 0,
  ): BlockedCommand {
    if (this.count >= waitersMax) {
      throw new RedisError(`ERR this store already has ${waitersMax} blocked clients; use another store`);
    }
    const timeoutMs = waiting.timeoutMs(args) ?? 0;
    const rows = waiting.sources(args).map((key) => keyRow(key, database));
    const state = {
      timer: null,
      expiredWith: this.#isClosed ? waiting.nothing : undefined,
      isBlocked: false,
      isTrying: false,
      again: false,
      isOver: false,
      takenIn: null,
    } as const;
    const waiter: Waiter = {
      waiting,
      args,
      group: waiting.group?.(args),
      rows,
      namedKeys: keys,
      slots: distinctSlots(keys),
      database,
      settle,
      ...state,
    };
    this.count++;
    // Register the client before the first attempt, so that it cannot miss an element.
    for (const row of rows) this.#getOrAddKey(row).waiters.add(waiter);
    this.#attempt(waiter, true);
    if (timeoutMs > 0)
      waiter.timer = this.#runtime.after(Math.min(timeoutMs, waitingMsMax), () => this.#expire(waiter));
    return {
      hasBlocked: () => waiter.isBlocked,
      cancel: () => this.#end(waiter, waiting.nothing),
      unblock: (error) => this.#expire(waiter, error),
    };
  }

  /**
   * Queues attempts for the clients that an addition may unblock, and for those that their moves may unblock
   * in turn. Call it directly after submitting the command. The watch covers every client that this misses.
   */
  serve(addition: Addition, database: number): void {
    if (this.count === 0) return;
    const additions = [addition];
    for (const { key, count } of additions) {
      let left = count;
      for (const waiter of this.#awaitedKeys.get(toMapKey(keyRow(key, database)))?.waiters ?? []) {
        if (waiter.isTrying) continue;
        this.#retry(waiter);
        if (waiter.waiting.adds !== undefined) additions.push(waiter.waiting.adds(waiter.args));
        if (--left === 0) break;
      }
    }
  }

  /** Unblocks all clients. An attempt that is in progress can still return an element. */
  close(): void {
    this.#isClosed = true;
    for (const { waiters } of [...this.#awaitedKeys.values()]) for (const waiter of [...waiters]) this.#expire(waiter);
  }

  /** True while an element may be on its way to a client or back to its key. */
  get isServing(): boolean {
    return this.#unsettled > 0;
  }

  /** Resolves when no element is on its way to a client or back to its key. */
  settled(): Promise<void> {
    return new Promise((resolve) => (this.#unsettled === 0 ? resolve() : (this.#onSettled = resolve)));
  }

  #settleOne(): void {
    if (--this.#unsettled === 0) this.#onSettled();
  }

  #expire(waiter: Waiter, reply: Reply = waiter.waiting.nothing): boolean {
    if (waiter.isOver || waiter.expiredWith !== undefined) return false;
    waiter.expiredWith = reply;
    if (!waiter.isTrying) this.#end(waiter, reply);
    return true;
  }

  #end(waiter: Waiter, reply: Reply): void {
    if (waiter.isOver) return;
    waiter.isOver = true;
    waiter.timer?.cancel();
    this.count--;
    if (waiter.isBlocked) this.blocked--;
    for (const awaited of this.#findKeys(waiter)) {
      awaited.waiters.delete(waiter);
      if (awaited.waiters.size === 0) {
        awaited.watch?.abort();
        this.#awaitedKeys.delete(toMapKey(awaited.row));
      }
      // The element that woke this client may still be there for the next one.
      const isLeft = waiter.isTrying || waiter.again || waiter.rows.length > 1 || reply instanceof RedisError;
      // A group may have more entries than were added, because XGROUP SETID can move it back.
      const mayHaveMore = waiter.group !== undefined && reply !== waiter.waiting.nothing;
      const next = isLeft || mayHaveMore ? nextCompetitor(awaited, waiter) : undefined;
      if (next !== undefined) this.#retry(next);
    }
    waiter.settle(this.#isClosed && reply === waiter.waiting.nothing ? waitElsewhere : reply);
  }

  #attempt(waiter: Waiter, isFirst: boolean): void {
    const { nothing, adds } = waiter.waiting;
    waiter.isTrying = true;
    this.#unsettled++;
    this.#queues.submit({
      keys: [],
      namedKeys: waiter.namedKeys,
      slots: waiter.slots,
      database: waiter.database,
      // A disconnected client must not take an element.
      run: (keys) => (waiter.isOver ? nothing : this.#take(keys, waiter, isFirst)),
      settle: (reply) => {
        waiter.isTrying = false;
        if (waiter.isOver && reply !== nothing && !(reply instanceof RedisError)) {
          void this.#giveBack(waiter, reply).finally(() => this.#settleOne());
          return;
        }
        this.#settleOne();
        if (waiter.isOver) return;
        if (isFirst && reply === nothing) {
          waiter.isBlocked = true;
          this.blocked++;
        }
        if (reply !== nothing) {
          this.#end(waiter, reply);
          if (isFirst && adds !== undefined) this.serve(adds(waiter.args), waiter.database);
        } else if (waiter.expiredWith !== undefined) this.#end(waiter, waiter.expiredWith);
        else if (waiter.again) this.#retry(waiter);
        else for (const awaited of this.#findKeys(waiter)) if (awaited.watch === null) void this.#follow(awaited);
      },
    });
  }

  /**
   * Puts an element back if the client disconnected while it was being taken. A write with an unknown outcome
   * is not repeated. Redis can lose such an element too, but never duplicates one.
   */
  async #giveBack({ waiting: { giveBack }, slots, database, args }: Waiter, reply: Reply): Promise<void> {
    if (giveBack === undefined) return;
    const run = async (keys: Keys): Promise<null> => {
      await giveBack(keys, reply, args);
      return null;
    };
    const endMs = this.#runtime.nowMs() + giveBackMsMax;
    for (let failures = 0; ; failures++) {
      const outcome = await new Promise<Reply>((settle) =>
        this.#queues.submit({ keys: [], slots, database, run, settle }),
      );
      if (!(outcome instanceof RedisError)) return;
      if (!isTransient(outcome) || this.#isClosed || this.#runtime.nowMs() >= endMs) {
        const message = 'failed to put back an element that was popped for a disconnected client; it may be lost';
        this.#logger.error({ err: outcome, database }, message);
        return;
      }
      await sleep(this.#runtime, backoffMs(failures, giveBackDelays, this.#runtime.random()));
    }
  }

  async #take(keys: Keys, waiter: Waiter, isFirst: boolean): Promise<Reply> {
    const { type, sources, take, nothing, isShared = false, needsKey = false, begin } = waiter.waiting;
    if (isFirst && begin !== undefined) waiter.args = await begin(keys, waiter.args);
    for (const source of sources(waiter.args)) {
      // If the key now has another type, the client stays blocked, as in Redis.
      if (!isFirst && !needsKey && (await keys.type(source)) !== type) continue;
      if (!isShared && !this.#isNext(waiter, source, keys)) continue;
      const reply = await take(keys, source, waiter.args, !isFirst);
      if (reply === null && isShared) break;
      if (reply === null) continue;
      waiter.takenIn = keys.tx;
      return reply;
    }
    return nothing;
  }

  /** Returns whether all clients that have waited longer for this key have taken an element in this batch. */
  #isNext(waiter: Waiter, source: Buffer, keys: Keys): boolean {
    for (const one of this.#awaitedKeys.get(toMapKey(keyRow(source, waiter.database)))?.waiters ?? []) {
      if (one === waiter) break;
      if (one.waiting.type === waiter.waiting.type && one.takenIn !== keys.tx) return false;
    }
    return true;
  }

  #retry(waiter: Waiter): void {
    waiter.again = waiter.isTrying;
    if (!waiter.isTrying) this.#attempt(waiter, false);
  }

  #getOrAddKey(row: Buffer): AwaitedKey {
    const name = toMapKey(row);
    const awaited = this.#awaitedKeys.get(name) ?? { row, waiters: new Set(), watch: null };
    this.#awaitedKeys.set(name, awaited);
    return awaited;
  }

  #findKeys({ rows }: Waiter): AwaitedKey[] {
    return rows.flatMap((row) => this.#awaitedKeys.get(toMapKey(row)) ?? []);
  }

  /**
   * Retries the clients that the new state of a key may unblock. `head` is null unless it is a collection.
   * `perGroup` limits the clients of each consumer group.
   */
  #wake({ waiters }: AwaitedKey, head: HeadContent | null, perGroup: number): void {
    let elements = head?.size ?? 0;
    const woken = new Map<string, number>();
    for (const waiter of [...waiters]) {
      const { type, isShared = false, needsKey = false } = waiter.waiting;
      if (waiter.group !== undefined) {
        const count = woken.get(waiter.group) ?? 0;
        if (count >= perGroup) continue;
        woken.set(waiter.group, count + 1);
      }
      if (type === head?.type ? isShared || elements-- > 0 : needsKey) this.#retry(waiter);
    }
  }

  /** Watches a key. The watch starts with the current value, so no change since the last attempt is missed. */
  async #follow(awaited: AwaitedKey): Promise<void> {
    const { row } = awaited;
    const watch = new AbortController();
    awaited.watch = watch;
    let previous: HeadContent | null | undefined;
    try {
      for await (const changes of this.#client.watch(row, { signal: watch.signal })) {
        const last = changes.at(-1);
        // An empty list ends the initial state. If nothing preceded it, the key does not exist.
        if (last === undefined && previous !== undefined) continue;
        const head = last?.type === 'set' && last.tag === headTag ? decodeHead(last.value) : null;
        const wakeups = countWakeups(previous ?? null, head);
        if (wakeups > 0) this.#wake(awaited, head, wakeups);
        previous = head;
      }
    } catch (error) {
      if (watch.signal.aborted) return;
      const waiters = [...awaited.waiters];
      // All clients fail, so keep end() from retrying the next one.
      awaited.waiters.clear();
      for (const waiter of waiters) this.#end(waiter, toErrorReply(error));
    }
  }
}

/** Whether an error reply says that the cluster or its limits have kept the command from being applied. */
function isTransient({ message }: RedisError): boolean {
  return /^(CLUSTERDOWN|TRYAGAIN|OOM) /.test(message);
}

/** Counts the changes of a stream that can unblock a reader. Any other change of a key counts as infinite. */
function countWakeups(before: HeadContent | null, after: HeadContent | null): number {
  if (before?.streamState === undefined || after?.streamState === undefined) return Infinity;
  if (!before.generation.equals(after.generation)) return Infinity;
  // The stored counter has 32 bits and wraps around.
  return (decodeStreamState(after.streamState).wakeups - decodeStreamState(before.streamState).wakeups) >>> 0;
}

/** Returns the first client that competes with this one for the elements of a key. */
function nextCompetitor({ waiters }: AwaitedKey, { waiting, group }: Waiter): Waiter | undefined {
  for (const other of waiters) if (other.waiting.type === waiting.type && other.group === group) return other;
  return undefined;
}
