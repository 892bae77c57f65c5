import { Double, noArray, Pairs, RedisError, type Reply, Several, Shaped, Status, Verbatim } from './reply.js';

/** A longer string is passed to the socket without being copied. */
const copiedBytesMax = 4_096;
const firstBytes = 16_384;

/** Encodes and buffers replies in RESP2 or RESP3 (redis.io, "Redis serialization protocol specification"). */
export class ReplyWriter {
  /** 2 or 3. */
  protocol = 2;
  #buffer = Buffer.allocUnsafe(firstBytes);
  #used = 0;
  #done: Buffer[] = [];

  /** Returns the output since the last call. */
  take(): Buffer[] {
    this.#cut();
    const done = this.#done;
    this.#done = [];
    return done;
  }

  write(reply: Reply): void {
    if (reply === null) this.#text(this.protocol === 3 ? '_\r\n' : '$-1\r\n');
    else if (reply === noArray) this.#text(this.protocol === 3 ? '_\r\n' : '*-1\r\n');
    else if (typeof reply === 'number' || typeof reply === 'bigint') this.#text(`:${reply}\r\n`);
    else if (typeof reply === 'boolean')
      this.#text(this.protocol === 3 ? `#${reply ? 't' : 'f'}\r\n` : `:${reply ? 1 : 0}\r\n`);
    else if (typeof reply === 'string') this.#bytes(Buffer.from(reply));
    else if (Buffer.isBuffer(reply)) this.#bytes(reply);
    else this.#writeObject(reply);
  }

  #writeObject(reply: Exclude<Extract<Reply, object>, Buffer>): void {
    if (reply instanceof RedisError) this.#utf8(`-${reply.message.replace(/[\r\n]+/g, ' ')}\r\n`);
    else if (!(reply instanceof Shaped)) this.#list('*', reply);
    else if (reply instanceof Status) this.#text(`+${reply.content}\r\n`);
    else if (reply instanceof Several) for (const one of reply.content) this.write(one);
    else if (this.protocol === 2) this.write(reply.plain);
    else if (reply instanceof Double) this.#text(`,${reply.plain}\r\n`);
    else if (reply instanceof Verbatim)
      this.#utf8(`=${Buffer.byteLength(reply.content) + 4}\r\ntxt:${reply.content}\r\n`);
    else if (reply instanceof Pairs) {
      this.#text(`%${reply.content.length}\r\n`);
      for (const one of reply.content.flat()) this.write(one);
    } else this.#list(reply.sign, reply.content);
  }

  #list(sign: string, items: readonly Reply[]): void {
    this.#text(`${sign}${items.length}\r\n`);
    for (const item of items) this.write(item);
  }

  #bytes(value: Buffer): void {
    this.#text(`$${value.length}\r\n`);
    if (value.length > copiedBytesMax) {
      this.#cut();
      this.#done.push(value);
    } else {
      this.#reserve(value.length);
      this.#buffer.set(value, this.#used);
      this.#used += value.length;
    }
    this.#text('\r\n');
  }

  /** Writes latin1 text. Most texts are so short that a loop is faster than a native call. */
  #text(text: string): void {
    this.#reserve(text.length);
    for (let at = 0; at < text.length; at++) this.#buffer[this.#used++] = text.charCodeAt(at);
  }

  #utf8(text: string): void {
    this.#reserve(Buffer.byteLength(text));
    this.#used += this.#buffer.write(text, this.#used);
  }

  #reserve(bytes: number): void {
    if (this.#used + bytes <= this.#buffer.length) return;
    this.#cut();
    if (bytes > this.#buffer.length) this.#buffer = Buffer.allocUnsafe(Math.max(firstBytes, bytes));
  }

  /** Moves the written bytes to the output and keeps using the rest of the buffer. */
  #cut(): void {
    if (this.#used === 0) return;
    this.#done.push(this.#buffer.subarray(0, this.#used));
    this.#buffer = this.#buffer.subarray(this.#used);
    this.#used = 0;
    if (this.#buffer.length < copiedBytesMax) this.#buffer = Buffer.allocUnsafe(firstBytes);
  }
}
