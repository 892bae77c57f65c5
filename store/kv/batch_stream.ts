import { inMicrotask } from '../../src/base/microtask.js';
import { hashToken } from '../../src/access/token.js';
import { must } from '../../src/base/assert.js';
import type { Identity } from '../../src/model/identity.js';
import type { WireOp, WireResult } from '../../src/net/wire/kv_codec.js';
import {
  decodeBatchRequest,
  decodeWatchMore,
  encodeBatchResponse,
  encodeErrorResult,
  OpKind,
  ResultKind,
  WireError,
} from '../../src/net/wire/kv_codec.js';
import { emptyBytes } from '../../src/net/wire/reader.js';
import { currentWireVersion } from '../../src/net/wire/wire_version.js';
import { invalidArgument } from '../../src/model/wire_errors.js';
import type { Requester } from '../access/store_access.js';
import { ConnectionLocks } from '../transactions/connection_locks.js';
import { Load } from './store_admission.js';
import type { Caller, OpenWatch } from './kv_call.js';
import { type DeadlineEntry, notInWheel } from './deadline_wheel.js';
import type { KvService } from './kv_service.js';
import {
  opTimeoutMaxMs,
  replyBytesMax,
  replyCopyBytesMax,
  replyResultsMax,
  resultOverheadBytes,
  streamReplyBytesMax,
} from '../limits.js';

/** A client that announces no version may expect plain values, and would misread rows. All releases know this error. */
const clientTooOld = invalidArgument(
  'wire_version',
  'CLIENT_TOO_OLD',
  'this client is too old: upgrade it (docs/upgrading.md), ' +
    `or announce wire_version ${currentWireVersion} in the first frame`,
);

/** The transport connection under a batch stream. It carries frames in both directions. */
export interface ClientLink {
  readonly identity: Identity;
  /** The token hash of a gRPC call. Over TCP, the token comes in the first frame. */
  readonly tokenHash?: Buffer | null;
  /** Sends a frame followed by the buffers of `tail`. If it returns false, wait for drained(). */
  write(frame: Buffer, tail: readonly Buffer[]): boolean;
  /** Pauses reading. */
  pause(): void;
  resume(): void;
  /** Allows large frames because the client is authenticated. Called for each accepted frame. */
  allowLargeFrames?(): void;
  /** Ends the stream after the written frames. `problem` describes the client's protocol violation, if any. */
  end(problem: string | null): void;
}

interface QueuedResult extends WireResult {
  /** The end of the body, as separate buffers. Copying megabytes would cause garbage collection pauses. */
  readonly tail: readonly Buffer[];
}

const noTail: readonly Buffer[] = [];

/** The service that executes the operations. */
export type BatchTarget = Pick<
  KvService,
  'checkTarget' | 'execute' | 'flush' | 'trackResponseBytes' | 'deadlines' | 'abandonLocks' | 'readTime'
>;

/**
 * One client's batch stream. Results that complete together are sent in one frame, or in several if
 * they exceed the frame limits. While the connection is blocked, results are queued here. If too many bytes
 * are queued, the stream applies backpressure by no longer reading from the client.
 *
 * Unread responses are counted in a memory account that all clients share. The stream is therefore closed
 * when it stays blocked for the maximum operation timeout, or immediately if the client is not authenticated.
 */
