import { setTimeout as sleep } from 'node:timers/promises';
import type { SkerryClient } from '../../src/client/index.js';
import { SkerryError } from '../../src/client/index.js';
import { Pacer } from './pacer.js';

/** Reads are faster than writes, and would otherwise take the CPU while the writers wait for an election. */
const readIntervalMs = 50;

interface Register {
  readonly key: string;
  /** The largest number for which a write was started. */
  invoked: number;
  /** Largest number whose write was acknowledged. */
  acked: number;
  /** Largest number that any finished read has seen. */
  seen: number;
}

export interface LoadOptions {
  /** The timeout of each call. Defaults to 20 s. */
  readonly timeoutMs?: number;
  /** The pause of each writer and reader, except in ackedMore() and during(). Defaults to 1 s. */
  readonly pauseMs?: number;
}

export interface LoadReport {
  readonly writes: number;
  readonly reads: number;
  /** The number of failed calls by their code and message. */
  readonly failures: ReadonlyMap<string, number>;
  /** The results that violate linearizability. */
  readonly violations: readonly string[];
  /** The longest time in which no write was acknowledged. */
  readonly longestGapMs: number;
}

/**
 * A load that checks linearizability as it runs. Each register has one reader and one writer, which writes 1,
 * 2, 3 and so on in sequence. A read that starts after write n was acknowledged, or after another read
 * returned n, must return at least n. It must never return a number whose write has not started (Herlihy and
 * Wing 1990, section 3).
 */
export class RegisterLoad {
  /**
   * While this is true, a write may fail because a merge has dropped its deduplication state after an attempt
   * with an unknown outcome (docs/shards.md). Its writer stops, but no failure is reported.
   */
  allowsMerges = false;
  readonly #client: SkerryClient;
  readonly #timeoutMs: number;
  readonly #pacer: Pacer;
  readonly #registers: Register[];
  readonly #failures = new Map<string, number>();
  readonly #violations: string[] = [];
  #stopping = false;
  #writes = 0;
  #reads = 0;
  #lastAckAt = performance.now();
  #longestGapMs = 0;
  #gapMs = 0;
  readonly #loops: Promise<void>[] = [];
  #waiters: { target: number; done: () => void }[] = [];

  constructor(client: SkerryClient, prefix: string, count: number, options: LoadOptions = {}) {
    this.#client = client;
    this.#timeoutMs = options.timeoutMs ?? 20_000;
    this.#pacer = new Pacer(options.pauseMs ?? 1_000);
    this.#registers = Array.from({ length: count }, (_, i) => ({
      key: `${prefix}/${i}`,
      invoked: 0,
      acked: 0,
      seen: 0,
    }));
  }

  start(): void {
    this.#lastAckAt = performance.now();
    for (const register of this.#registers) this.#loops.push(this.#writeLoop(register), this.#readLoop(register));
  }

  /** Runs the load at full speed, and resolves once `more` further writes were acknowledged. */
  ackedMore(more: number): Promise<void> {
    return this.#pacer.burst(new Promise((done) => this.#waiters.push({ target: this.#writes + more, done })));
  }

  /** Runs the load at full speed during a short change, so that the change meets calls in flight. */
  during<T>(change: Promise<T>): Promise<T> {
    return this.#pacer.burst(change);
  }

  /** Stops the load and reads every register once more. */
  async stop(): Promise<LoadReport> {
    this.#stopping = true;
    await this.#pacer.burst(Promise.all(this.#loops));
    await this.verify(this.#client);
    return this.report();
  }

  report(): LoadReport {
    const writes = this.#writes;
    const reads = this.#reads;
    const failures = this.#failures;
    const violations = this.#violations;
    const longestGapMs = this.#longestGapMs;
    return { writes, reads, failures, violations, longestGapMs };
  }

  /** Returns the longest period without an acknowledged write since the previous call. */
  takeGapMs(): number {
    const gapMs = Math.max(this.#gapMs, performance.now() - this.#lastAckAt);
    this.#gapMs = 0;
    return gapMs;
  }

  /** Reads every register through the given client and checks the results. */
  async verify(client: SkerryClient): Promise<void> {
    for (const register of this.#registers) await this.#readOnce(register, client);
  }

  async #writeLoop(register: Register): Promise<void> {
    while (!this.#stopping) {
      const value = register.invoked + 1;
      register.invoked = value;
      try {
        await this.#client.set(register.key, String(value), { timeoutMs: this.#timeoutMs });
        register.acked = value;
        this.#noteAck();
        await this.#pacer.pause();
      } catch (error) {
        this.#noteFailure(error);
        // The outcome is unknown and the write may still be applied after a later one, so this writer stops.
        return;
      }
    }
  }

  async #readLoop(register: Register): Promise<void> {
    while (!this.#stopping) {
      try {
        await Promise.all([this.#readOnce(register, this.#client), sleep(readIntervalMs)]);
        this.#reads++;
        await this.#pacer.pause();
      } catch (error) {
        this.#noteFailure(error);
        // A closed client fails every call immediately, so there is nothing more to check.
        if (error instanceof SkerryError && error.code === 'CLIENT_CLOSED') return;
      }
    }
  }

  async #readOnce(register: Register, client: SkerryClient): Promise<void> {
    const atLeast = Math.max(register.acked, register.seen);
    const answer = await client.get(register.key, { timeoutMs: this.#timeoutMs });
    const value = answer === null ? 0 : Number(answer.toString());
    if (value < atLeast || value > register.invoked) {
      this.#violations.push(`${register.key}: read ${value}, expected ${atLeast} to ${register.invoked}`);
    }
    register.seen = Math.max(register.seen, value);
  }

  #noteAck(): void {
    this.#writes++;
    const now = performance.now();
    const gapMs = now - this.#lastAckAt;
    this.#gapMs = Math.max(this.#gapMs, gapMs);
    this.#longestGapMs = Math.max(this.#longestGapMs, gapMs);
    this.#lastAckAt = now;
    const due = this.#waiters.filter((waiter) => waiter.target <= this.#writes);
    if (due.length === 0) return;
    this.#waiters = this.#waiters.filter((waiter) => waiter.target > this.#writes);
    for (const waiter of due) waiter.done();
  }

  #noteFailure(error: unknown): void {
    if (this.allowsMerges && error instanceof SkerryError && error.details['kind'] === 'sessionExpired') return;
    const failure =
      error instanceof SkerryError ? `${error.code}: ${error.message}` : `not a SkerryError: ${String(error)}`;
    this.#failures.set(failure, (this.#failures.get(failure) ?? 0) + 1);
  }
}
