import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import type { SkerryClient } from '../../../src/client/index.js';
import type { Checker } from './checker.js';
import { type StepResult, Workers } from './workers.js';

const pauseMs = 2_000;
/** Reads are faster than writes, and would otherwise take the CPU while the writers wait for an election. */
const readIntervalMs = 50;

interface Register {
  readonly key: string;
  /** The largest number for which a write was started. */
  invoked: number;
  /** The largest number whose write was acknowledged. */
  acked: number;
  /** The largest number that any finished read has seen. */
  seen: number;
}

/**
 * Checks linearizability. Each register has one reader and one writer, which writes 1, 2, 3 and so on in
 * sequence. A read that starts after write n was acknowledged, or after another read returned n, must return
 * at least n. It must never return a number whose write has not started (Herlihy and Wing 1990, section 3).
 * No call may fail.
 */
export class RegisterChecker implements Checker {
  readonly writers = new Workers(pauseMs);
  readonly #readers = new Workers(pauseMs);
  readonly #client: SkerryClient;
  readonly #registers: readonly Register[];
  readonly #violations: string[] = [];

  constructor(client: SkerryClient, count: number) {
    this.#client = client;
    this.#registers = Array.from({ length: count }, (_, i) => ({
      key: `register/${i}`,
      invoked: 0,
      acked: 0,
      seen: 0,
    }));
    for (const register of this.#registers) {
      this.writers.add(() => this.#write(register));
      this.#readers.add(async () => {
        await Promise.all([this.#read(register, client), sleep(readIntervalMs)]);
        return 'done';
      });
    }
  }

  /** Runs the writers and readers without pauses until the promise settles. */
  atFullSpeed<T>(until: Promise<T>): Promise<T> {
    return this.writers.atFullSpeed(this.#readers.atFullSpeed(until));
  }

  /** Waits until every register has been written and read again, several times. */
  async advance(): Promise<void> {
    await Promise.all([this.writers.advance(5), this.#readers.advance(2)]);
  }

  async check(t: Test): Promise<void> {
    await this.advance();
    this.#assertCorrect(t);
  }

  /** Stops the load, and reads every register through another client. */
  async finish(t: Test, other: SkerryClient): Promise<void> {
    await this.stop();
    for (const client of [this.#client, other]) {
      await Promise.all(this.#registers.map((register) => this.#read(register, client)));
    }
    this.#assertCorrect(t);
    t.comment(`${this.writers.steps} writes, ${this.#readers.steps} reads`);
  }

  async stop(): Promise<void> {
    await Promise.all([this.writers.stop(), this.#readers.stop()]);
  }

  #assertCorrect(t: Test): void {
    t.strictSame(this.#violations, [], 'no read was stale and no acknowledged write is missing');
    t.strictSame([...this.writers.failures, ...this.#readers.failures], [], 'no register operation failed');
  }

  async #write(register: Register): Promise<StepResult> {
    const value = ++register.invoked;
    await this.#client.set(register.key, String(value));
    register.acked = value;
    return 'done';
  }

  async #read(register: Register, client: SkerryClient): Promise<void> {
    const atLeast = Math.max(register.acked, register.seen);
    const value = Number((await client.get(register.key))?.toString() ?? 0);
    if (!(value >= atLeast && value <= register.invoked)) {
      this.#violations.push(`${register.key}: read ${value}, expected ${atLeast} to ${register.invoked}`);
    }
    register.seen = Math.max(register.seen, value);
  }
}
