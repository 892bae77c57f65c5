import { slowLogArgumentBytesMax, slowLogArgumentsMax, slowLogSharedBytesMax } from '../limits.js';
import type { Request } from '../protocol/request_parser.js';

export interface SlowCommand {
  readonly id: number;
  /** Milliseconds since the Unix epoch. */
  readonly atMs: number;
  readonly durationMs: number;
  readonly request: Request;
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

  add(name: string, command: Omit<SlowCommand, 'id'>, lengthMax: number): void {
    const hasSecret = commandsWithSecrets.has(name);
    const request = hasSecret ? command.request.map((part, at) => (at === 0 ? part : redacted)) : command.request;
    this.#entries.push({ ...command, id: this.#nextId++, request: abbreviate(request) });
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

function abbreviate(request: Request): Request {
  const shown = request.length > slowLogArgumentsMax ? slowLogArgumentsMax - 1 : request.length;
  const parts = request.slice(0, shown).map((part) => {
    const excess = part.length - slowLogArgumentBytesMax;
    if (excess > 0) {
      return Buffer.concat([part.subarray(0, slowLogArgumentBytesMax), Buffer.from(`... (${excess} more bytes)`)]);
    }
    // A view retains all the memory that it was cut from.
    return part.buffer.byteLength > slowLogSharedBytesMax ? Buffer.from(part) : part;
  });
  if (shown < request.length) parts.push(Buffer.from(`... (${request.length - shown} more arguments)`));
  return parts;
}
