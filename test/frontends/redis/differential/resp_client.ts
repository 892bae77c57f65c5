import { connect, type Socket } from 'node:net';

/** The words of a command. Each character is one byte (latin1). */
export type Command = readonly string[];

/** A parsed reply. `sign` is the first byte of its RESP type. A null has the sign `_`, `$-1` or `*-1`. */
export interface RespValue {
  readonly sign: string;
  readonly text: string;
  /** The elements of an aggregate. In a map, keys and values alternate. */
  readonly items: readonly RespValue[];
}

export const isError = ({ sign }: RespValue): boolean => sign === '-';

/** Formats a reply on one line. Two replies are equal if their lines are. */
export function formatReply({ sign, text, items }: RespValue): string {
  if (/^[*~%>]$/.test(sign)) return `${sign}[${items.map(formatReply).join(' ')}]`;
  return sign === '$' ? JSON.stringify(text) : sign + text;
}

const escapeByte = (byte: string): string => `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`;

/** Formats a command for valkey-cli. A long list of arguments is abbreviated. */
export function formatCommand(command: Command): string {
  const quote = (word: string): string =>
    /^[!#-&(-~]+$/.test(word) ? word : `"${word.replace(/[^ !#-[\]-~]/g, escapeByte)}"`;
  return abbreviate(command.map(quote), 30).join(' ');
}

export function abbreviate(parts: readonly string[], lengthMax: number): readonly string[] {
  if (parts.length <= lengthMax) return parts;
  return [...parts.slice(0, 8), `... (${parts.length - 10} more)`, ...parts.slice(-2)];
}

/** This timeout only detects a server that hangs. */
const silenceMsMax = 150_000;

/** A binary-safe client that keeps the RESP type of every reply, which the usual clients hide. */
export class RespClient {
  readonly #socket: Socket;
  readonly #waiting: { command: Command; resolve: (reply: RespValue) => void; reject: (error: Error) => void }[] = [];
  /** The aggregates whose elements are still arriving, innermost last. */
  readonly #open: { readonly sign: string; readonly count: number; readonly items: RespValue[] }[] = [];
  #input = '';
  #failure: Error | null = null;

  constructor(port: number) {
    this.#socket = connect({ port, host: '127.0.0.1', noDelay: true }).setEncoding('latin1');
    this.#socket.on('data', (chunk: string) => this.#parse(chunk));
    this.#socket.on('error', (error) => (this.#failure = error));
    this.#socket.setTimeout(silenceMsMax, () => {
      if (this.#waiting.length > 0) this.#socket.destroy(new Error(`no reply came for ${silenceMsMax} ms`));
    });
    this.#socket.on('close', () => {
      const awaited = formatCommand(this.#waiting[0]?.command ?? []);
      this.#failure = new Error(`${this.#failure?.message ?? 'the connection was closed'}; next reply: ${awaited}`);
      for (const { reject } of this.#waiting.splice(0)) reject(this.#failure);
    });
  }

  call(command: Command): Promise<RespValue> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    const words = command.map((word) => `$${word.length}\r\n${word}\r\n`);
    this.#socket.write(`*${command.length}\r\n${words.join('')}`, 'latin1');
    return new Promise((resolve, reject) => this.#waiting.push({ command, resolve, reject }));
  }

  close(): void {
    this.#socket.destroy();
  }

  #parse(chunk: string): void {
    const input = this.#input + chunk;
    let at = 0;
    for (let end = input.indexOf('\r\n'); end !== -1; end = input.indexOf('\r\n', at)) {
      const [sign, line] = [input.charAt(at), input.slice(at + 1, end)];
      const size = Number(line);
      let next = end + 2;
      if ('$*'.includes(sign) && size < 0) this.#add({ sign: sign + line, text: '', items: [] });
      else if ('$='.includes(sign)) {
        if (input.length < next + size + 2) break;
        this.#add({ sign, text: input.slice(next, next + size), items: [] });
        next += size + 2;
      } else if (!'*~%>'.includes(sign)) this.#add({ sign, text: line, items: [] });
      else if (size === 0) this.#add({ sign, text: '', items: [] });
      else this.#open.push({ sign, count: sign === '%' ? 2 * size : size, items: [] });
      at = next;
    }
    this.#input = input.slice(at);
  }

  #add(value: RespValue): void {
    const parent = this.#open.at(-1);
    if (parent === undefined) this.#waiting.shift()?.resolve(value);
    else if (parent.items.push(value) === parent.count) {
      this.#open.pop();
      this.#add({ sign: parent.sign, text: '', items: parent.items });
    }
  }
}
