import { errorKindsMax, rateWindowMs } from '../limits.js';
import type { RedisError } from '../protocol/reply.js';

export interface CommandStatistics {
  calls: number;
  /** The time from the start of each call to its reply, without the time for which it was blocked. */
  totalMs: number;
  /** The calls that were rejected before they ran. They are not included in `calls`. */
  rejected: number;
  failed: number;
}

/** The counters of a store's Redis port, since it started or since CONFIG RESETSTAT. */
export class Statistics {
  connections = 0;
  commands = 0;
  errors = 0;
  inputBytes = 0;
  outputBytes = 0;
  /** Keyed by the name of a known command. */
  readonly byCommand = new Map<string, CommandStatistics>();
  /** Keyed by the first word of the error. */
  readonly byError = new Map<string, number>();
  /** The commands that have finished in the current window of rateWindowMs, and in the one before it. */
  readonly #rate = { window: 0, current: 0, previous: 0 };

  reset(): void {
    this.connections = this.commands = this.errors = this.inputBytes = this.outputBytes = 0;
    this.byCommand.clear();
    this.byError.clear();
  }

  addCall(name: string, durationMs: number, hasFailed: boolean, nowMs: number): void {
    const command = this.#command(name);
    command.calls++;
    command.totalMs += durationMs;
    if (hasFailed) command.failed++;
    this.commands++;
    this.#advance(nowMs);
    this.#rate.current++;
  }

  addRejection(name: string): void {
    this.#command(name).rejected++;
  }

  addError({ message }: RedisError): void {
    this.errors++;
    // Scripts can return any text as an error.
    const kind = /^[A-Z_]{1,32}(?= |$)/.exec(message)?.[0] ?? 'ERR';
    const count = this.byError.get(kind);
    if (count !== undefined || this.byError.size < errorKindsMax) this.byError.set(kind, (count ?? 0) + 1);
  }

  commandsPerSecond(nowMs: number): number {
    this.#advance(nowMs);
    return Math.round((this.#rate.previous * 1000) / rateWindowMs);
  }

  #advance(nowMs: number): void {
    const rate = this.#rate;
    const window = Math.floor(nowMs / rateWindowMs);
    if (window === rate.window) return;
    rate.previous = window === rate.window + 1 ? rate.current : 0;
    rate.current = 0;
    rate.window = window;
  }

  #command(name: string): CommandStatistics {
    let command = this.byCommand.get(name);
    if (command === undefined) this.byCommand.set(name, (command = { calls: 0, totalMs: 0, rejected: 0, failed: 0 }));
    return command;
  }
}
