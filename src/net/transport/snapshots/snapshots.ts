import { sleep, type TimerHandle } from '../../../base/runtime.js';
import { RepeatFilter } from '../../../base/repeat_filter.js';
import { errorMessage } from '../../../base/thrown.js';
import type { FrameStream } from '../frames/frame_stream.js';
import { checkHello, helloTo } from '../handshake.js';
import {
  handshakeTimeoutMs,
  snapshotChunkBytesMax,
  snapshotParkedMs,
  snapshotResumePauseMs,
  snapshotResumesWithoutProgressMax,
  snapshotResumeWaitMs,
  snapshotsParkedMax,
} from '../limits.js';
import type { RemoteHost, RemoteHostContext } from '../remote_host.js';
import { RateLimiter } from './rate_limiter.js';
import { SnapshotChannel, SnapshotError, SnapshotInterruptedError } from './snapshot_channel.js';
import { SnapshotPace } from './snapshot_pace.js';
import { type ChunkControls, OutgoingSnapshot } from './snapshot_send.js';
import type { SnapshotSink, SnapshotSource, TransportHandlers } from '../transport.js';

/**
 * Manages the incoming and outgoing snapshots of one host. The sender opens a stream for each snapshot
 * (snapshot_send.ts). If that stream is interrupted, the sender opens another with the same snapshot id and
 * resumes the transfer. In the meantime, the sender keeps its source open and the receiver keeps its sink
 * open.
 */
export class Snapshots {
  readonly pace: SnapshotPace;
  readonly #context: RemoteHostContext;
  readonly #controls: ChunkControls;
  readonly #channels = new Set<SnapshotChannel>();
  readonly #tasks = new Set<Promise<void>>();
  /** Incoming snapshots that have a stream, by key. */
  readonly #receiving = new Map<string, { readonly channel: SnapshotChannel; readonly over: Promise<void> }>();
  /**
   * The partial snapshots of interrupted transfers by group id, oldest first. They are kept for
   * snapshotParkedMs so that their senders can resume instead of restarting.
   */
  readonly #parked = new Map<number, { readonly incoming: IncomingSnapshot; readonly timer: TimerHandle }>();
  readonly #aborting = new Set<Promise<void>>();
  readonly #rejections = new RepeatFilter();
  #lastSnapshotId = 0;
  #closed = false;

  /** @param bytesPerSecond the rate limit for all outgoing snapshots combined */
  constructor(
    context: RemoteHostContext,
    bytesPerSecond: number,
    helpers: Pick<ChunkControls, 'crc32' | 'collectGarbage'>,
  ) {
    this.#context = context;
    this.pace = new SnapshotPace(context.runtime);
    this.#controls = { limiter: new RateLimiter(context.runtime, bytesPerSecond), pace: this.pace, ...helpers };
  }

  setRate(bytesPerSecond: number): void {
    this.#controls.limiter.setRate(bytesPerSecond);
  }

  /** Sends a snapshot to `peer`, which is null if the host is unknown. @throws SnapshotError */
  send(peer: RemoteHost | null, source: SnapshotSource): Promise<void> {
    const sent = this.#sendResuming(peer, new OutgoingSnapshot(++this.#lastSnapshotId, source, this.#controls));
    const close = (): Promise<void> =>
      source.close().catch((error: unknown) => {
        this.#context.logger.error({ error: errorMessage(error) }, 'closing a snapshot failed');
      });
    return this.#track(sent.finally(close));
  }