export class BatchStream implements Caller {
  readonly #service: BatchTarget;
  readonly #stream: ClientLink;
  readonly identity: Identity;
  readonly load = new Load();
  readonly locks: ConnectionLocks;
  tokenHash: Buffer | null;
  admitted: NonNullable<Requester['admitted']> | null = null;
  /** Becomes null when the stream is closing. */
  watches: Map<number, OpenWatch> | null = new Map();
  #results: QueuedResult[] = [];
  #resultBytes = 0;
  #scheduled = false;
  /** True until a frame of the client has been accepted. */
  #isUnauthenticated = true;
  #blocked = false;
  /** The timeout that runs while the connection is blocked. */
  readonly #stallTimer: DeadlineEntry = {
    ...notInWheel,
    expire: () => this.#end('the client does not read its responses'),
  };
  #paused = false;
  #closed = false;
  #ending = false;
  /** The highest wire version that the client reads. It is null until the first frame arrives. */
  #wireVersion: number | null = null;

  constructor(service: BatchTarget, stream: ClientLink) {
    this.#service = service;
    this.#stream = stream;
    this.locks = new ConnectionLocks(service.abandonLocks);
    this.identity = stream.identity;
    this.tokenHash = stream.tokenHash ?? null;
  }

  /** Executes the operations of a frame. */
  frame(bytes: Buffer): void {
    if (this.#closed) return;
    let request;
    try {
      request = decodeBatchRequest(bytes);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.#end(`malformed frame: ${error.message}`);
      return;
    }
    if (request.token !== undefined) {
      this.tokenHash = hashToken(request.token);
      this.admitted = null;
    }
    this.#wireVersion ??= request.wireVersion;
    const rejection =
      this.#wireVersion < currentWireVersion
        ? clientTooOld
        : this.#service.checkTarget(request.clusterId, request.storeId, this);
    if (rejection === null) {
      this.#isUnauthenticated = false;
      this.#stream.allowLargeFrames?.();
    }
    const rejected = rejection === null ? null : encodeErrorResult(rejection);
    for (const op of request.ops) {
      if (op.kind === OpKind.watchMore) this.#allow(op);
      else if (rejected !== null) this.respond(op, ResultKind.error, rejected);
      else this.#execute(op);
    }
    this.#service.flush();
  }

  #execute(op: WireOp): void {
    if (op.shardId !== 0) this.#service.execute(op, this);
    else this.respond(op, ResultKind.error, encodeErrorResult(invalidArgument('shard_id', 'MISSING')));
  }

  /** Called when the connection accepts frames again. */
  drained(): void {
    this.#blocked = false;
    this.#service.deadlines.remove(this.#stallTimer);
    this.#flush();
  }

  /** Called when the client stops sending. It still gets the responses to its outstanding operations. */
  clientEnded(): void {
    this.#ending = true;
    this.#endWatches();
    this.#maybeEnd();
  }

  /** Called when the client disconnects. Later results are dropped. */
  close(): void {
    this.#closed = true;
    this.#service.deadlines.remove(this.#stallTimer);
    this.#endWatches();
    this.#results = [];
    this.#resultBytes = 0;
    this.#releaseSent();
    // A client that has ended its stream in an orderly way may continue its transactions in another one.
    if (!this.#ending) this.locks.connectionBroke();
  }

  respond(op: Pick<WireOp, 'id'> & Partial<WireOp>, kind: ResultKind, body: Buffer, tail = noTail): void {
    if (this.#closed) return;
    const result = toQueuedResult(op.id, kind, body, tail);
    this.#results.push(result);
    const bytes = resultSize(result);
    this.#resultBytes += bytes;
    this.#service.trackResponseBytes(this.load, bytes);
    if (!this.#paused && this.#resultBytes > streamReplyBytesMax) {
      this.#paused = true;
      this.#stream.pause();
    }
    if (this.#scheduled || this.#blocked) return;
    this.#scheduled = true;
    // Flush after the current batch of completions. A new task would delay the results by an event-loop
    // iteration.
    inMicrotask(() => {
      this.#scheduled = false;
      this.#flush();
    });
  }

  /** Grants credit to a watch or cancels it. An unknown watch has ended while the message was in flight. */
  #allow(op: WireOp): void {
    const watch = this.watches?.get(op.id);
    if (watch === undefined) return;
    try {
      const results = decodeWatchMore(op.body);
      if (results > 0) {
        watch.allow(results);
        return;
      }
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.respond(op, ResultKind.error, encodeErrorResult(invalidArgument('op', 'MALFORMED', error.message)));
    }
    this.watches?.delete(op.id);
    watch.end();
  }

  #endWatches(): void {
    for (const watch of this.watches?.values() ?? []) watch.end();
    this.watches = null;
  }

  #flush(): void {
    if (this.#closed) return;
    while (this.#results.length > 0 && !this.#blocked) {
      const results = this.#buildFrame();
      const { tail } = must(results.at(-1), 'a result');
      const frame = encodeBatchResponse(results, totalBytes(tail), currentWireVersion, this.#service.readTime());
      this.#blocked = !this.#stream.write(frame, tail);
    }
    if (!this.#blocked) this.#releaseSent();
    else if (this.#isUnauthenticated) this.#stallTimer.expire();
    else if (this.#stallTimer.dueTick < 0) this.#service.deadlines.add(this.#stallTimer, opTimeoutMaxMs);
    this.#maybeEnd();
    if (this.#paused && this.#resultBytes <= streamReplyBytesMax / 2) {
      this.#paused = false;
      this.#stream.resume();
    }
  }

  /** Releases the budget of the results that have been sent. Only the queued ones still count. */
  #releaseSent(): void {
    const left = this.load.responseBytes - this.#resultBytes;
    if (left > 0) this.#service.trackResponseBytes(this.load, -left);
  }

  #maybeEnd(): void {
    if (!this.#ending || this.#closed || this.load.count > 0 || this.#results.length > 0) return;
    // There is no event for the connection having sent its last frame.
    this.#end(null);
  }

  #end(problem: string | null): void {
    this.close();
    this.#stream.end(problem);
  }

  /** Dequeues as many results as fit in one frame, and at least one. A result with a tail ends the frame. */
  #buildFrame(): QueuedResult[] {
    let bytes = 0;
    let count = 0;
    for (const result of this.#results) {
      const size = resultSize(result);
      if (count > 0 && (count >= replyResultsMax || bytes + size > replyBytesMax)) break;
      bytes += size;
      count++;
      if (result.tail !== noTail) break;
    }
    this.#resultBytes -= bytes;
    return this.#results.splice(0, count);
  }
}

/** A large body, such as a page of a scan, becomes the tail, so that it is not copied into the frame. */
function toQueuedResult(id: number, kind: ResultKind, body: Buffer, tail: readonly Buffer[]): QueuedResult {
  if (body.length <= replyCopyBytesMax) return { id, kind, body, tail };
  return { id, kind, body: emptyBytes, tail: [body, ...tail] };
}

/** The approximate memory use of a queued result, in bytes. */
function resultSize({ body, tail }: QueuedResult): number {
  return body.length + totalBytes(tail) + resultOverheadBytes;
}

function totalBytes(tail: readonly Buffer[]): number {
  let bytes = 0;
  for (const piece of tail) bytes += piece.length;
  return bytes;
}
