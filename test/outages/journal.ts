import { nowMs } from './clock.js';

export interface Call {
  readonly name: string;
  readonly startMs: number;
  readonly tookMs: number;
}

const slowCallMs = 100;

/** The calls, events and violations of one case. */
export class Journal {
  readonly violations: string[] = [];
  readonly #calls: Call[] = [];
  readonly #inFlight = new Set<Promise<unknown>>();
  readonly #events: string[] = [];

  /** Times a call. An error, which includes a wrong result, is a violation. */
  async record(name: string, call: () => Promise<unknown>): Promise<void> {
    const startMs = nowMs();
    const recorded = call()
      .catch((error: unknown) => this.violate(`${name} failed: ${String(error)}`))
      .then(() => this.#calls.push({ name, startMs, tookMs: nowMs() - startMs }));
    this.#inFlight.add(recorded);
    await recorded;
    this.#inFlight.delete(recorded);
  }

  /** Runs a step of the case, and records its error as a violation. */
  attempt(step: () => Promise<void>): Promise<void> {
    return step().catch((error: unknown) => this.violate(String(error)));
  }

  /** Waits until the calls that have started are recorded. */
  async waitForCalls(): Promise<void> {
    await Promise.all(this.#inFlight);
  }

  violate(what: string): void {
    this.violations.push(stamp(nowMs(), what));
  }

  note(what: string): void {
    this.#events.push(stamp(nowMs(), what));
  }

  /** Lists the slow calls, events and violations by time, for a comparison with the logs of the servers. */
  format(): string {
    const slowCalls = this.#calls
      .filter(({ tookMs }) => tookMs >= slowCallMs)
      .map(({ name, startMs, tookMs }) => stamp(startMs, `${name} took ${tookMs.toFixed(0)} ms`));
    return `${[...slowCalls, ...this.#events, ...this.violations].sort().join('\n')}\n`;
  }

  /** @throws Error if no finished call matches, because a period without calls proves nothing */
  findLongest(period: string, matches: (startMs: number, endMs: number) => boolean): Call {
    const calls = this.#calls.filter(({ startMs, tookMs }) => matches(startMs, startMs + tookMs));
    if (calls.length === 0) throw new Error(`no call finished ${period}`);
    return calls.reduce((longest, call) => (call.tookMs > longest.tookMs ? call : longest));
  }
}

function stamp(timeMs: number, text: string): string {
  return `${new Date(timeMs).toISOString()} ${text}`;
}
