import { describeMemoryLack, MemoryAccount } from '../../base/memory_account.js';
import type { Identity } from '../../model/identity.js';
import { redactSecrets } from '../../base/redact.js';
import { checkArity, type RedisCommand, extractKeys, noKeys, type Waiting, toKeyword } from './commands/command.js';
import { sessionCommands } from './commands/session.js';
import { readsNamedElements } from './data/element_prefetch.js';
import { areaStart, distinctSlots } from './data/rows.js';
import {
  type Frontend,
  type OpenTransaction,
  RedisSession,
  type SessionCommand,
  type TransactionPart,
} from './frontend.js';
import {
  awaitedKeysMax,
  heldBytesMax,
  pipelineMax,
  unauthenticatedUnreadBytesMax,
  transactionBytesMax,
  pendingRequestBytesMax,
  sparedBytesMax,
  sparedPendingBytesMax,
  unreadBytesMax,
  unreadRepliesMax,
  wholePipelineLimits,
} from './limits.js';
import { OutputAccount } from './output_account.js';
import { peerCommand } from './peers.js';
import { type CommandEffect, PipelineOrder } from './pipeline_order.js';
import { PipelineQueue } from './pipeline_queue.js';
import {
  CommandFormError,
  estimateReplyBytes,
  Push,
  queued,
  RedisError,
  type Reply,
  Several,
} from './protocol/reply.js';
import { ReplyWriter } from './protocol/reply_writer.js';
import { estimateRequestBytes, type Request, RequestParser } from './protocol/request_parser.js';
import { toErrorReply, type Task } from './slot_queues.js';
import { type BlockedCommand, waitElsewhere } from './waiters.js';

/** The part of a socket that a connection uses. */
export interface ClientSocket {
  /** The number of written bytes that are still buffered in this process. */
  readonly writableLength: number;
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
  readonly localAddress?: string | undefined;
  readonly localPort?: number | undefined;
  write(bytes: Buffer): boolean;
  pause(): void;
  resume(): void;
  /** Closes the socket after all data has been sent. */
  end(): void;
  destroy(): void;
}

/** An entry in the queue of replies, which are sent in request order. */
interface PendingReply {
  protocol: number;
  /** The size of the request, plus that of the reply once it is known. */
  bytes: number;
  /** undefined until the reply is known. */
  reply: Reply | undefined;
  /** Starts an exclusive request when this entry reaches the front of the queue. */
  begin: (() => void) | null;
  /** Set for a request with a known command, unless it was rejected. */
  call: Call | null;
  /** True if CLIENT REPLY has turned this reply off. */
  isMuted?: boolean;
}

/** A browser sends these before any line that a web page can choose, and such a line would run as a command. */
const httpWords: ReadonlySet<string> = new Set(['POST', 'HOST:']);

const noReply = new Several([]);
/** Takes the place of the reply to a command that would block after the end of the input. */
const inputEnded = new RedisError('UNBLOCKED the client has closed the connection');

/** The details of a request for the statistics and the slow log. */
interface Call {
  readonly name: string;
  readonly request: Request;
  /** When it began to run, on the monotonic clock. It is null for a command that may block. */
  beganMs: number | null;
}

/**
 * A client connection. Replies are sent in request order, and PipelineOrder decides which requests may run
 * together. An exclusive request, such as EXEC, SCAN or a blocking command, starts after all earlier requests
 * have their replies, and later requests wait for it.
 */
