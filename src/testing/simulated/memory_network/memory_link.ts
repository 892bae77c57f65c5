import type { Runtime } from '../../../base/runtime.js';
import type { FrameListener, FrameStream, StreamClose } from '../../../net/transport/frames/frame_stream.js';
import { streamBytesInFlightMax } from '../../../net/transport/limits.js';
import { newEnvelope } from '../../../net/transport/frames/outbox.js';
import { decodeEnvelope, encodeEnvelope } from '../../../net/wire/raft_codec.js';
import { Direction } from '../direction.js';

type Packet =
  | { readonly kind: 'open' }
  | { readonly kind: 'frame'; readonly bytes: Buffer }
  | { readonly kind: 'close'; readonly close: StreamClose };

/** The behavior of one direction between two hosts. Rates are probabilities per envelope frame. */
export interface LinkPolicy {
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
  readonly dropRate: number;
  /** Only Raft messages and heartbeats are duplicated, never forwarded requests. */
  readonly duplicateRate: number;
  /** The probability that later frames overtake a frame. */
  readonly reorderRate: number;
}

/** A fast link without faults. */
export const healthyLink: LinkPolicy = Object.freeze({
  delayMinMs: 0.1,
  delayMaxMs: 0.5,
  dropRate: 0,
  duplicateRate: 0,
  reorderRate: 0,
});

/** The maximum extra delay of a reordered frame, as a multiple of the policy's maximum delay. */
const reorderDelays = 4;

interface LinkWorld {
  readonly runtime: Runtime;
  /** Returns true while this direction is cut. */
  isCut(): boolean;
  policy(): LinkPolicy;
  packetLoss(): number;
}

/**
 * One direction of a stream. Faults never affect the first frame (the hello), because a real stream cannot
 * lose it without breaking.
 */
export class MemoryLink {
  readonly #world: LinkWorld;
  /** False for snapshot streams, which may break but never lose frames in the middle. */
  readonly #faulty: boolean;
  readonly #direction: Direction;
  #frames = 0;
  #from: MemoryStream | null = null;
  #deliver: (packet: Packet) => void = () => undefined;

  constructor(world: LinkWorld, faulty: boolean) {
    this.#world = world;
    this.#faulty = faulty;
    const delayMs = (): number => {
      const { delayMinMs, delayMaxMs } = world.policy();
      return delayMinMs + (delayMaxMs - delayMinMs) * world.runtime.random();
    };
    this.#direction = new Direction({
      runtime: world.runtime,
      isCut: () => world.isCut(),
      delayMs,
      packetLoss: () => world.packetLoss(),
    });
  }

  /** Connects the two ends. `deliver` receives the packets, and `from` is notified of their arrival. */
  join(from: MemoryStream, deliver: (packet: Packet) => void): void {
    this.#from = from;
    this.#deliver = deliver;
  }

  send(packet: Packet): void {
    if (packet.kind === 'frame' && this.#faulty && this.#frames++ > 0) this.#sendFaulty(packet);
    else this.#enqueue(packet);
  }

  /** Resumes delivery after a cut. */
  heal(): void {
    this.#direction.heal();
  }

  #sendFaulty(packet: Extract<Packet, { kind: 'frame' }>): void {
    const { runtime } = this.#world;
    const policy = this.#world.policy();
    if (runtime.random() < policy.dropRate) {
      runtime.after(policy.delayMaxMs, () => this.#from?.releaseBytes(packet.bytes.length));
      return;
    }
    if (runtime.random() < policy.reorderRate) {
      runtime.after(policy.delayMaxMs * (1 + runtime.random() * reorderDelays), () => {
        if (this.#world.isCut()) this.#enqueue(packet);
        else this.#arrive(packet);
      });
    } else this.#enqueue(packet);
    if (runtime.random() < policy.duplicateRate) this.#duplicate(packet.bytes);
  }

  #duplicate(frame: Buffer): void {
    const { messages, beat, termChecks, termCheckReplies } = decodeEnvelope(frame);
    if (messages.length + termChecks.length + termCheckReplies.length === 0 && beat === null) return;
    const bytes = encodeEnvelope({ ...newEnvelope(), messages, beat, termChecks, termCheckReplies });
    const { delayMaxMs } = this.#world.policy();
    this.#world.runtime.after(delayMaxMs * (1 + this.#world.runtime.random() * reorderDelays), () => {
      if (!this.#world.isCut()) this.#deliver({ kind: 'frame', bytes });
    });
  }

  #enqueue(packet: Packet): void {
    this.#direction.send(() => this.#arrive(packet));
  }

  #arrive(packet: Packet): void {
    this.#deliver(packet);
    if (packet.kind === 'frame') this.#from?.releaseBytes(packet.bytes.length);
  }
}

/** One end of a simulated stream. */
export class MemoryStream implements FrameStream {
  readonly #link: MemoryLink;
  #listener: FrameListener | null = null;
  #isClosed = false;
  #inFlightBytes = 0;
  #blocked = false;

  constructor(link: MemoryLink) {
    this.#link = link;
  }

  listen(listener: FrameListener): void {
    this.#listener = listener;
  }

  write(start: Buffer, tail: readonly Buffer[] = []): boolean {
    if (this.#isClosed) return true;
    const frame = tail.length === 0 ? start : Buffer.concat([start, ...tail]);
    this.#inFlightBytes += frame.length;
    this.#blocked = this.#inFlightBytes > streamBytesInFlightMax;
    this.#link.send({ kind: 'frame', bytes: frame });
    return !this.#blocked;
  }

  end(): void {
    if (this.#isClosed) return;
    this.#link.send({ kind: 'close', close: { kind: 'ended', reason: 'the other side closed the stream' } });
  }

  destroy(rejection?: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#listener = null;
    const timedOut: StreamClose = { kind: 'failed', reason: 'the stream was aborted' };
    this.#link.send({
      kind: 'close',
      close: rejection === undefined ? timedOut : { kind: 'refused', reason: rejection },
    });
  }

  /** Handles a packet from the other end. */
  receive(packet: Packet): void {
    if (this.#isClosed) return;
    if (packet.kind === 'frame') this.#listener?.frame(packet.bytes);
    else if (packet.kind === 'close') this.fail(packet.close);
  }

  /** Called when bytes that this end wrote have arrived or were dropped. */
  releaseBytes(bytes: number): void {
    this.#inFlightBytes -= bytes;
    if (this.#isClosed || !this.#blocked || this.#inFlightBytes > streamBytesInFlightMax) return;
    this.#blocked = false;
    this.#listener?.drained();
  }

  /** Breaks this end without notifying the other one. */
  fail(close: StreamClose): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const listener = this.#listener;
    this.#listener = null;
    listener?.closed(close);
  }
}
