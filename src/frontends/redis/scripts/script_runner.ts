import { BoundedMap } from '../../../base/bounded_map.js';
import type { Runtime } from '../../../base/runtime.js';
import type { RowTransaction } from '../data/row_transaction.js';
import { inlineRetryAfterRuns, inlineSourceBytesMax, scriptMsMax, scriptsKnownMax } from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { compilesQuickly, InlineScripts } from './inline_scripts.js';
import type { ScriptRun } from './messages.js';
import type { ScriptEnd, ScriptHost, ScriptThreads } from './script_threads.js';

/** This error is thrown only to roll a script back. */
const rollback = new RedisError('ERR the script must run on a thread');

/** Runs a script on the main thread if it can, and otherwise on a worker thread. */
export class ScriptRunner {
  readonly #runtime: Runtime;
  readonly #threads: ScriptThreads;
  readonly #inline: InlineScripts;
  /**
   * Maps a script's source to the number of runs until it is tried on the main thread again. The least
   * recently run script is evicted first.
   */
  readonly #threadRuns = new BoundedMap<string, number>(scriptsKnownMax);

  constructor(runtime: Runtime, threads: ScriptThreads) {
    this.#runtime = runtime;
    this.#threads = threads;
    this.#inline = new InlineScripts(runtime);
  }

  /**
   * `createHost` is called for each attempt.
   * @throws RedisError, or the error that the host threw
   */
  async run(script: ScriptRun, tx: RowTransaction, createHost: () => ScriptHost): Promise<ScriptEnd> {
    const { source } = script;
    const threadRuns = this.#threadRuns.get(source) ?? (compilesQuickly(source) ? 0 : Infinity);
    this.#remember(source, Math.max(threadRuns - 1, 0));
    if (threadRuns > 0 || !this.#inline.accepts(script)) return this.#threads.run(script, createHost());
    const endsAtMs = this.#runtime.nowMs() + scriptMsMax;
    const end = await this.#runInline(script, tx, createHost(), endsAtMs);
    if (end !== null) return end;
    this.#remember(source, inlineRetryAfterRuns);
    return this.#threads.run(script, createHost(), endsAtMs - this.#runtime.nowMs());
  }

  async #runInline(
    script: ScriptRun,
    tx: RowTransaction,
    host: ScriptHost,
    endsAtMs: number,
  ): Promise<ScriptEnd | null> {
    const result: { end: ScriptEnd | null } = { end: null };
    const { memory } = tx;
    tx.memory = memory.copy();
    const error = await tx.runAtomically(async () => {
      result.end = await this.#inline.run(script, host, endsAtMs);
      if (result.end === null) throw rollback;
      return null;
    });
    if (error === rollback) tx.memory = memory;
    else if (error instanceof RedisError) throw error;
    return result.end;
  }

  #remember(source: string, runs: number): void {
    if (source.length > inlineSourceBytesMax) return;
    this.#threadRuns.set(source, runs);
  }
}
