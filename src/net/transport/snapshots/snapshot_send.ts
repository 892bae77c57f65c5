import { must } from '../../../base/assert.js';
import { errorMessage } from '../../../base/thrown.js';
import type { Hello } from '../../wire/raft_codec.js';
import type { SnapshotFrame } from '../../wire/snapshot_codec.js';
import { snapshotChunkBytesMax, snapshotWindowBytes } from '../limits.js';
import type { RateLimiter } from './rate_limiter.js';
import { type SnapshotChannel, SnapshotError } from './snapshot_channel.js';
import type { SnapshotPace } from './snapshot_pace.js';
import type { Crc32, SnapshotSource } from '../transport.js';

/** What all snapshots of a host share. */
export interface ChunkControls {
  /** The upper limit for all outgoing chunks. */
  readonly limiter: RateLimiter;
  readonly pace: SnapshotPace;
  readonly crc32: Crc32;
  readonly collectGarbage: () => void;
}

/**
 * The sending side of a snapshot transfer:
 *
 *     sender    head ──────▶        chunk 0, 1, ... ──────▶      end ──▶
 *     receiver        ◀── ack(0)          ◀── ack(1), ack(2) ...        ◀── ack(n, done)
 *
 * At most snapshotWindowBytes are in flight. Either side can abort the transfer at any point by sending an
 * ack that contains a failure.
 *
 * After an interruption, sendOver() can be called again with a new stream. It sends the same header,
 * including the snapshot id. The receiver has kept its chunks and replies with ack(k), and the transfer
 * resumes at chunk k. The sender retains chunks until they are acknowledged, so k can be anywhere between the
 * last ack received and the last chunk sent.
 */
export class OutgoingSnapshot {
  readonly snapshotId: number;
  readonly #source: SnapshotSource;
  readonly #controls: ChunkControls;
  /** The chunks that were read from the source but not yet acknowledged. The first has the number `acked`. */
  readonly #unacked: Buffer[] = [];
  /** The number of chunks that the receiver has acknowledged. */
  acked = 0;
  #bytes = 0;
  #exhausted = false;
  wasAccepted = false;
  #done = false;
  /** The state of the current stream: the number of the next chunk, and the bytes in flight. */
  #next = 0;
  #inFlightBytes = 0;

  constructor(snapshotId: number, source: SnapshotSource, controls: ChunkControls) {
    this.snapshotId = snapshotId;
    this.#source = source;
    this.#controls = controls;
  }

  /** Sends the missing chunks and resolves once the receiver has the whole snapshot. @throws SnapshotError */
  async sendOver(channel: SnapshotChannel, hello: Hello): Promise<void> {
    try {
      await channel.write({ kind: 'head', hello, snapshotId: this.snapshotId, head: this.#source.head });
      // The first ack gives the chunk at which to resume.
      this.#next = this.acked + this.#unacked.length;
      const ack = await nextAck(channel);
      if (ack.chunks < this.acked) {
        throw new SnapshotError('lost', `the receiver has ${ack.chunks} chunks, but had acknowledged ${this.acked}`);
      }
      this.wasAccepted = true;
      this.#applyAck(ack);
      this.#next = this.acked;
      this.#inFlightBytes = 0;
      await this.#sendChunks(channel);
    } catch (error) {
      // Prefer the receiver's reason if it sent one before the stream failed.
      while (channel.hasFrame()) await this.#readAck(channel);
      if (error instanceof SnapshotError && error.code === 'source') channel.leave(this.acked, error.message);
      throw error;
    }
  }

  async #sendChunks(channel: SnapshotChannel): Promise<void> {
    const { limiter, pace, crc32, collectGarbage } = this.#controls;
    for (let data = await this.#nextChunk(); data !== null; data = await this.#nextChunk()) {
      await this.#reserve(channel, data.length);
      const yields = this.#source.yields?.() === true;
      await channel.pause(Math.max(limiter.take(data.length), yields ? pace.take(data.length) : 0));
      this.#inFlightBytes += data.length;
      const sequence = this.#next++;
      await channel.write({ kind: 'chunk', sequence, crc32: crc32(data), data, ...(yields && { yields }) });
      collectGarbage();
    }
    await channel.write({ kind: 'end', chunks: this.#next, bytes: this.#bytes });
    while (!this.#done) await this.#readAck(channel);
  }

  /** Returns chunk number `next` from the retained chunks or the source, or null after the last chunk. */
  async #nextChunk(): Promise<Buffer | null> {
    const kept = this.#unacked[this.#next - this.acked];
    if (kept !== undefined) return kept;
    const data = this.#exhausted ? null : await readChunk(this.#source);
    this.#exhausted = data === null;
    if (data === null) return null;
    this.#unacked.push(data);
    this.#bytes += data.length;
    return data;
  }

  /** Waits until the window has space for a chunk of this length, or until no chunk is in flight. */
  async #reserve(channel: SnapshotChannel, length: number): Promise<void> {
    while (channel.hasFrame()) await this.#readAck(channel);
    while (this.#next > this.acked && this.#inFlightBytes + length > snapshotWindowBytes) await this.#readAck(channel);
  }

  async #readAck(channel: SnapshotChannel): Promise<void> {
    this.#applyAck(await nextAck(channel));
  }

  #applyAck(ack: AckFrame): void {
    if (ack.chunks < this.acked || ack.chunks > this.#next) {
      throw new SnapshotError('broken', `the receiver acknowledged ${ack.chunks} chunks of ${this.#next}`);
    }
    for (; this.acked < ack.chunks; this.acked++) {
      const { length } = must(this.#unacked.shift(), 'a chunk is kept until it is acknowledged');
      this.#inFlightBytes -= length;
      this.#source.acknowledged?.(length);
    }
    this.#done = ack.done;
  }
}

type AckFrame = Extract<SnapshotFrame, { kind: 'ack' }>;

async function nextAck(channel: SnapshotChannel): Promise<AckFrame> {
  const ack = await channel.next();
  if (ack.kind !== 'ack')
    throw new SnapshotError(
      'broken',
      `expected an acknowledgement from the receiver, but received a ${ack.kind} frame`,
    );
  if (ack.failure !== '') throw new SnapshotError('refused', ack.failure);
  return ack;
}

async function readChunk(source: SnapshotSource): Promise<Buffer | null> {
  let data: Buffer | null;
  try {
    data = await source.next();
  } catch (cause) {
    throw new SnapshotError('source', `the sender could not continue: ${errorMessage(cause)}`, { cause });
  }
  if (data !== null && data.length > snapshotChunkBytesMax) {
    throw new SnapshotError('source', `a chunk of ${data.length} bytes exceeds the limit of ${snapshotChunkBytesMax}`);
  }
  return data;
}
