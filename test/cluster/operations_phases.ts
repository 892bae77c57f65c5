import type { AdminClient } from '../../src/client/index.js';
import type { RegisterLoad } from './register_load.js';
import { shardId, shardsOf } from './support.js';

/**
 * Reports the cost of each phase of a long test: its duration, the replicas and leaders that moved, and the
 * load during it. The report is informational, and nothing is asserted.
 */
export class OperationsPhases {
  readonly #admin: AdminClient;
  readonly #keyspace: string;
  readonly #load: RegisterLoad;
  readonly #say: (line: string) => void;
  #startedMs = performance.now();
  #replicas: ReadonlySet<number> = new Set();
  #leaders: ReadonlyMap<number, number> = new Map();
  #writesBefore = 0;

  constructor(admin: AdminClient, keyspace: string, load: RegisterLoad, say: (line: string) => void) {
    this.#admin = admin;
    this.#keyspace = keyspace;
    this.#load = load;
    this.#say = say;
  }

  /** Records the initial state of the cluster. */
  async begin(): Promise<void> {
    await this.#sample();
  }

  /** Reports the phase that has finished and starts the next one. */
  async end(what: string): Promise<void> {
    const seconds = (performance.now() - this.#startedMs) / 1_000;
    const { writes } = this.#load.report();
    const done = writes - this.#writesBefore;
    const gapMs = Math.round(this.#load.takeGapMs());
    const [replicas, leaders] = [this.#replicas, this.#leaders];
    await this.#sample();
    // Replica ids are never reused, so each new id is a newly created replica.
    const made = [...this.#replicas].filter((id) => !replicas.has(id)).length;
    const gone = [...replicas].filter((id) => !this.#replicas.has(id)).length;
    const led = [...this.#leaders].filter(
      ([shard, store]) => leaders.has(shard) && leaders.get(shard) !== store,
    ).length;
    this.#say(
      `${what}: ${seconds.toFixed(1)} s; ${made} replicas made, ${gone} removed, ${led} shards led elsewhere; ` +
        `${(done / seconds).toFixed(0)} writes/s, longest gap ${gapMs} ms`,
    );
  }

  async #sample(): Promise<void> {
    const shards = await shardsOf(this.#admin, this.#keyspace);
    this.#replicas = new Set(shards.flatMap((s) => (s.route?.shard?.replicas ?? []).map((r) => r.replicaId)));
    this.#leaders = new Map(shards.map((shard) => [shardId(shard), shard.route?.leaderStoreId ?? 0]));
    this.#writesBefore = this.#load.report().writes;
    this.#startedMs = performance.now();
  }
}
