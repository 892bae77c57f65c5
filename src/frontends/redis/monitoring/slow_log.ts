import { slowLogArgumentBytesMax, slowLogArgumentsMax } from '../limits.js';
import type { Request } from '../protocol/request_parser.js';

export interface SlowCommand {
  readonly id: number;
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly durationMs: number;
  /** The abbreviated request as latin1 strings, because a buffer would retain all the memory that it was cut from. */
  readonly words: readonly string[];
  readonly clientAddress: string;
  readonly clientName: string;
}

/** The commands whose arguments may contain a token. */
const commandsWithSecrets = new Set(['AUTH', 'HELLO']);
const redacted = Buffer.from('(redacted)');

/** The latest commands of a store that took longer than `slowlog-log-slower-than`. */
export class SlowLog {
  /** Oldest first. */
  #entries: SlowCommand[] = [];
  #nextId = 0;

  add(name: string, request: Request, details: Omit<SlowCommand, 'id' | 'words'>, lengthMax: number): void {
    const { atMs, durationMs, clientAddress, clientName } = details;
    const shown = commandsWithSecrets.has(name) ? request.map((part, at) => (at === 0 ? part : redacted)) : request;
    this.#entries.push({ id: this.#nextId++, atMs, durationMs, words: abbreviate(shown), clientAddress, clientName });
    // Under overload every command is slow, so the log is not shifted for each one.
    if (this.#entries.length > 2 * lengthMax) this.#entries = this.latest(lengthMax).reverse();
  }

  /** Returns up to `count` entries, newest first. */
  latest(count: number): SlowCommand[] {
    return this.#entries.slice(Math.max(this.#entries.length - count, 0)).reverse();
  }

  reset(): void {
    this.#entries = [];
  }
}

function abbreviate(request: Request): string[] {
  const shown = request.length > slowLogArgumentsMax ? slowLogArgumentsMax - 1 : request.length;
  const words = request.slice(0, shown).map((part) => {
    const start = part.toString('latin1', 0, slowLogArgumentBytesMax);
    return part.length > start.length ? `${start}... (${part.length - start.length} more bytes)` : start;
  });
  if (shown < request.length) words.push(`... (${request.length - shown} more arguments)`);
  return words;
}