  /** Resumes on a new stream after each interruption, as long as the transfer makes progress. */
  async #sendResuming(peer: RemoteHost | null, outgoing: OutgoingSnapshot): Promise<void> {
    if (peer === null) throw new SnapshotError('unreachable', 'the receiver is not known');
    let failedAttempts = 0;
    for (;;) {
      const { acked } = outgoing;
      try {
        if (this.#closed) throw new SnapshotError('closed', 'the transport is closed');
        const stream = peer.openSnapshot();
        if (stream === null) throw new SnapshotError('unreachable', 'the receiver is not connected');
        const hello = helloTo(this.#context.self, peer.hostId);
        await this.#run(stream, (channel) => outgoing.sendOver(channel, hello));
        return;
      } catch (error) {
        failedAttempts = outgoing.acked > acked ? 0 : failedAttempts + 1;
        const canResume = error instanceof SnapshotInterruptedError && outgoing.wasAccepted;
        if (!canResume || failedAttempts > snapshotResumesWithoutProgressMax) throw error;
        await this.#untilUp(peer, error);
        const { logger } = this.#context;
        logger.info({ peer: peer.hostId, chunks: outgoing.acked }, 'resuming the snapshot on a new stream');
      }
    }
  }

  /** Waits for the peer to reconnect. @throws `interruption` if it does not reconnect in time */
  async #untilUp(peer: RemoteHost, interruption: SnapshotInterruptedError): Promise<void> {
    const { runtime } = this.#context;
    const deadlineMs = runtime.nowMs() + snapshotResumeWaitMs;
    do {
      await sleep(runtime, snapshotResumePauseMs);
      if (this.#closed) throw new SnapshotError('closed', 'the transport is closed');
      if (peer.isUp()) return;
    } while (runtime.nowMs() < deadlineMs);
    throw interruption;
  }

  /** Handles a snapshot stream that another host has opened. */
  accept(stream: FrameStream, handlers: TransportHandlers): void {
    const served = this.#run(stream, (channel) => this.#serve(channel, handlers)).catch((error: unknown) => {
      this.#context.logger.warn({ error: errorMessage(error) }, 'incoming snapshot failed');
    });
    void this.#track(served);
  }

  /** Aborts all streams and waits until all sinks and sources are closed. */
  async close(): Promise<void> {
    this.#closed = true;
    for (const channel of this.#channels) channel.destroy(new SnapshotError('closed', 'the transport is closed'));
    await Promise.allSettled(this.#tasks);
    for (const groupId of [...this.#parked.keys()]) this.#drop(groupId, 'the transport is closed');
    await Promise.all(this.#aborting);
  }

  /** Runs one side of a transfer to completion, and aborts the stream if it fails. */
  async #run(stream: FrameStream, work: (channel: SnapshotChannel) => Promise<void>): Promise<void> {
    const channel = new SnapshotChannel(stream, this.#context.runtime);
    this.#channels.add(channel);
    try {
      await work(channel);
      channel.end();
    } catch (error) {
      channel.destroy(new SnapshotError('broken', 'this host aborted the transfer'));
      throw error;
    } finally {
      this.#channels.delete(channel);
    }
  }

  async #serve(channel: SnapshotChannel, handlers: TransportHandlers): Promise<void> {
    const frame = await channel.next(handshakeTimeoutMs);
    const hello = frame.kind === 'head' ? frame.hello : null;
    const rejection = checkHello(this.#context.self, hello);
    if (frame.kind !== 'head' || hello === null || rejection !== null) {
      this.#context.logger.warn(
        { reason: rejection?.reason, detail: rejection?.message },
        'rejected an incoming snapshot stream',
      );
      channel.reject(rejection?.message ?? '');
      return;
    }
    const { snapshotId, head } = frame;
    const key = `${hello.fromId}/${hello.incarnation}/${snapshotId}`;
    // A sender may reconnect before this side has detected the failure of the old stream.
    for (let earlier = this.#receiving.get(key); earlier !== undefined; earlier = this.#receiving.get(key)) {
      earlier.channel.destroy(new SnapshotInterruptedError('the sender reconnected on another stream'));
      await earlier.over;
    }
    const received = this.#receive(channel, key, head.groupId, () => handlers.snapshot(hello.fromId, head));
    this.#receiving.set(key, { channel, over: received.catch(() => undefined) });
    await received.finally(() => this.#receiving.delete(key));
  }

  /**
   * Resumes a partial snapshot or opens a new sink. Calls finish() on the sink when all chunks have arrived,
   * or abort() if the transfer cannot complete. After an interruption, the snapshot is parked instead.
   */
  async #receive(
    channel: SnapshotChannel,
    key: string,
    groupId: number,
    open: () => Promise<SnapshotSink>,
  ): Promise<void> {
    let incoming: IncomingSnapshot;
    try {
      incoming = (await this.#unpark(key, groupId)) ?? { key, groupId, sink: await open(), chunks: 0, bytes: 0 };
    } catch (error) {
      if (this.#rejections.admit(`${groupId} ${String(error)}`, this.#context.runtime.nowMs()))
        this.#context.logger.info({ groupId, error: String(error) }, 'rejected an incoming snapshot');
      channel.leave(0, `refused: ${errorMessage(error)}`);
      return;
    }
    try {
      await receiveChunks(channel, incoming, this.#controls);
      await incoming.sink.finish();
    } catch (error) {
      if (error instanceof SnapshotInterruptedError && incoming.chunks > 0 && !this.#closed) {
        this.#park(incoming);
      } else {
        await incoming.sink.abort();
        channel.leave(0, `failed: ${errorMessage(error)}`);
      }
      throw error;
    }
    await channel.write({ kind: 'ack', chunks: incoming.chunks, done: true, failure: '' });
  }

  /** Keeps a partial snapshot, replacing any earlier one of the group. Above the limit, the oldest is dropped. */
  #park(incoming: IncomingSnapshot): void {
    const { groupId, chunks } = incoming;
    this.#drop(groupId, 'replaced');
    const { runtime, logger } = this.#context;
    const timer = runtime.after(snapshotParkedMs, () => this.#drop(groupId, 'the sender did not reconnect'));
    this.#parked.set(groupId, { incoming, timer });
    logger.info({ groupId, chunks }, 'snapshot stream broke; the received part is kept for a while');
    const [oldest] = this.#parked.keys();
    if (this.#parked.size > snapshotsParkedMax && oldest !== undefined)
      this.#drop(oldest, 'too many partial snapshots');
  }

  /**
   * Removes and returns the parked part of this snapshot, or returns null. A different parked snapshot of the
   * same group is dropped.
   */
  async #unpark(key: string, groupId: number): Promise<IncomingSnapshot | null> {
    const parked = this.#parked.get(groupId);
    if (parked?.incoming.key === key) {
      parked.timer.cancel();
      this.#parked.delete(groupId);
      return parked.incoming;
    }
    this.#drop(groupId, 'superseded by another snapshot');
    await Promise.all(this.#aborting);
    return null;
  }

  #drop(groupId: number, reason: string): void {
    const parked = this.#parked.get(groupId);
    if (parked === undefined) return;
    parked.timer.cancel();
    this.#parked.delete(groupId);
    const { logger } = this.#context;
    const { sink, chunks } = parked.incoming;
    logger.info({ groupId, chunks, reason }, 'a partly received snapshot is dropped');
    const aborted = sink.abort().catch((error: unknown) => {
      logger.warn({ groupId, error: String(error) }, 'a partly received snapshot could not be removed');
    });
    this.#aborting.add(aborted);
    void aborted.then(() => this.#aborting.delete(aborted));
  }

  /** Tracks a task so that close() can wait for it. */
  #track(work: Promise<void>): Promise<void> {
    const done = (): void => void this.#tasks.delete(work);
    this.#tasks.add(work);
    work.then(done, done);
    return work;
  }
}

/** The state of an incoming snapshot, which can span several streams. */
interface IncomingSnapshot {
  /** Identifies the sender and the snapshot across all streams that carry it. */
  readonly key: string;
  readonly groupId: number;
  readonly sink: SnapshotSink;
  /** The number of chunks that the sink has accepted. */
  chunks: number;
  bytes: number;
}

/**
 * Receives the rest of a snapshot stream after its header. It first reports how many chunks it already has,
 * and resolves once all chunks have arrived.
 * @throws SnapshotInterruptedError if the transfer can resume on another stream. Any other error is final.
 */
async function receiveChunks(
  channel: SnapshotChannel,
  incoming: IncomingSnapshot,
  { pace, crc32, collectGarbage }: ChunkControls,
): Promise<void> {
  const { sink } = incoming;
  for (;;) {
    const { chunks, bytes } = incoming;
    await channel.write({ kind: 'ack', chunks, done: false, failure: '' });
    const frame = await channel.next();
    // Stop as soon as the stream has failed, even if more frames are buffered.
    channel.check();
    if (frame.kind === 'end') {
      if (frame.chunks === chunks && frame.bytes === bytes) return;
      const sent = `the sender reported ${frame.chunks} chunks (${frame.bytes} bytes)`;
      throw new SnapshotError('broken', `received ${chunks} chunks (${bytes} bytes), but ${sent}`);
    }
    if (frame.kind === 'ack') throw new SnapshotError('broken', `the sender aborted: ${frame.failure}`);
    if (frame.kind === 'head') throw new SnapshotError('broken', 'the sender sent a second header frame');
    const { data, crc32: checksum, sequence } = frame;
    if (sequence !== chunks)
      throw new SnapshotError('broken', `expected chunk ${chunks}, but received chunk ${sequence}`);
    if (data.length > snapshotChunkBytesMax) {
      throw new SnapshotError('broken', `chunk ${chunks} has ${data.length} bytes`);
    }
    if (crc32(data) !== checksum) throw new SnapshotError('broken', `chunk ${chunks} has a wrong checksum`);
    await sink.write(data, checksum);
    incoming.chunks++;
    incoming.bytes += data.length;
    collectGarbage();
    // The late acknowledgement slows the sender down.
    if (frame.yields === true) await channel.pause(pace.take(data.length));
  }
}
