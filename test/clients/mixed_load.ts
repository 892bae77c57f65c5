import { setTimeout as sleep } from 'node:timers/promises';
import type { Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { type StepResult, Workers } from '../cluster/scenario/workers.js';
import { checkHistory } from '../linearizability/check_history.js';
import { type Answer, type Call, HistoryRecorder } from '../linearizability/history.js';
import type { ClientWorker, WorkerKey, WorkerRequest, WorkerResponse } from './workers.js';
import { createRandom } from '../support/random.js';

const random = createRandom();

const registers: readonly WorkerKey[] = ['register', 'régistre{a}', ['register', 1], ['register', -1.5, true]];
const counters: readonly WorkerKey[] = ['counter', ['counter', 1], ['counter', 2], ['counter', 3]];
const pair: readonly WorkerKey[] = ['left', ['right']];
const guarded: WorkerKey = ['guarded'];
const lockName: WorkerKey = ['lock', 1];
const lockTtlMs = 6_000;
/** No call may fail within this time, so the counters must be exact. */
const timeoutMs = 120_000;
const pauseMs = 100;

/** A time during which a client certainly regarded itself as the holder of the lock. */
interface Tenure {
  readonly language: string;
  readonly token: number;
  readonly fromMs: number;
  /** When the last request was sent whose response said that the lock was held. */
  untilMs: number | null;
  /** The revision of its write under `holding`, if that was applied. */
  revision: number | null;
}

/** Every client uses the same registers, counters and lock. Each kind of load has a loop for each client. */
export class MixedLoad {
  readonly #loops = new Workers(pauseMs);
  readonly #clients: readonly ClientWorker[];
  readonly #history = new HistoryRecorder();
  readonly #counts = new Map(counters.map((key) => [key, new Array<number>()]));
  readonly #tenures: Tenure[] = [];
  #pairWrites = 0;
  #lastValue = 0;
  #undetermined = 0;

  constructor(clients: readonly ClientWorker[]) {
    this.#clients = clients;
    for (const client of clients) {
      this.#loops.add(() => this.#useRegister(client, timeoutMs));
      // These calls often time out, which tests what their errors say about the outcome.
      this.#loops.add(() => this.#useRegister(client, random.chance(0.25) ? random.int(1, 20) : timeoutMs));
      this.#loops.add(() => this.#incrementCounters(client));
      this.#loops.add(() => this.#incrementPair(client));
      this.#loops.add(() => this.#useLock(client));
    }
  }

  /** Waits until each client has made progress with each kind of load. */
  async advance(t: Test, when: string): Promise<void> {
    await this.#loops.advance(2);
    t.strictSame(this.#loops.failures, [], `every language makes progress ${when}`);
  }

  /** Runs a fault without pauses in the load, so that it hits calls in flight. */
  during<T>(fault: () => Promise<T>): Promise<T> {
    return this.#loops.atFullSpeed(sleep(random.int(pauseMs, 2 * pauseMs)).then(fault));
  }

  stop(): Promise<void> {
    return this.#loops.stop();
  }

  /** Runs a call on a register and records it. It returns null if the call has timed out. */
  async #record(
    client: ClientWorker,
    key: WorkerKey,
    call: Call,
    request: WorkerRequest,
    toAnswer: (response: WorkerResponse) => Answer | null,
  ): Promise<WorkerResponse | null> {
    const id = this.#history.begin(this.#clients.indexOf(client), JSON.stringify(key), call, performance.now());
    const response = await client.call(request);
    if (response.error === undefined) {
      const answer = toAnswer(response);
      if (answer === null) this.#history.leaveOut(id);
      else this.#history.end(id, answer, performance.now());
      return response;
    }
    if (response.mayBeApplied === true) this.#undetermined++;
    else this.#history.leaveOut(id);
    if (request.timeoutMs === timeoutMs) throw callError(client, request, response);
    return null;
  }

  #read(client: ClientWorker, key: WorkerKey, limitMs: number): Promise<WorkerResponse | null> {
    const request = { op: 'get', key, timeoutMs: limitMs } as const;
    return this.#record(client, key, { kind: 'get' }, request, ({ value }) => ({ kind: 'get', value: toText(value) }));
  }

  async #useRegister(client: ClientWorker, limitMs: number): Promise<StepResult> {
    const key = must(registers[random.int(0, registers.length - 1)], 'a register');
    const value = `${client.language} ${++this.#lastValue}`;
    const seen = await this.#read(client, key, limitMs);
    if (seen === null) return 'failed';
    const common = { key, timeoutMs: limitMs };
    const choice = random.int(0, 4);
    let response;
    if (choice === 0) {
      const call = { kind: 'delete' } as const;
      response = await this.#record(client, key, call, { op: 'delete', ...common }, () => call);
    } else if (choice < 3) {
      const call = { kind: 'set', value } as const;
      response = await this.#record(client, key, call, { op: 'put', value, ...common }, () => ({ kind: 'set' }));
    } else {
      // Values are unique, so a check of the revision is a comparison of the value. A rejected write is left
      // out of the history, where a read of its value would be a violation.
      const call = { kind: 'swap', expected: toText(seen.value), value } as const;
      const checks = [{ key, revision: must(seen.revision, 'a revision') }];
      const request = { op: 'atomic', checks, puts: [{ key, value }], timeoutMs: limitMs } as const;
      response = await this.#record(client, key, call, request, ({ applied }) =>
        applied === true ? { kind: 'swap', applied, current: null } : null,
      );
    }
    return response === null ? 'failed' : 'done';
  }

  async #incrementCounters(client: ClientWorker): Promise<StepResult> {
    const increments = [...this.#counts].map(async ([key, counts]) => {
      counts.push(Number((await succeed(client, { op: 'increment', key, timeoutMs })).value));
    });
    await Promise.all(increments);
    return 'done';
  }

  async #incrementPair(client: ClientWorker): Promise<StepResult> {
    const { applied } = await succeed(client, { op: 'atomic', increments: pair, timeoutMs });
    if (applied !== true) throw new Error(`${client.language}: a write without checks was not applied`);
    this.#pairWrites++;
    return 'done';
  }

  async #useLock(client: ClientWorker): Promise<StepResult> {
    const { id: handle, token } = await succeed(client, { op: 'lock', key: lockName, ttlMs: lockTtlMs, timeoutMs });
    const { language } = client;
    const fromMs = performance.now();
    const tenure: Tenure = { language, token: must(token, 'a token'), fromMs, untilMs: null, revision: null };
    this.#tenures.push(tenure);
    const write = await succeed(client, { op: 'atomic', increments: [guarded], holding: handle, timeoutMs });
    if (write.applied === true) tenure.revision = must(write.revision, 'a revision');
    await sleep(random.int(0, 49));
    const askedMs = performance.now();
    if ((await succeed(client, { op: 'held', handle, timeoutMs })).held === true) tenure.untilMs = askedMs;
    await succeed(client, { op: 'unlock', handle, timeoutMs });
    return write.applied === true ? 'done' : 'failed';
  }

  /** Stops the load, and checks everything that it has recorded. */
  async finish(t: Test): Promise<void> {
    await this.stop();
    t.strictSame(this.#loops.failures, [], 'no call with a long timeout failed');
    const fenced = this.#tenures.filter(({ revision }) => revision !== null).length;
    for (const client of this.#clients) {
      await Promise.all(registers.map((key) => this.#read(client, key, timeoutMs)));
      const count = async (key: WorkerKey): Promise<unknown> =>
        (await succeed(client, { op: 'get', key, timeoutMs })).value;
      t.strictSame(
        await Promise.all([...counters, ...pair, guarded].map(count)),
        [...[...this.#counts.values()].map(({ length }) => length), this.#pairWrites, this.#pairWrites, fenced],
        `${client.language} reads counters that equal the numbers of acknowledged writes`,
      );
    }
    for (const counts of this.#counts.values()) {
      const isExact = counts.toSorted((a, b) => a - b).every((count, at) => count === at + 1);
      t.ok(isExact, 'the increments of a counter returned each number once');
    }
    const { verdict, operations } = checkHistory(this.#history.history());
    t.strictSame(verdict, { kind: 'ok' }, 'the history of the registers is linearizable');
    this.#checkTenures(t);
    t.comment(
      `${operations} register operations (${this.#undetermined} undetermined), ` +
        `${[...this.#counts.values()].flat().length} increments, ${this.#pairWrites} atomic writes, ` +
        `${this.#tenures.length} tenures (${this.#tenures.filter(({ untilMs }) => untilMs === null).length} lost)`,
    );
  }

  #checkTenures(t: Test): void {
    const byToken = this.#tenures.toSorted((a, b) => a.token - b.token);
    const findPairs = (list: readonly Tenure[], isWrong: (earlier: Tenure, later: Tenure) => boolean): Tenure[][] =>
      list.flatMap((later, at) => {
        const earlier = list[at - 1];
        return earlier !== undefined && isWrong(earlier, later) ? [[earlier, later]] : [];
      });
    t.strictSame(
      findPairs(byToken, (earlier, later) => earlier.token === later.token || (earlier.revision ?? 0) >= later.token),
      [],
      'tokens are unique, and no write under a lock was applied after the next holder had acquired it',
    );
    t.strictSame(
      findPairs(
        byToken.filter(({ untilMs }) => untilMs !== null),
        (earlier, later) => (earlier.untilMs ?? 0) > later.fromMs,
      ),
      [],
      'tokens increase over time, and no two clients held the lock at once',
    );
  }
}

function toText(value: WorkerResponse['value']): string | null {
  return value === null || value === undefined ? null : String(value);
}

function callError({ language }: ClientWorker, { op }: WorkerRequest, { error, message }: WorkerResponse): Error {
  return new Error(`${language}: ${op} failed with ${error}: ${message}`);
}

export async function succeed(client: ClientWorker, request: WorkerRequest): Promise<WorkerResponse> {
  const response = await client.call(request);
  if (response.error !== undefined) throw callError(client, request, response);
  return response;
}
