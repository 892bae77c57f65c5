import type { Runtime } from '../../../base/runtime.js';
import { connectAttemptMs } from '../../../net/rpc/limits.js';
import {
  contentBytes,
  decodeBatchResponse,
  encodeBatchRequest,
  OpKind,
  readResponseTime,
  ResultKind,
  WireError,
  type WireOp,
} from '../../../net/wire/kv_codec.js';
import { KvService } from '../../../gen/skerry/v1/kv.js';
import type { RpcStream, StreamChannel } from '../../../net/rpc/channel.js';
import { batchBytesTarget, batchOpsMax } from '../../limits.js';
import type { ClusterTime } from '../cluster_time.js';
import type { Operation } from '../router/operation.js';
import { controlOpHeader, OpenWatches } from './open_watches.js';
import { OutstandingOperations } from './outstanding.js';
import type { Router } from '../router/router.js';

const passThrough = (bytes: Buffer): Buffer => bytes;
/** Frames are encoded and decoded in this file; the channel only carries their bytes. */
const batchMethod = { path: KvService.batch.path, requestSerialize: passThrough, responseDeserialize: passThrough };

/** Stores of every release reject an operation without a shard at once. No other operation has this id. */
const probeOp: WireOp = { ...controlOpHeader, id: 1, kind: OpKind.unknown, body: Buffer.alloc(0) };

type State = 'idle' | 'connecting' | 'open' | 'closed';

interface StoreTarget {
  readonly clusterId: number;
  readonly storeId: number;
  readonly address: string;
  /** Receives the time of each response. */
  readonly time: ClusterTime;
  /** Called each time the connection has been established. */
  readonly opened?: () => void;
  /** The client's access token. It is undefined if the client is anonymous or authenticates by certificate. */
  readonly token?: string | undefined;
}

/**
 * The single Batch stream to one store. Operations are collected during one event loop iteration and then
 * sent together in frames of bounded size, subject to the stream's backpressure. Responses arrive in any
 * order.
 *
 *     idle ─▶ connecting ─▶ open ─▶ (lost) ─▶ idle        closed: final
 *
 * When the stream is lost, operations that were written to it may have been applied, and those that were only
 * queued have not. The router decides how to continue in both cases.
 */
export class StoreConnection {
  readonly storeId: number;
  readonly address: string;
  readonly stats = { frames: 0, operations: 0, bytes: 0 };
  readonly #clusterId: number;
  readonly #time: ClusterTime;
  readonly #opened: (() => void) | undefined;
  readonly #token: string | null;
  readonly #runtime: Runtime;
  readonly #router: Router;
  readonly #channel: StreamChannel;
  #state: State = 'idle';
  #stream: RpcStream<Buffer> | null = null;
  /** Operations that are queued but not yet written, in order. */
  #batched: Operation[] = [];
  #flushPlanned = false;
  #isProbeDue = false;
  /** When the probe without a response was written. */
  #probeSentMs: number | null = null;
  /** False from the time a write() signals backpressure until the stream drains. */
  #writable = true;
  readonly #outstanding = new OutstandingOperations<Operation>();
  readonly #watches = new OpenWatches(() => this.#planFlush());

  constructor(target: StoreTarget, channel: StreamChannel, runtime: Runtime, router: Router) {
    this.storeId = target.storeId;
    this.address = target.address;
    this.#clusterId = target.clusterId;
    this.#time = target.time;
    this.#opened = target.opened;
    this.#token = target.token ?? null;
    this.#runtime = runtime;
    this.#router = router;
    this.#channel = channel;
  }

  send(operation: Operation): void {
    this.#batched.push(operation);
    this.#planFlush();
  }

  /** Connects, unless the connection is already open or being established. */
  connect(): void {
    if (this.#state === 'idle') void this.#connect();
  }

  /** Measures the round trip (store_distances.ts) and gets the time, unless a probe is already on its way. */
  probe(): void {
    if (this.#probeSentMs !== null) return;
    this.#isProbeDue = true;
    this.#planFlush();
  }

  /** Stops waiting for the operation's response, or does not send it. */
  withdraw(operation: Operation): void {
    if (operation.written) this.#outstanding.take(operation.id);
    else this.#batched = this.#batched.filter((other) => other !== operation);
  }

  listOutstanding(): Operation[] {
    const written = this.#outstanding.list();
    const isBlocked = this.#state === 'connecting' || !this.#writable;
    return isBlocked ? written.concat(this.#batched.filter((operation) => this.#isUnsent(operation))) : written;
  }

  /** An operation stays in the queue if it finishes or moves, and is queued again if it returns. */
  #isUnsent({ state, storeId, written }: Operation): boolean {
    return state === 'sent' && storeId === this.storeId && !written;
  }

  #planFlush(): void {
    if (this.#flushPlanned) return;
    this.#flushPlanned = true;
    this.#runtime.nextTurn(() => {
      this.#flushPlanned = false;
      this.#flush();
    });
  }