export class Connection extends RedisSession {
  readonly address: string;
  readonly localAddress: string;
  readonly #socket: ClientSocket;
  readonly #parser = new RequestParser(() => {
    // An AUTH earlier in the same chunk may authenticate the client.
    this.handleHeld();
    this.authenticate();
  });
  readonly #writer = new ReplyWriter();
  #pendingReplies: PendingReply[] = [];
  /** The memory of the pending requests and their replies. */
  readonly #pending = new MemoryAccount({}, this.frontend.memory.commands);
  /** The memory of what cannot run yet: an incomplete request, and the commands before EXEC. */
  readonly #incoming = new MemoryAccount({}, this.frontend.memory.incoming);
  /** Received requests that wait for an exclusive request to finish, or for the client to read replies. */
  #held: Request[] = [];
  /** The protocol error that follows the held requests. No further input is parsed. */
  #malformed: RedisError | null = null;
  #runsExclusively = false;
  /** How many of the held requests run as a whole pipeline. They stay there, because some may have to run again. */
  #wholeRequests = 0;
  /** True if a whole pipeline has left the first held request to the ordinary path. */
  #skipsWholePipeline = false;
  readonly #order = new PipelineOrder();
  readonly #queue: PipelineQueue = new PipelineQueue(this.frontend, this);
  #isPaused = false;
  #willFlush = false;
  #isEnded = false;
  /** True once the connection accepts no more requests. */
  #isOver = false;
  /** True if the socket has closed before all received requests had taken effect. */
  #isAbandoned = false;
  #isClosed = false;
  #blocked: BlockedCommand | null = null;
  readonly #account: OutputAccount;
  #idleWaiters: (() => void)[] = [];

  constructor(frontend: Frontend, id: number, socket: ClientSocket, identity: Identity) {
    super(frontend, id, identity);
    this.#socket = socket;
    this.#account = new OutputAccount(this, socket, (reason) => this.#disconnect(`disconnected ${reason}`));
    this.address = formatAddress(socket.remoteAddress, socket.remotePort);
    this.localAddress = formatAddress(socket.localAddress, socket.localPort);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get isBlocked(): boolean {
    return this.#blocked !== null;
  }

  get hasHeldRequests(): boolean {
    return this.#held.length > 0;
  }

  get unsentBytes(): number {
    return this.#socket.writableLength;
  }

  /** The pending bytes count only until the next flush, because they include the requests that wait. */
  get hasReplyBacklog(): boolean {
    if (this.#isClosed) return false;
    if (this.#willFlush && this.#pending.bytes >= pendingRequestBytesMax) return true;
    return !this.#isAbandoned && this.#socket.writableLength > unreadBytesMax;
  }

  receive(chunk: Buffer): void {
    this.frontend.statistics.inputBytes += chunk.length;
    if (this.#isOver || this.#malformed !== null) return;
    if (this.#pendingReplies.length === 0) this.busySinceMs = this.frontend.runtime.nowMs();
    // Replies that are available synchronously are flushed before this method returns.
    const isPlanned = this.#willFlush;
    this.#willFlush = true;
    try {
      for (const request of this.#parser.read(chunk)) this.#held.push(request);
      this.#checkIncoming();
    } catch (error) {
      this.#malformed = toErrorReply(error);
    }
    this.handleHeld();
    this.#willFlush = isPlanned;
    if (!isPlanned) this.#flush();
  }

  #countIncoming(): void {
    const queuedBytes = this.transaction?.isBroken === false ? this.transaction.bytes : 0;
    this.#incoming.add(this.#parser.heldBytes + queuedBytes - this.#incoming.bytes);
    if (this.#incoming.bytes <= sparedBytesMax) this.frontend.memory.incoming.dismiss(this);
  }

  /** Pausing would not help, because only further input can release this memory. @throws RedisError */
  #checkIncoming(): void {
    this.#countIncoming();
    const { bytes } = this.#incoming;
    if (bytes <= sparedBytesMax) return;
    const { incoming } = this.frontend.memory;
    if (bytes > incoming.requestBytesMax) throw new RedisError(`ERR ${describeMemoryLack(incoming.requestBytesMax)}`);
    if (incoming.admit(this, bytes)) return;
    throw new RedisError('TRYAGAIN the store is receiving too many large requests; reconnect and retry');
  }

  /**
   * Handles the end of the client's input. As in Redis, the received requests still run, up to the first one
   * that has to block.
   */
  onInputEnd(): void {
    this.#isEnded = true;
    if (this.#blocked === null) this.handleHeld();
    else if (this.#blocked.hasBlocked() || (this.#isAbandoned && this.#held.length === 0)) this.kill();
    else this.#blocked.unblock(inputEnded);
  }

  /** Handles the close of the socket. Requests that only waited for their turn still run, as in Redis. */
  onClose(): void {
    const mayHaveEffect = ({ begin, reply, call }: PendingReply): boolean =>
      begin !== null || (reply === undefined && this.frontend.commands[call?.name ?? '']?.access !== 'read');
    if (!this.hasHeldRequests && !this.#pendingReplies.some(mayHaveEffect)) {
      this.#release();
      return;
    }
    this.#isAbandoned = true;
    this.unsubscribe();
    this.onInputEnd();
  }

  #release(): void {
    this.#isOver = true;
    this.#isClosed = true;
    this.#held = [];
    this.#pendingReplies = [];
    this.#pending.close();
    this.#incoming.close();
    this.frontend.memory.incoming.dismiss(this);
    this.#blocked?.cancel();
    this.#queue.resume();
    this.unwatch();
    this.unsubscribe();
    this.#account.update();
    this.#notifyIfIdle();
  }

  /** Resolves when all received requests have finished or were discarded. */
  untilIdle(): Promise<void> {
    return new Promise((resolve) => {
      this.#idleWaiters.push(resolve);
      this.#notifyIfIdle();
    });
  }

  #notifyIfIdle(): void {
    if (this.#idleWaiters.length === 0 || this.hasHeldRequests || this.#pendingReplies.length > 0) return;
    for (const resolve of this.#idleWaiters) resolve();
    this.#idleWaiters = [];
  }

  finish(): void {
    this.#isOver = true;
    // Held requests and further input are discarded.
    this.handleHeld();
    this.#flushSoon();
  }

  /** Queues a Pub/Sub message ahead of the replies that are still pending. */
  push(message: Reply): void {
    const maySubscribe = this.maySubscribe();
    if (this.#socket.writableLength > unreadBytesMax || !maySubscribe) {
      const reason = maySubscribe ? 'does not read its messages' : 'is no longer permitted to subscribe';
      this.#disconnect(`disconnected a subscriber that ${reason}`);
      return;
    }
    const next = this.#pendingReplies.findIndex(({ reply }) => reply === undefined);
    const pending: PendingReply = { protocol: this.protocol, bytes: 0, reply: message, begin: null, call: null };
    this.#pendingReplies.splice(next === -1 ? this.#pendingReplies.length : next, 0, pending);
    this.#flushSoon();
  }

  unblock(error?: RedisError): boolean {
    return this.#blocked?.unblock(error) ?? false;
  }

  kill(): void {
    this.#socket.destroy();
    this.#release();
  }

  #disconnect(message: string): void {
    this.frontend.logger.warn({ client: this.id, unread: this.#socket.writableLength }, message);
    this.kill();
  }

  /** Handles the held requests and applies backpressure. It is also called when the socket drains. */
  handleHeld(): void {
    this.#queue.resume();
    if (this.#held.length > 1) this.#tryWholePipeline();
    let taken = 0;
    for (let request = this.#held[0]; request !== undefined && this.#mayHandleMore(); request = this.#held[taken]) {
      taken++;
      this.#skipsWholePipeline = false;
      this.#handle(request);
    }
    if (taken > 0) this.#held = this.#held.slice(taken);
    if (this.#isOver) this.#held = [];
    if ((this.#malformed !== null || this.#isEnded) && this.#held.length === 0 && !this.#isOver) {
      if (this.#malformed !== null) this.#settle(this.#enqueueReply(0), this.#malformed);
      this.finish();
    }
    // While a command is blocked, keep reading up to a limit, because that is the only way to notice a
    // disconnect. Otherwise pause immediately, so that the end of the input cannot overtake held requests
    // and lose them.
    const isFull =
      this.#blocked === null ? this.#held.length > this.#wholeRequests : sumRequestBytes(this.#held) > heldBytesMax;
    if (isFull === this.#isPaused) return;
    this.#isPaused = isFull;
    if (isFull) this.#socket.pause();
    else this.#socket.resume();
  }

  #tryWholePipeline(): void {
    const { commands, ordersPipelines, waiters } = this.frontend;
    if (this.#skipsWholePipeline || !ordersPipelines || !this.#mayHandleMore()) return;
    if (this.#pendingReplies.some(({ reply }) => reply === undefined)) return;
    const name = toCommandName(this.#held[0]?.[0], this.lastCommand);
    const command = commands[name];
    if (command === undefined || (command.readRow ?? command.put) === undefined) return;
    const isOrdinary = this.transaction === null && this.replyMode === 'on' && !this.isInSubscribedMode;
    // A read must not overtake the blocked clients that an earlier push has woken.
    if (!isOrdinary || this.hasRetryHold || waiters.isServing) return;
    const requests = this.#held.slice(0, wholePipelineLimits.commandsMax);
    if (!requests.every(([word]) => toCommandName(word, name) === name)) return;
    const run = this.frontend.wholePipelines.plan(name, command, requests, {
      database: this.database,
      admit: (keys, slots) => {
        this.authorize(name, command, keys);
        if (this.frontend.redirects && this.database === 0) for (const slot of slots) this.#redirect([slot]);
      },
    });
    if (run === null) return;
    const beganMs = (this.activeAtMs = this.frontend.runtime.nowMs());
    this.lastCommand = name;
    this.#wholeRequests = requests.length;
    this.#scheduleExclusive(this.#enqueueReply(sumRequestBytes(requests)), async () => {
      const replies = await run();
      const nowMs = this.frontend.runtime.nowMs();
      for (const [at, reply] of replies.entries()) {
        this.#record({ name, request: requests[at] ?? [], beganMs }, reply instanceof RedisError, nowMs);
        if (reply instanceof RedisError) this.frontend.statistics.addError(reply);
      }
      this.#held = this.#held.slice(replies.length);
      this.#wholeRequests = 0;
      this.#skipsWholePipeline = replies.length < requests.length;
      return new Several(replies);
    });
  }

  #mayHandleMore(): boolean {
    const { bytes } = this.#pending;
    // A connection without pending requests always proceeds, because no reply would resume it.
    const isLarge = bytes >= pendingRequestBytesMax || (bytes > 0 && !this.#pending.isFairShare(bytes));
    const hasMany = this.#pendingReplies.length >= pipelineMax || isLarge;
    return !this.#runsExclusively && !this.#isOver && !hasMany && this.#socket.writableLength <= unreadBytesMax;
  }

  #handle(request: Request): void {
    const args = request.slice(1);
    const pending = this.#enqueueReply(estimateRequestBytes(request));
    const name = toCommandName(request[0], this.lastCommand);
    if (this.replyMode !== 'off') this.replyMode = this.replyMode === 'skip-next' ? 'skip' : 'on';
    pending.isMuted = this.replyMode !== 'on';
    this.activeAtMs = this.frontend.runtime.nowMs();
    if (this.frontend.commands[name] !== undefined || (name !== peerCommand && sessionCommands[name] !== undefined)) {
      this.lastCommand = name;
      pending.call = { name, request, beganMs: this.activeAtMs };
    } else if (httpWords.has(name)) {
      this.#disconnect('disconnected a client that sent an HTTP request; a web page may be attacking this port');
      return;
    }
    try {
      if (this.isInSubscribedMode && !subscribedModeCommands.test(name)) throw subscribedModeError(name);
      // Inside MULTI, prefer the variant of a command that can be part of a transaction.
      const isPart = this.transaction !== null && this.frontend.commands[name] !== undefined;
      const session = isPart ? undefined : sessionCommands[name];
      if (session !== undefined) this.#runSession(name, session, args, pending);
      else this.#runOnKeys(name, args, pending);
    } catch (error) {
      this.#reject(pending, error);
    }
  }

  #reject(pending: PendingReply, error: unknown): void {
    let reply = toErrorReply(error);
    if (this.transaction !== null && pending.call?.name === 'EXEC') {
      // As in Redis, even a rejected EXEC ends the transaction.
      this.transaction = null;
      this.unwatch();
      reply = new RedisError(`EXECABORT Transaction discarded because of: ${reply.message.replace(/^ERR /, '')}`);
    } else if (this.transaction !== null) {
      this.transaction.isBroken = true;
      this.transaction.commands.length = 0;
    }
    if (pending.call !== null) this.frontend.statistics.addRejection(pending.call.name);
    pending.call = null;
    this.#settle(pending, reply);
  }

  #runOnKeys(name: string, args: Request, pending: PendingReply): void {
    const command = this.frontend.commands[name];
    if (command === undefined) throw unknownCommandError(name, args);
    checkArity(name, command, args);
    if (this.transaction !== null) {
      const part = { name, command: deferArgumentError(command, args), args };
      this.authorize(name, command, extractKeys(part.command, args));
      this.#queueInTransaction(this.transaction, part, pending);
      return;
    }
    const keys = extractKeys(command, args);
    this.authorize(name, command, keys);
    const slots = distinctSlots(keys);
    // The slot map that cluster clients receive describes database 0.
    if (this.frontend.redirects && keys.length > 0 && this.database === 0) this.#redirect(slots);
    const { waiting } = command;
    if (waiting !== undefined && waiting.timeoutMs(args) !== null) {
      if (keys.length > awaitedKeysMax)
        throw new RedisError(`ERR a client can block on at most ${awaitedKeysMax} keys`);
      const take: Waiting['take'] = (...found) => {
        // The client's grants may have been revoked while it was blocked.
        this.authorize(name, command, keys);
        return waiting.take(...found);
      };
      if (pending.call !== null) pending.call.beganMs = null;
      const authorized = { ...waiting, take };
      this.#scheduleExclusive(pending, () =>
        this.#waitFor((settle) => this.frontend.waiters.wait(authorized, args, keys, settle, this.database)),
      );
      return;
    }
    const isSingle = keys.length === 1 && (command.readRow !== undefined || command.put !== undefined);
    const task: Task = {
      keys: command.access === 'write' || command.isBlind === true ? [] : keys,
      namedKeys: keys,
      slots,
      database: this.database,
      connectionId: this.id,
      waitingSinceMs: this.busySinceMs,
      sequence: 0,
      isReadOnly: command.access === 'read',
      run: (found) => command.run(found, args, this),
      scriptArgs: command.isScript === true ? args : undefined,
      argumentBytes: pending.bytes,
      elementCall: readsNamedElements(name) ? { name, args } : undefined,
      single: isSingle ? { command, args } : undefined,
      settle: (reply) => this.#settle(pending, reply),
    };
    const { queues, waiters } = this.frontend;
    const serveWaiters = (): void => command.adds && waiters.serve(command.adds(args), task.database ?? 0);
    const hasRetryHold = command.access === 'read' && this.hasRetryHold;
    if (hasRetryHold || command.readsOtherKeys?.(args) === true) {
      this.#scheduleExclusive(pending, () => new Promise((settle) => queues.submit({ ...task, hasRetryHold, settle })));
      serveWaiters();
      return;
    }
    const effect = command.isScript === true ? 'script' : this.frontend.ordersPipelines ? 'ordered' : 'unordered';
    this.#startInOrder(effect, pending, (isQueued) => {
      if (isQueued) this.#queue.add(task, serveWaiters);
      else {
        queues.submit(task);
        serveWaiters();
      }
    });
  }

  /** `start` learns whether the command must join the queue of the connection. */
  #startInOrder(effect: CommandEffect, pending: PendingReply, start: (isQueued: boolean) => void): void {
    const begin = (isAlone: boolean): void => start(this.#order.start(effect, pending, isAlone));
    const isFirst = this.#pendingReplies[0] === pending;
    if (isFirst || this.#order.fits(effect)) {
      // The held requests still include this one.
      begin(isFirst && this.#held.length <= 1);
      return;
    }
    this.#runsExclusively = true;
    // The flush that sends the earlier replies calls this, and then continues with the later requests.
    pending.begin = () => {
      this.#runsExclusively = false;
      begin(this.#held.length === 0);
    };
  }

  /**
   * Queues a command until EXEC.
   * @throws RedisError
   */
  #queueInTransaction(transaction: OpenTransaction, part: TransactionPart, pending: PendingReply): void {
    transaction.bytes += pending.bytes;
    if (transaction.bytes > transactionBytesMax) {
      throw new RedisError(`ERR a transaction can have at most ${transactionBytesMax} bytes; split it into several`);
    }
    // Copy the arguments, because a view would retain the whole received chunk.
    if (!transaction.isBroken) transaction.commands.push({ ...part, args: part.args.map((arg) => Buffer.from(arg)) });
    this.#settle(pending, queued);
  }

  /**
   * Redirects a Redis Cluster client to the store that leads the slot. If the slot spans shards, the shard
   * with its key rows counts. While the leader is unknown, this store serves the request, so a moving shard
   * causes delays but no errors.
   * @throws RedisError MOVED
   */
  #redirect([slot, other]: readonly number[]): void {
    if (slot === undefined || other !== undefined) return;
    const { client, nodes } = this.frontend;
    const leader = client.leaderOf(areaStart(slot, 0));
    const address = leader === nodes.own.storeId ? null : nodes.findAddress(leader);
    if (address !== null) throw new RedisError(`MOVED ${slot} ${address}`);
  }

  #runSession(name: string, command: SessionCommand, args: Request, pending: PendingReply): void {
    checkArity(name, command, args);
    if (command.allowsUnauthenticated !== true) this.authenticate();
    const run = (): Reply | Promise<Reply> => {
      if (command.access !== undefined) this.requireKeyspaceGrant(command.access);
      return command.run(this, args);
    };
    if (this.transaction !== null && command.inTransaction !== 'now') {
      if (command.inTransaction === undefined) throw new RedisError(`ERR ${name} inside MULTI is not allowed`);
      const part: RedisCommand = { arity: command.arity, keys: noKeys, access: 'read', run };
      this.#queueInTransaction(this.transaction, { name, command: part, args }, pending);
      return;
    }
    if (command.isExclusive === true) {
      this.#scheduleExclusive(pending, run);
      return;
    }
    if (command.isMessage !== true || !this.frontend.ordersPipelines) this.#runNow(run, pending);
    else this.#startInOrder('message', pending, () => this.#runDeferred(run, pending));
  }

  /** The caller of a command that has waited is no longer there to handle its error. */
  #runDeferred(run: () => Reply | Promise<Reply>, pending: PendingReply): void {
    try {
      this.#runNow(run, pending);
    } catch (error) {
      this.#reject(pending, error);
    }
  }

  #runNow(run: () => Reply | Promise<Reply>, pending: PendingReply): void {
    const reply = run();
    // HELLO and CLIENT REPLY also apply to their own replies.
    pending.protocol = this.protocol;
    pending.isMuted = this.replyMode !== 'on';
    if (reply instanceof Promise) void reply.catch(toErrorReply).then((settled) => this.#settle(pending, settled));
    else this.#settle(pending, reply);
  }

  /** Runs an exclusive request once all earlier ones have their replies. Later requests wait for it. */
  #scheduleExclusive(pending: PendingReply, run: () => Reply | Promise<Reply>): void {
    this.#runsExclusively = true;
    pending.begin = () => void this.#runExclusive(pending, run);
    this.#flush();
  }

  /** Runs a blocking command. */
  async #waitFor(begin: (settle: (reply: Reply) => void) => BlockedCommand): Promise<Reply> {
    try {
      return await new Promise((settle) => {
        this.#blocked = begin(settle);
        this.#account.update();
        if (this.#isEnded) this.onInputEnd();
        else this.handleHeld();
      });
    } finally {
      this.#blocked = null;
    }
  }

  async #runExclusive(pending: PendingReply, run: () => Reply | Promise<Reply>): Promise<void> {
    let reply: Reply;
    await Promise.resolve();
    if (this.#isClosed) return;
    if (typeof pending.call?.beganMs === 'number') pending.call.beganMs = this.frontend.runtime.nowMs();
    try {
      const result = run();
      // Avoid a needless await, so that messages cannot overtake the reply to SUBSCRIBE.
      reply = result instanceof Promise ? await result : result;
    } catch (error) {
      reply = toErrorReply(error);
    }
    if (reply === waitElsewhere || reply === inputEnded) {
      this.#release();
      this.#socket.end();
      return;
    }
    this.#runsExclusively = false;
    this.#settle(pending, reply);
    this.handleHeld();
  }

  #enqueueReply(bytes: number): PendingReply {
    const pending: PendingReply = { protocol: this.protocol, bytes, reply: undefined, begin: null, call: null };
    this.#pending.add(pending.bytes);
    this.#pendingReplies.push(pending);
    return pending;
  }

  #record({ name, request, beganMs }: Call, hasFailed: boolean, nowMs = this.frontend.runtime.nowMs()): void {
    const { runtime, statistics, settings, slowLog } = this.frontend;
    const durationMs = nowMs - (beganMs ?? nowMs);
    statistics.addCall(name, durationMs, hasFailed, nowMs);
    if (durationMs < settings.slowMsMin) return;
    const details = { atMs: runtime.wallMs(), durationMs, clientAddress: this.address, clientName: this.name };
    slowLog.add(name, request, details, settings.slowLogLength);
  }

  #settle(pending: PendingReply, reply: Reply): void {
    if (pending.call !== null) this.#record(pending.call, reply instanceof RedisError);
    if (reply instanceof RedisError) this.frontend.statistics.addError(reply);
    if (this.#isClosed) return;
    // As in Redis, the confirmations of subscriptions count as messages.
    pending.reply = pending.isMuted === true && !(reply instanceof Push || reply instanceof Several) ? noReply : reply;
    const unreadBytes = this.#socket.writableLength + this.#pending.bytes;
    const isUnauthenticated = unreadBytes > unauthenticatedUnreadBytesMax && !this.caller.isAuthenticated;
    // Reads that have started cannot be held back, and their replies pile up behind a late one.
    const mustWait = pending !== this.#pendingReplies[0];
    const isOverdrawn = mustWait && this.#pending.bytes > sparedPendingBytesMax && this.#pending.freeBytes < 0;
    if (unreadBytes > unreadRepliesMax || isUnauthenticated || isOverdrawn) {
      this.#disconnect('disconnected a client that does not read its replies');
      return;
    }
    const bytes = estimateReplyBytes(pending.reply);
    pending.bytes += bytes;
    this.#pending.add(bytes);
    if (pending === this.#pendingReplies[0]) this.#flushSoon();
  }

  /** Batches the replies of one event-loop task into one flush. */
  #flushSoon(): void {
    if (this.#willFlush) return;
    this.#willFlush = true;
    this.frontend.runtime.nextTurn(() => {
      this.#willFlush = false;
      this.#flush();
    });
  }

  #flush(): void {
    let sent = 0;
    for (const { protocol, bytes, reply } of this.#pendingReplies) {
      if (reply === undefined) break;
      this.#pending.add(-bytes);
      this.#writer.protocol = protocol;
      this.#writer.write(reply);
      sent++;
    }
    if (sent > 0) this.#pendingReplies = this.#pendingReplies.slice(sent);
    for (const bytes of this.#writer.take()) {
      if (this.#isAbandoned) break;
      this.frontend.statistics.outputBytes += bytes.length;
      this.#socket.write(bytes);
    }
    this.#account.update();
    this.#countIncoming();
    this.#queue.resume();
    const next = this.#pendingReplies[0];
    const begin = next?.begin ?? null;
    if (next !== undefined) next.begin = null;
    begin?.();
    if (next !== undefined || !this.#isOver) {
      if (sent > 0) this.handleHeld();
    } else if (this.#isAbandoned) this.#release();
    else this.#socket.end();
    this.#notifyIfIdle();
  }
}

/**
 * Some commands must parse their arguments to find their keys. If that fails inside MULTI, the error belongs
 * in the reply to EXEC, and the other commands still run.
 */
function deferArgumentError(command: RedisCommand, args: Request): RedisCommand {
  try {
    extractKeys(command, args);
    return command;
  } catch (error) {
    if (!(error instanceof RedisError) || error instanceof CommandFormError) throw error;
    return { ...command, keys: noKeys, run: () => Promise.reject(error) };
  }
}

/** A pipeline often repeats a command, and comparing its name is cheaper than creating and hashing a string. */
function toCommandName(word: Buffer | undefined, previous: string | null): string {
  if (previous === null || word?.length !== previous.length) return toKeyword(word);
  for (let at = 0; at < word.length; at++) {
    const byte = word[at] ?? 0;
    if ((byte >= 0x61 && byte <= 0x7a ? byte - 0x20 : byte) !== previous.charCodeAt(at)) return toKeyword(word);
  }
  return previous;
}

function formatAddress(host = '', port = 0): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

function sumRequestBytes(requests: readonly Request[]): number {
  return requests.reduce((sum, request) => sum + estimateRequestBytes(request), 0);
}

/** The commands that a subscribed RESP2 client may send. */
const subscribedModeCommands = /^([PS]?(UN)?SUBSCRIBE|PING|QUIT|RESET)$/;

function subscribedModeError(name: string): RedisError {
  return new RedisError(
    `ERR Can't execute '${name.toLowerCase().slice(0, 128)}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / ` +
      'RESET are allowed in this context',
  );
}

function unknownCommandError(name: string, args: Request): RedisError {
  const begin = args.map((arg) => `'${redactSecrets(arg.toString('latin1', 0, 128))}' `).join('');
  return new RedisError(
    `ERR unknown command '${redactSecrets(name.slice(0, 128))}', with args beginning with: ${begin.slice(0, 128)}`,
  );
}
