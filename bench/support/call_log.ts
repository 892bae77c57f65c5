interface Call {
  readonly startMs: number;
  readonly endMs: number;
  readonly hasFailed: boolean;
}

/** An interval on the clock of performance.now(). */
export interface Period {
  readonly startMs: number;
  readonly endMs: number;
}

/** The latencies include failed calls, so that a timeout cannot improve them. They are NaN without calls. */
interface CallSummary {
  readonly calls: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly longestMs: number;
}

/** Records every call of a load, for periods whose bounds are known only afterwards. */
export class CallLog {
  readonly #calls: Call[] = [];
  readonly #nowMs: () => number;
  #hasPrintedError = false;

  constructor(nowMs = (): number => performance.now()) {
    this.#nowMs = nowMs;
  }

  /** Runs a call, and prints the first error. An open loop passes the time at which the call was due. */
  async record(call: () => Promise<unknown>, startMs = this.#nowMs()): Promise<void> {
    let hasFailed = false;
    try {
      await call();
    } catch (error) {
      if (!this.#hasPrintedError) console.log(`a call failed: ${String(error)}`);
      this.#hasPrintedError = true;
      hasFailed = true;
    }
    this.#calls.push({ startMs, endMs: this.#nowMs(), hasFailed });
  }

  /** Summarizes the finished calls that overlap the period, each with its whole latency. */
  summarize(period: Period): CallSummary {
    const calls = this.#calls.filter(({ startMs, endMs }) => endMs > period.startMs && startMs < period.endMs);
    const latencies = calls.map(({ startMs, endMs }) => endMs - startMs).sort((a, b) => a - b);
    const percentile = (percent: number): number => latencies[Math.ceil((calls.length * percent) / 100) - 1] ?? NaN;
    return {
      calls: calls.length,
      failed: calls.filter(({ hasFailed }) => hasFailed).length,
      p50Ms: percentile(50),
      p99Ms: percentile(99),
      longestMs: percentile(100),
    };
  }
}