  #flush(): void {
    switch (this.#state) {
      case 'idle':
      case 'connecting':
        this.connect();
        return;
      case 'closed':
        this.#failAll('the connection was closed');
        return;
      case 'open':
        while (this.#writable && (this.#batched.length > 0 || this.#watches.hasControlOps || this.#isProbeDue))
          this.#writeFrame();
    }
  }

  #writeFrame(): void {
    const stream = this.#stream;
    if (stream === null) return;
    const nowMs = this.#runtime.nowMs();
    const batch: WireOp[] = this.#watches.takeControlOps();
    if (this.#isProbeDue) {
      batch.push(probeOp);
      this.#probeSentMs = nowMs;
    }
    this.#isProbeDue = false;
    let bytes = 0;
    let taken = 0;
    const batched = this.#batched;
    while (taken < batched.length && batch.length < batchOpsMax && bytes < batchBytesTarget) {
      const operation = batched[taken++];
      if (operation === undefined || !this.#isUnsent(operation)) continue;
      if (!this.#router.prepare(operation, this.#outstanding.nextId, nowMs)) continue;
      this.#outstanding.put(operation);
      batch.push(operation);
      bytes += contentBytes(operation);
    }
    // prepare() may have queued more operations during the loop.
    this.#batched = taken === this.#batched.length ? [] : this.#batched.slice(taken);
    if (batch.length === 0) return;
    const frame = encodeBatchRequest(this.#clusterId, this.storeId, batch);
    this.stats.frames++;
    this.stats.operations += batch.length;
    this.stats.bytes += frame.length;
    this.#writable = stream.write(frame);
  }

  async #connect(): Promise<void> {
    this.#state = 'connecting';
    const failure = await this.#channel.connected(connectAttemptMs);
    if (this.#isClosed()) return;
    if (failure !== null) {
      this.#state = 'idle';
      this.#router.stores.markUnreachable(this.storeId, this.#runtime.nowMs());
      this.#failAll(`store ${this.storeId}: ${failure}`);
      return;
    }
    this.#open();
    this.#router.stores.markConnected(this.storeId);
    this.#flush();
  }

  // A method prevents type narrowing: the state may have changed during an await.
  #isClosed(): boolean {
    return this.#state === 'closed';
  }

  #open(): void {
    const stream = this.#channel.duplex<Buffer, Buffer>(batchMethod, {
      frame: (frame) => this.#onFrame(stream, frame),
      drained: () => {
        if (this.#stream !== stream) return;
        this.#writable = true;
        this.#flush();
      },
      closed: (reason) => this.#onStreamLost(stream, reason),
    });
    this.#stream = stream;
    this.#state = 'open';
    this.#opened?.();
    // The token goes in a separate frame, because a store accepts only small frames before authentication.
    this.#writable =
      this.#token === null || stream.write(encodeBatchRequest(this.#clusterId, this.storeId, [], this.#token));
  }

  #onFrame(stream: RpcStream<Buffer>, frame: Buffer): void {
    if (this.#stream !== stream) return;
    try {
      const results = decodeBatchResponse(frame);
      this.#router.stores.recordResponse(this.storeId);
      let hasRecordedTime = false;
      for (const { id, kind, body } of results) {
        const operation = this.#outstanding.take(id);
        // The event of a watch has no request that would bound its age.
        const sentMs = id === probeOp.id ? this.#probeSentMs : (operation?.writtenMs ?? null);
        if (!hasRecordedTime && sentMs !== null) {
          this.#time.record(readResponseTime(frame), sentMs);
          hasRecordedTime = true;
        }
        if (id === probeOp.id) {
          this.#probeSentMs = null;
          this.#router.stores.distances.recordProbeResponse(this.storeId, this.#runtime.nowMs());
        } else if (operation === null) this.#watches.dispatch(id, kind, body);
        else {
          this.#router.handleResponse(operation, kind, body);
          if (kind === ResultKind.watch) this.#watches.opened(id, operation);
        }
      }
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      stream.cancel();
      this.#onStreamLost(stream, `malformed response: ${error.message}`);
    }
  }

  #onStreamLost(stream: RpcStream<Buffer>, reason: string): void {
    if (this.#stream !== stream) return;
    this.#stream = null;
    if (this.#state === 'closed') return;
    this.#state = 'idle';
    this.#router.stores.markUnreachable(this.storeId, this.#runtime.nowMs());
    this.#failAll(`connection to store ${this.storeId} lost: ${reason}`);
  }

  #failAll(reason: string): void {
    this.#isProbeDue = false;
    this.#probeSentMs = null;
    this.#watches.endAll();
    const written = this.#outstanding.clear();
    const batched = this.#batched.splice(0);
    for (const operation of written) this.#router.handleFailure(operation, 'connectionLost', reason);
    for (const operation of batched) {
      if (this.#isUnsent(operation)) this.#router.handleFailure(operation, 'unreachable', reason);
    }
  }

  /**
   * Closes the connection because the store has a new address or the client is closing. Outstanding
   * operations fail as if the stream were lost.
   */
  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    const stream = this.#stream;
    this.#stream = null;
    stream?.cancel();
    this.#channel.close();
    this.#failAll(`connection to store ${this.storeId} closed`);
  }
}
