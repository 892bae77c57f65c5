import { connect, type Socket } from 'node:net';
import type { CommandLine } from './redis_calls.js';

/**
 * A load generator that sends requests as one pipeline. It only counts the replies, so it takes
 * little CPU time from the servers. An error reply fails the run.
 */
export class RedisPipeline {
  readonly #socket: Socket;
  /** The start of an incomplete line, and the bytes of a string that are still to come. */
  #rest: Buffer = Buffer.alloc(0);
  #skippedBytes = 0;
  /** The values that the current reply still lacks. */
  #missing = 1;

  constructor(port: number) {
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true });
  }

  static encode(commands: readonly CommandLine[]): Buffer[] {
    const encodeWord = (word: string | number): string => `$${Buffer.byteLength(String(word))}\r\n${word}\r\n`;
    return commands.map((words) => Buffer.from(`*${words.length}\r\n${words.map(encodeWord).join('')}`));
  }

  /** Sends the requests, of which there must be at least one, and waits for their replies. */
  async runAll(requests: readonly Buffer[]): Promise<void> {
    this.#socket.write(Buffer.concat(requests));
    let received = 0;
    for await (const chunk of this.#socket.iterator({ destroyOnReturn: false })) {
      received += this.#countReplies(chunk as Buffer);
      if (received === requests.length) return;
    }
    throw new Error('the store has closed the connection');
  }

  close(): void {
    this.#socket.destroy();
  }

  #countReplies(chunk: Buffer): number {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
    let [at, replies] = [this.#skippedBytes, 0];
    for (let end = bytes.indexOf(0x0a, at); end !== -1; end = bytes.indexOf(0x0a, at)) {
      const line = bytes.toString('latin1', at, end - 1);
      if (line.startsWith('-')) throw new Error(`a command has failed: ${line}`);
      const size = Number(line.slice(1));
      at = end + 1 + (line.startsWith('$') && size >= 0 ? size + 2 : 0);
      this.#missing += (line.startsWith('*') ? Math.max(size, 0) : 0) - 1;
      if (this.#missing > 0) continue;
      this.#missing = 1;
      replies++;
    }
    this.#skippedBytes = Math.max(0, at - bytes.length);
    this.#rest = bytes.subarray(at);
    return replies;
  }
}
