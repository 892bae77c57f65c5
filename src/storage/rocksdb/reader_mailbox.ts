import { assert } from '../../base/assert.js';
import { readerMailboxBytes } from '../limits.js';
import type { GetJob } from './reader_jobs.js';
import { packedLength, packInto } from './rocksdb_protocol.js';

/** The memory of one mailbox, and a counter of responses that all mailboxes of a pool share. */
export interface MailboxMemory {
  readonly own: SharedArrayBuffer;
  readonly responses: Int32Array<SharedArrayBuffer>;
}

/** The words of the header. `jobs` counts the jobs that were sent, through the mailbox or as messages. */
const word = { jobs: 0, state: 1, length: 2, bytesMax: 3 } as const;
const state = { empty: 0, get: 1, responded: 2 } as const;
const headerBytes = 16;

/**
 * Shared memory through which a reader thread receives and serves gets. Most gets have one small key,
 * and a pair of messages would cost more CPU than the read. Other jobs, errors and whatever does not fit
 * travel as messages.
 *
 * A reader has one job at a time, so `state` says which thread may use the memory.
 */
export class Mailbox {
  readonly memory: MailboxMemory;
  readonly #header: Int32Array;
  readonly #body: Buffer;
  #jobsTaken = 0;

  constructor(memory: MailboxMemory) {
    this.memory = memory;
    this.#header = new Int32Array(memory.own, 0, headerBytes / 4);
    this.#body = Buffer.from(memory.own, headerBytes);
  }

  static create(responses: MailboxMemory['responses']): Mailbox {
    return new Mailbox({ own: new SharedArrayBuffer(headerBytes + readerMailboxBytes), responses });
  }

  // Called by the pool.

  /** Returns false if the keys do not fit. */
  putGet({ keys, bytesMax }: GetJob): boolean {
    assert(Atomics.load(this.#header, word.state) === state.empty, 'a reader has one job at a time');
    if (keys.reduce((sum, key) => sum + 4 + key.length, 0) > this.#body.length) return false;
    let at = 0;
    for (const key of keys) {
      at = this.#body.writeUInt32LE(key.length, at);
      at += this.#body.write(key, at, 'latin1');
    }
    this.#header[word.length] = at;
    this.#header[word.bytesMax] = bytesMax;
    Atomics.store(this.#header, word.state, state.get);
    return true;
  }

  /** Wakes the reader for a job that is in the mailbox or has been posted. */
  announceJob(): void {
    Atomics.add(this.#header, word.jobs, 1);
    Atomics.notify(this.#header, word.jobs);
  }

  /** Returns a copy of the packed values, or null if there is no response. */
  takeResponse(): ArrayBufferLike | null {
    if (Atomics.load(this.#header, word.state) !== state.responded) return null;
    const packed = Buffer.allocUnsafeSlow(this.#header[word.length] ?? 0);
    this.#body.copy(packed);
    Atomics.store(this.#header, word.state, state.empty);
    return packed.buffer;
  }

  // Called by the reader.

  /** Blocks until the next job. Returns null if it is a message. The keys are valid until the response. */
  waitForJob(): { readonly keys: readonly Buffer[]; readonly bytesMax: number } | null {
    // The notification of the previous job may arrive after that job was taken.
    while (Atomics.load(this.#header, word.jobs) === this.#jobsTaken) {
      Atomics.wait(this.#header, word.jobs, this.#jobsTaken);
    }
    this.#jobsTaken = (this.#jobsTaken + 1) | 0;
    if (Atomics.compareExchange(this.#header, word.state, state.get, state.empty) !== state.get) return null;
    const keys: Buffer[] = [];
    for (let at = 0, end = this.#header[word.length] ?? 0; at < end;) {
      const start = at + 4;
      at = start + this.#body.readUInt32LE(at);
      keys.push(this.#body.subarray(start, at));
    }
    return { keys, bytesMax: this.#header[word.bytesMax] ?? 0 };
  }

  /** Returns false if the values do not fit. */
  putResponse(values: readonly (Buffer | null | undefined)[]): boolean {
    if (packedLength(values) > this.#body.length) return false;
    this.#header[word.length] = packInto(this.#body, values);
    Atomics.store(this.#header, word.state, state.responded);
    Atomics.add(this.memory.responses, 0, 1);
    Atomics.notify(this.memory.responses, 0);
    return true;
  }
}
