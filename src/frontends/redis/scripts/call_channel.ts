import { callChannelBytes } from '../limits.js';
import type { LuaValue } from './lua_value.js';

/** The state of the channel, which says which thread acts next. It is the first word of the shared memory. */
const states = {
  /** The script runs, and the main thread waits for its next call. */
  running: 0,
  /** The script runs, and the main thread has returned to its event loop. */
  detached: 1,
  /** The script waits for the reply to a call that is in the shared memory. */
  called: 2,
  /** The script has ended or waits for a reply, and has posted a message that says which. */
  posted: 3,
} as const;

const tags = { nil: 0, null: 1, false: 2, true: 3, number: 4, string: 5, table: 6, posted: 7 } as const;
const stateBytes = 4;
/** A tag with a number, or with the two lengths of a table. */
const valueBytesMax = 9;

/**
 * Passes the calls of a script and their replies between two threads through shared memory. A message would
 * cost a structured clone in each direction and an event-loop iteration, which is several times as much as
 * most commands. Messages are the fallback for large values, and for a script that computes for longer than
 * the main thread can wait. Each thread has its own instance.
 */
export class CallChannel {
  readonly memory: SharedArrayBuffer;
  readonly #state: Int32Array;
  readonly #bytes: Buffer;
  #at = 0;

  constructor(memory = new SharedArrayBuffer(stateBytes + callChannelBytes)) {
    this.memory = memory;
    this.#state = new Int32Array(memory, 0, 1);
    this.#bytes = Buffer.from(memory, stateBytes);
  }

  /** Main thread: stores a reply, or posts it if it does not fit. Call resume() next. */
  writeReply(reply: LuaValue, post: () => void): void {
    this.#at = 0;
    if (this.#write(reply)) return;
    this.#bytes[0] = tags.posted;
    post();
  }

  /** Main thread: lets the script continue. With `willWait`, call waitForCall() next. */
  resume(willWait: boolean): void {
    Atomics.store(this.#state, 0, willWait ? states.running : states.detached);
    Atomics.notify(this.#state, 0);
  }

  /** Main thread: blocks until the next call. Returns undefined if the script will post a message instead. */
  waitForCall(timeoutMs: number): LuaValue {
    Atomics.wait(this.#state, 0, states.running, timeoutMs);
    if (Atomics.compareExchange(this.#state, 0, states.running, states.detached) !== states.called) return undefined;
    this.#at = 0;
    return this.#read();
  }

  /** Script thread: sends a call and blocks until it has the reply. `receive` returns a posted reply. */
  call(call: LuaValue, post: () => void, receive: () => LuaValue): LuaValue {
    const state = this.#state;
    this.#at = 0;
    const isShared =
      this.#write(call) && Atomics.compareExchange(state, 0, states.running, states.called) === states.running;
    if (isShared) Atomics.notify(state, 0);
    else this.post(post);
    const waiting = isShared ? states.called : states.posted;
    while (Atomics.load(state, 0) === waiting) Atomics.wait(state, 0, waiting);
    this.#at = 0;
    return this.#bytes[0] === tags.posted ? receive() : this.#read();
  }

  /** Script thread: ends the wait of the main thread, and posts a message to it. */
  post(send: () => void): void {
    // Change the state first, because the main thread may resume the script as soon as it has the message.
    Atomics.store(this.#state, 0, states.posted);
    send();
    Atomics.notify(this.#state, 0);
  }

  /** Returns false if the value does not fit. */
  #write(value: LuaValue): boolean {
    const bytes = this.#bytes;
    const at = this.#at;
    if (at + valueBytesMax + (typeof value === 'string' ? value.length : 0) > bytes.length) return false;
    if (typeof value === 'string') {
      bytes[at] = tags.string;
      const textAt = bytes.writeUInt32LE(value.length, at + 1);
      this.#at = textAt + bytes.write(value, textAt, 'latin1');
    } else if (typeof value === 'number') {
      bytes[at] = tags.number;
      this.#at = bytes.writeDoubleLE(value, at + 1);
    } else if (typeof value === 'object' && value !== null) {
      bytes[at] = tags.table;
      this.#at = bytes.writeUInt32LE(value.fields.length, bytes.writeUInt32LE(value.list.length, at + 1));
      return (
        value.list.every((item) => this.#write(item)) &&
        value.fields.every(([key, item]) => this.#write(key) && this.#write(item))
      );
    } else bytes[this.#at++] = value === undefined ? tags.nil : value === null ? tags.null : tags[`${value}`];
    return true;
  }

  #read(): LuaValue {
    const bytes = this.#bytes;
    const tag = bytes[this.#at++];
    const at = this.#at;
    if (tag === tags.string) {
      this.#at += 4 + bytes.readUInt32LE(at);
      return bytes.toString('latin1', at + 4, this.#at);
    }
    if (tag === tags.number) {
      this.#at += 8;
      return bytes.readDoubleLE(at);
    }
    if (tag !== tags.table) return tag === tags.nil ? undefined : tag === tags.null ? null : tag === tags.true;
    this.#at += 8;
    const list: LuaValue[] = [];
    const fields: [LuaValue, LuaValue][] = [];
    for (let left = bytes.readUInt32LE(at); left > 0; left--) list.push(this.#read());
    for (let left = bytes.readUInt32LE(at + 4); left > 0; left--) fields.push([this.#read(), this.#read()]);
    return { list, fields };
  }
}
