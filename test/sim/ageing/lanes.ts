import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import type { SimCluster } from '../cluster.js';
import { SafetyError } from '../verdict.js';
import { SimClient } from '../workload.js';

/** The keyspace of the queues, the leases and the gateway's transactions. */
export const workKeyspace = 'work';

/** A workload whose clients run in loops until the faults end. */
export abstract class Lanes {
  protected readonly cluster: SimCluster;
  protected readonly prng: Prng;
  protected isStopped = false;
  readonly #kind: string;
  #running = 0;
  #clients = 0;

  constructor(kind: string, cluster: SimCluster, seed: number) {
    this.#kind = kind;
    this.cluster = cluster;
    this.prng = new Prng(seed);
  }

  get running(): number {
    return this.#running;
  }

  abstract start(): void;
  /** Checks the final state, after the cluster has converged. @throws SafetyError, LivenessError */
  abstract check(): Promise<void>;

  stop(): void {
    this.isStopped = true;
  }

  /** Repeats a step until the workload stops, with a pause of up to `pauseMs` after each. */
  protected repeat(pauseMs: number, step: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      while (!this.isStopped) {
        await step();
        await this.pause(this.prng.random() * pauseMs);
      }
      this.#running--;
    };
    this.#running++;
    this.guard(loop());
  }

  protected guard(work: Promise<unknown>): void {
    work.catch((error: unknown) => this.cluster.environment.unexpected(error as Error));
  }

  protected newClient(): SimClient {
    const number = ++this.#clients;
    return new SimClient(`${this.#kind}-${number}`, number, this.cluster.environment, this.prng.nextU32());
  }

  protected pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.cluster.clock.addTimer(ms, resolve));
  }

  protected pick<T>(list: readonly T[]): T {
    return must(list[this.prng.int(0, list.length - 1)], 'an element');
  }

  protected note(event: string): void {
    this.cluster.environment.log(event);
  }
}

export function openKv(client: SimClient, keyspace: string): Promise<Kv> {
  return client.open((options) => connect({ ...options, keyspace }));
}

/** An open write may or may not be applied, and a refused one never is. */
export type WriteStatus = 'applied' | 'open' | 'refused';

export async function awaitStatus(write: Promise<unknown>): Promise<WriteStatus> {
  try {
    await write;
    return 'applied';
  } catch (error) {
    if (!(error instanceof SkerryError)) throw error;
    return error.code === 'UNDETERMINED' ? 'open' : 'refused';
  }
}

/** Counts the increments of a counter by their status. */
export class Tally {
  readonly #counts = { applied: 0, open: 0, refused: 0 };

  add(status: WriteStatus): void {
    this.#counts[status]++;
  }

  /** @throws SafetyError */
  check(what: string, total: number): void {
    const { applied, open } = this.#counts;
    if (total >= applied && total <= applied + open) return;
    throw new SafetyError(`${what} is ${total} after ${applied} acknowledged and ${open} open increments`);
  }
}
