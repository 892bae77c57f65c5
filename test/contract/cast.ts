import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { errorMessage } from '../../src/base/thrown.js';
import type { ClientWorker, WorkerRequest, WorkerResponse } from '../clients/workers.js';
import { eventually } from '../cluster/support.js';
import { type EntryPoint, type EntryPointName, entryPoints } from './entry_points.js';
import type { DriverOptions, Venue } from './stage.js';

/** It only detects hangs, and is far above what any step takes on a busy machine. */
export const hangMs = 60_000;

/** How often awaitWithAllowance() reads, and the time above which a read shows a stall instead of a busy machine. */
const probeGapMs = 250;
const probeMsMax = 1_000;

type WithoutTimeout<Request> = Request extends unknown ? Omit<Request, 'timeoutMs'> & { timeoutMs?: number } : never;
type Request = WithoutTimeout<WorkerRequest>;

/** Resolves with null if the work has not finished in time. */
export async function inTime<T>(limitMs: number, work: Promise<T>): Promise<T | null> {
  const finished = new AbortController();
  return Promise.race([work, sleep(limitMs, null, { signal: finished.signal })]).finally(() => finished.abort());
}

interface TimeGuarantee {
  readonly limitMs: number;
  readonly allowanceMs: number;
  /** A read that the fault does not affect. */
  readonly probe: () => Promise<WorkerResponse>;
}

/**
 * Resolves with null if the work outlasts a guaranteed time and an allowance. The time of successful probes does not
 * count, so the allowance grows on a busy machine, but not while the cluster is stalled.
 */
export async function awaitWithAllowance<T>(
  work: Promise<T>,
  { limitMs, allowanceMs, probe }: TimeGuarantee,
): Promise<T | null> {
  let endMs = performance.now() + limitMs + allowanceMs;
  let result = await inTime(limitMs + probeGapMs, work);
  while (result === null && performance.now() < endMs) {
    const beganMs = performance.now();
    const response = await inTime(Math.min(probeMsMax, endMs - beganMs), probe());
    if (response !== null && response.error === undefined) endMs += performance.now() - beganMs;
    result = await inTime(Math.max(0, Math.min(probeGapMs, endMs - performance.now())), work);
  }
  return result;
}

function checkSuccess({ op }: Request, response: WorkerResponse): WorkerResponse {
  if (response.error !== undefined) throw new Error(`${op} failed with ${response.error}: ${response.message}`);
  return response;
}

/** A worker, with the ways in which the scenarios call it. */
export class Actor {
  readonly worker: ClientWorker;

  constructor(worker: ClientWorker) {
    this.worker = worker;
  }

  /** Returns the response, which may be an error. The default timeout is too long to end a scenario's wait. */
  attempt(request: Request): Promise<WorkerResponse> {
    return this.worker.call({ timeoutMs: 2 * hangMs, ...request });
  }

  /** @throws Error if the request fails or hangs */
  async run(request: Request): Promise<WorkerResponse> {
    const response = await inTime(hangMs, this.attempt(request));
    if (response === null) throw new Error(`${request.op} hangs`);
    return checkSuccess(request, response);
  }

  /** Sends a burst, and waits for as long as responses arrive. @throws Error if a request fails or the rest hang */
  async runAll(requests: readonly Request[]): Promise<WorkerResponse[]> {
    let pending = requests.length;
    const all = Promise.all(
      requests.map(async (request) => {
        const response = await this.attempt(request);
        pending--;
        return checkSuccess(request, response);
      }),
    );
    for (;;) {
      const pendingBefore = pending;
      const responses = await inTime(hangMs, all);
      if (responses !== null) return responses;
      if (pending === pendingBefore) throw new Error(`${pending} of ${requests.length} requests hang`);
    }
  }

  /** Repeats a request until it succeeds. */
  insist(request: Request): Promise<WorkerResponse> {
    return eventually(`${request.op} succeeds`, async () => {
      const response = await this.attempt({ timeoutMs: 5_000, ...request });
      return response.error === undefined ? response : null;
    });
  }

  /** Reads a stream until it delivers the value or fails, and returns that response. */
  async readUntil(handle: number, value: string): Promise<WorkerResponse> {
    for (;;) {
      const response = await this.attempt({ op: 'next', handle });
      if (response.error !== undefined || response.value === value) return response;
    }
  }
}

/** One entry point in a scenario. */
export interface Role extends EntryPoint {
  readonly name: EntryPointName;
  readonly client: Actor;
  /** A client of the same data that the faults do not affect. */
  readonly observer: Actor;
  /** Returns a key that no other role or scenario uses. */
  readonly key: (suffix: string) => string;
}

let castCount = 0;

/** The entry points to which a scenario applies. They play each step concurrently. */
export class Cast {
  readonly roles: readonly Role[];
  readonly #t: Test;
  readonly #failed = new Set<Role>();

  constructor(
    t: Test,
    stage: Venue,
    names: readonly EntryPointName[],
    options: DriverOptions = {},
    observerToken?: string,
  ) {
    const scenario = ++castCount;
    this.#t = t;
    this.roles = names.map((name, at) => {
      const entryPoint = entryPoints[name];
      const client = new Actor(stage.startDriver(name, options));
      const observer = new Actor(
        stage.startObserver(
          entryPoint.model,
          observerToken === undefined ? options : { ...options, token: observerToken },
        ),
      );
      return { ...entryPoint, name, client, observer, key: (suffix) => `${scenario}.${at}/${suffix}` };
    });
    t.teardown(() => this.#stop());
  }

  /** Runs a step for each role, as one assertion for each. A role that fails takes no further part. */
  async each(step: string, play: (role: Role) => Promise<unknown>): Promise<void> {
    await Promise.all(this.roles.map((role) => this.#play(role, step, play)));
  }

  /** Like each(), for steps that need too much of the machine to overlap. */
  async inTurn(step: string, play: (role: Role) => Promise<unknown>): Promise<void> {
    for (const role of this.roles) await this.#play(role, step, play);
  }

  async #play(role: Role, step: string, play: (role: Role) => Promise<unknown>): Promise<void> {
    if (this.#failed.has(role)) return;
    try {
      await play(role);
      this.#t.pass(`${role.name}: ${step}`);
    } catch (error) {
      this.#failed.add(role);
      this.#t.fail(`${role.name}: ${step}: ${errorMessage(error).slice(0, 400)}`);
    }
  }

  /** Only the scenario about closing depends on an orderly exit. */
  async #stop(): Promise<void> {
    const workers = this.roles.flatMap(({ client, observer }) => [client.worker, observer.worker]);
    for (const worker of workers) worker.signal?.('SIGKILL');
    await Promise.allSettled(workers.map((worker) => worker.close()));
  }
}
