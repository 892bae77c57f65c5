import { frameBytesMax } from '../../../base/limits.js';
import { heartbeatBatchBytesMax } from '../../wire/heartbeat_codec.js';
import { encodeEnvelope, forwardSize, type Envelope, type Forwarded } from '../../wire/raft_codec.js';
import { raftMessageSize, type GroupMessage } from '../../wire/raft_message_codec.js';
import { termCheckBytesMax, type TermCheck } from '../../wire/term_check_codec.js';
import { envelopeBytesMax, outboxBytesMax, outboxMessagesMax } from '../limits.js';
import type { HeartbeatBatch, RemovalNotice } from '../transport.js';

/** An upper bound for the encoded tag and length of an item. */
const itemOverheadBytes = 16;
/** An upper bound for a notice about a removed replica, which contains its ids and an epoch. */
const noticeBytesMax = 64;
/** The largest item that fits in a frame when it is alone in its envelope. */
const itemBytesMax = frameBytesMax - 1024;

interface OpenEnvelope extends Envelope {
  messages: GroupMessage[];
  beat: HeartbeatBatch | null;
  forwards: Forwarded[];
  forwardResponses: Forwarded[];
  removalNotices: RemovalNotice[];
  termChecks: TermCheck[];
  termCheckReplies: TermCheck[];
  logSequence: number;
  anchored: boolean;
  items: number;
  /** Upper bound of the encoded size. */
  bytes: number;
}

export function newEnvelope(): OpenEnvelope {
  return {
    hello: null,
    messages: [],
    beat: null,
    forwards: [],
    forwardResponses: [],
    removalNotices: [],
    termChecks: [],
    termCheckReplies: [],
    logSequence: 0,
    anchored: false,
    items: 0,
    bytes: 0,
  };
}

/**
 * The outgoing messages for one host. They accumulate in the newest envelope and are sent in as few frames as
 * the size limit allows. The queue is bounded, and the add methods return false if they reject an item.
 */
export class FrameQueue {
  readonly #full: OpenEnvelope[] = [];
  #open = newEnvelope();
  length = 0;
  #bytes = 0;

  addMessage(message: GroupMessage): boolean {
    if (!this.#reserve(1, raftMessageSize(message.groupId, message.message))) return false;
    this.#open.messages.push(message);
    return true;
  }

  /**
   * Adds a coalesced heartbeat. If one is already queued, their rows are concatenated and the other fields
   * are taken from the newer one.
   */
  addHeartbeats(batch: HeartbeatBatch): boolean {
    const rows = batch.heartbeats.length + batch.responses.length;
    if (!this.#reserve(1 + rows, heartbeatBatchBytesMax(batch))) return false;
    const waiting = this.#open.beat;
    this.#open.beat =
      waiting === null
        ? batch
        : {
            ...batch,
            heartbeats: [...waiting.heartbeats, ...batch.heartbeats],
            responses: [...waiting.responses, ...batch.responses],
          };
    return true;
  }

  addForward(list: 'forwards' | 'forwardResponses', item: Forwarded): boolean {
    if (!this.#reserve(1, forwardSize(item))) return false;
    this.#open[list].push(item);
    return true;
  }

  addTermCheck(list: 'termChecks' | 'termCheckReplies', check: TermCheck): boolean {
    if (!this.#reserve(1, termCheckBytesMax(check))) return false;
    this.#open[list].push(check);
    return true;
  }

  addRemovalNotice(notice: RemovalNotice): boolean {
    if (!this.#reserve(1, noticeBytesMax)) return false;
    this.#open.removalNotices.push(notice);
    return true;
  }

  /** Removes the oldest envelope and returns it as a frame, or returns null if the queue is empty. */
  takeFrame(logSequence = 0, anchored = false): Buffer | null {
    if (this.length === 0) return null;
    let envelope = this.#full.shift();
    if (envelope === undefined) {
      envelope = this.#open;
      this.#open = newEnvelope();
    }
    this.length -= envelope.items;
    this.#bytes -= envelope.bytes;
    envelope.logSequence = logSequence;
    envelope.anchored = anchored;
    return encodeEnvelope(envelope);
  }

  /** Reserves `size` bytes for `count` items in the open envelope. Returns false if that exceeds a limit. */
  #reserve(count: number, size: number): boolean {
    const bytes = size + itemOverheadBytes;
    if (bytes > itemBytesMax) return false;
    if (this.length + count > outboxMessagesMax) return false;
    if (this.length > 0 && this.#bytes + bytes > outboxBytesMax) return false;
    if (this.#open.bytes > 0 && this.#open.bytes + bytes > envelopeBytesMax) {
      this.#full.push(this.#open);
      this.#open = newEnvelope();
    }
    this.length += count;
    this.#open.items += count;
    this.#bytes += bytes;
    this.#open.bytes += bytes;
    return true;
  }
}
