import { connect, type Socket } from 'node:net';
import type { CommandLine } from './redis_cases.js';

/**
 * A load generator that keeps a number of requests in flight on one connection. It only counts the replies,
 * so it takes little CPU time from the servers. An error reply fails the run.
 */
export class RedisPipeline {
  readonly #socket: Socket;
  #next = 0;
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

  /** Sends each request once. */
  async runAll(requests: readonly Buffer[], depth: number): Promise<void> {
    this.#next = 0;
    await this.#run(requests, depth, (sent) => requests.length - sent);
  }

  /** Cycles through the requests, and returns the number of replies. */
  runFor(requests: readonly Buffer[], depth: number, seconds: number): Promise<number> {
    const endMs = performance.now() + 1000 * seconds;
    return this.#run(requests, depth, () => (performance.now() < endMs ? Infinity : 0));
  }

  close(): void {
    this.#socket.destroy();
  }

  async #run(requests: readonly Buffer[], depth: number, countLeft: (sent: number) => number): Promise<number> {
    let [sent, received] = [0, 0];
    const fill = (): void => {
      const length = Math.min(depth - (sent - received), countLeft(sent));
      const next = Array.from({ length }, () => requests[this.#next++ % requests.length] ?? Buffer.alloc(0));
      if (length > 0) this.#socket.write(Buffer.concat(next));
      sent += length;
    };
    fill();
    if (sent === 0) return 0;
    for await (const chunk of this.#socket.iterator({ destroyOnReturn: false })) {
      received += this.#countReplies(chunk as Buffer);
      fill();
      if (received === sent) return received;
    }
    throw new Error('the store has closed the connection');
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
