import { connect, type Socket } from 'node:net';

/**
 * A raw Redis client. It returns replies as they were sent, with spaces in place of line endings. For
 * example, `*2 $1 a :7` is an array of a string and an integer.
 */
export class WireClient {
  readonly #socket: Socket;
  #received = '';
  readonly #waiting: ((reply: string) => void)[] = [];
  readonly #unread: string[] = [];

  constructor(port: number) {
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true });
    this.#socket.on('data', (chunk: Buffer) => this.#read(chunk));
    // A test that waits for a missing reply fails by its timeout.
    this.#socket.on('error', () => undefined);
  }

  /** Sends a command and waits for its reply. */
  call(...words: readonly string[]): Promise<string> {
    this.send(...words);
    return this.next();
  }

  send(...words: readonly string[]): void {
    const parts = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`);
    this.write(`*${words.length}\r\n${parts.join('')}`);
  }

  /** Sends raw text. */
  write(text: string): void {
    this.#socket.write(text);
  }

  /** Closes the sending side of the connection. */
  end(): void {
    this.#socket.end();
  }

  /** Returns the next unread reply or message. */
  next(): Promise<string> {
    const reply = this.#unread.shift();
    return reply === undefined ? new Promise((resolve) => this.#waiting.push(resolve)) : Promise.resolve(reply);
  }

  /** Stops reading from the socket. */
  pause(): void {
    this.#socket.pause();
  }

  close(): void {
    this.#socket.destroy();
  }

  #read(chunk: Buffer): void {
    this.#received += chunk.toString('latin1');
    for (let end = endOf(this.#received, 0); end !== null; end = endOf(this.#received, 0)) {
      const reply = this.#received.slice(0, end).trimEnd().replaceAll('\r\n', ' ');
      this.#received = this.#received.slice(end);
      const taker = this.#waiting.shift();
      if (taker === undefined) this.#unread.push(reply);
      else taker(reply);
    }
  }
}

/** Returns the end of the reply that starts at `at`, or null if it is incomplete. */
function endOf(text: string, at: number): number | null {
  const lineEnd = text.indexOf('\r\n', at);
  if (lineEnd === -1) return null;
  const next = lineEnd + 2;
  const count = Number(text.slice(at + 1, lineEnd));
  switch (text[at]) {
    case '$':
    case '=':
      if (count < 0) return next;
      return text.length < next + count + 2 ? null : next + count + 2;
    case '*':
    case '~':
    case '>':
      return endOfSeveral(text, next, count);
    case '%':
      return endOfSeveral(text, next, 2 * count);
    default:
      return next;
  }
}

function endOfSeveral(text: string, at: number, count: number): number | null {
  let end: number | null = at;
  for (let left = count; left > 0 && end !== null; left--) end = endOf(text, end);
  return end;
}
