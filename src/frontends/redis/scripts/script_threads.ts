import { Worker } from 'node:worker_threads';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import { toError } from '../../../base/thrown.js';
import {
  callWaitMs,
  callsWithoutYieldMax,
  scriptBytesMax,
  scriptInstructionsMax,
  scriptMsMax,
  scriptSilenceMs,
  scriptThreadsMax,
} from '../limits.js';
import { RedisError } from '../protocol/reply.js';
import { CallChannel } from './call_channel.js';
import {
  decodeCall,
  encodeReply,
  type FromScript,
  type ScriptCall,
  type ScriptReply,
  type ScriptRun,
  type ThreadSettings,
} from './messages.js';

export type ScriptEnd = Extract<FromScript, { type: 'end' }>;

/** The services that the main thread provides to a script. */
export interface ScriptHost {
  /** Runs a command. A rejection aborts the script with that error. */
  call(call: ScriptCall): Promise<Exclude<ScriptReply, 'abort'>>;
  log(text: string): void;
}

interface Running {
  readonly host: ScriptHost;
  readonly resolve: (end: ScriptEnd) => void;
  readonly reject: (error: unknown) => void;
  /** The deadline on the runtime's monotonic clock. */
  readonly endsAtMs: number;
  /** The reason why the script was aborted. */
  failure: unknown;
}

export function scriptTimeoutError(): RedisError {
  return new RedisError(`ERR the script ran for more than ${scriptMsMax} ms and was terminated`);
}

/** A worker thread with a Lua interpreter. */
class ScriptThread {
  readonly #worker: Worker;
  readonly #channel = new CallChannel();
  readonly #runtime: Runtime;
  #running: Running | null = null;
  #silence: TimerHandle | null = null;
  /** A thread may start slowly on a busy machine. That time does not count as unresponsiveness. */
  #isReady = false;
  isOver = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
    const limits = { instructions: scriptInstructionsMax, bytes: scriptBytesMax };
    this.#worker = new Worker(new URL('./script_worker.js', import.meta.url), {
      workerData: { limits, channel: this.#channel.memory } satisfies ThreadSettings,
      name: 'skerry-scripts',
    });
    this.#worker.on('message', (message: FromScript) => void this.#handle(message));
    this.#worker.on('error', (error) => this.#end(`the script crashed the Lua interpreter: ${toError(error).message}`));
    this.#worker.on('exit', () => this.#end('the script was terminated'));
  }

  run(script: ScriptRun, host: ScriptHost, timeoutMs: number): Promise<ScriptEnd> {
    return new Promise((resolve, reject) => {
      this.#running = { host, resolve, reject, endsAtMs: this.#runtime.nowMs() + timeoutMs, failure: undefined };
      this.#channel.resume(this.#isReady);
      this.#worker.postMessage(script);
      void this.#serveCalls(this.#running, null);
    });
  }

  close(): void {
    this.#end('the store is shutting down');
    void this.#worker.terminate();
  }

  /** The instruction limit cannot stop a script that hangs in a single instruction. */
  #startWatchdog(): void {
    this.#silence = this.#runtime.after(scriptSilenceMs, () => {
      this.#end(`the script was unresponsive for ${scriptSilenceMs} ms and was terminated`);
      void this.#worker.terminate();
    });
  }

  async #handle(message: FromScript): Promise<void> {
    const running = this.#running;
    if (message.type === 'ready') this.#isReady = true;
    if (running === null) return;
    if (message.type === 'ready') {
      this.#startWatchdog();
      return;
    }
    if (message.type === 'log') {
      running.host.log(message.text);
      return;
    }
    this.#silence?.cancel();
    if (message.type === 'call') {
      await this.#serveCalls(running, message);
      return;
    }
    this.#running = null;
    if (running.failure === undefined) running.resolve(message);
    else running.reject(running.failure);
  }

  async #executeCall(call: ScriptCall, running: Running): Promise<ScriptReply> {
    try {
      if (this.#runtime.nowMs() > running.endsAtMs) throw scriptTimeoutError();
      return await running.host.call(call);
    } catch (error) {
      running.failure = error;
      return 'abort';
    }
  }

  /**
   * Lets the script run, and executes its calls for as long as they follow each other closely. After that,
   * the next call arrives as a message, so the event loop can run other work.
   */
  async #serveCalls(running: Running, posted: ScriptCall | null): Promise<void> {
    const channel = this.#channel;
    let call = posted;
    for (let served = 0; ; served++) {
      if (call !== null) {
        const reply = encodeReply(await this.#executeCall(call, running));
        if (this.isOver) return;
        channel.writeReply(reply, () => this.#worker.postMessage(reply));
        channel.resume(served < callsWithoutYieldMax);
      }
      const next = channel.waitForCall(callWaitMs);
      if (next === undefined) break;
      call = decodeCall(next);
    }
    if (this.#isReady) this.#startWatchdog();
  }

  #end(reason: string): void {
    this.isOver = true;
    this.#silence?.cancel();
    this.#running?.reject(new RedisError(`ERR ${reason}`));
    this.#running = null;
  }
}

/** A pool of script threads. They are started on demand and then reused. */
export class ScriptThreads {
  readonly #runtime: Runtime;
  readonly #all = new Set<ScriptThread>();
  #idle: ScriptThread[] = [];
  /** The scripts that wait for a thread, at most one per slot. */
  readonly #waiting: { resolve(thread: ScriptThread): void; reject(error: RedisError): void }[] = [];
  #isClosed = false;

  constructor(runtime: Runtime) {
    this.#runtime = runtime;
  }

  /** @throws RedisError, or the error that the host threw */
  async run(script: ScriptRun, host: ScriptHost, timeoutMs = scriptMsMax): Promise<ScriptEnd> {
    const thread = await this.#take();
    try {
      return await thread.run(script, host, timeoutMs);
    } finally {
      this.#releaseThread(thread);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const thread of this.#all) thread.close();
    for (const waiter of this.#waiting.splice(0)) waiter.reject(new RedisError('ERR the store is shutting down'));
  }

  #take(): Promise<ScriptThread> | ScriptThread {
    if (this.#isClosed) throw new RedisError('ERR the store is shutting down');
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      if (!idle.isOver) return idle;
      this.#all.delete(idle);
    }
    if (this.#all.size >= scriptThreadsMax)
      return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
    return this.#start();
  }

  #start(): ScriptThread {
    const thread = new ScriptThread(this.#runtime);
    this.#all.add(thread);
    return thread;
  }

  #releaseThread(thread: ScriptThread): void {
    let next = thread;
    if (thread.isOver) {
      this.#all.delete(thread);
      if (this.#isClosed || this.#waiting.length === 0) return;
      next = this.#start();
    }
    const waiter = this.#waiting.shift();
    if (waiter === undefined) this.#idle.push(next);
    else waiter.resolve(next);
  }
}
