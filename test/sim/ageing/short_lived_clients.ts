import { must } from '../../../src/base/assert.js';
import { connect, type Kv } from '../../../src/client/index.js';
import { expectRecovery, orNull } from '../scenarios/stage.js';
import type { SimClock } from '../sim_clock.js';
import { LivenessError } from '../verdict.js';
import { keyspaceName } from '../workload.js';
import { awaitStatus, Lanes, openKv, Tally } from './lanes.js';

/** The counters are spread over the shards of both kinds of keyspace. */
const counters = ['a-visits', 'key-5-visits', 'z-visits'];
/** The old client writes more often than sessions expire. */
const writeIntervalMs = 60_000;
const calmWrites = 30;
const failoverTimeoutMs = 30_000;

/**
 * Clients that connect, increment a counter and leave, as commands and serverless functions do. They push the
 * sessions of all other clients out of a small session table. The checks are:
 *
 * - Each increment counts at most once, and an acknowledged one exactly once.
 * - Half an hour after the last of them, a client that is older than all has safe retries again.
 */
export class ShortLivedClients extends Lanes {
  readonly #tally = new Tally();
  #old: Promise<Kv> | null = null;

  start(): void {
    const client = this.newClient();
    const old = (this.#old = client.open((options) => connect({ ...options, timeoutMs: failoverTimeoutMs })));
    this.repeat(8_000, async () => {
      const kv = await old;
      await Promise.all(counters.map((key) => this.#increment(kv, key)));
    });
    for (let lanes = 0; lanes < 2; lanes++) this.repeat(1_200, () => this.#visit());
  }

  async check(): Promise<void> {
    const kv = await this.cluster.clock.resolve(must(this.#old, 'the old client'));
    const values = await this.cluster.clock.resolve(Promise.all(counters.map((key) => kv.increment(key, 0))));
    this.#tally.check('the number of visits', Number(values.reduce((sum, value) => sum + value)));
  }

  /** It lets time pass, so it must follow the checks of the other workloads. @throws LivenessError */
  async checkOldClient(clock: SimClock): Promise<void> {
    const kv = await clock.resolve(must(this.#old, 'the old client'));
    const writeAll = (): Promise<string[]> => Promise.all(counters.map((key) => awaitStatus(kv.increment(key))));
    for (let writes = 0; writes < calmWrites; writes++) {
      clock.skip(writeIntervalMs);
      await clock.resolve(writeAll());
    }
    // Each store takes its turn, so that the leaders of all counters fail.
    for (const victim of this.cluster.stores) {
      await expectRecovery(this.cluster, () => this.cluster.convergenceProblem());
      if (victim.store?.multi.leaderCount === 0) continue;
      await clock.resolve(writeAll());
      victim.pause();
      const writing = writeAll();
      await clock.advance(100);
      victim.kill();
      victim.boot();
      const statuses = await clock.resolve(writing);
      if (statuses.every((status) => status === 'applied')) continue;
      throw new LivenessError(`a failover in a calm cluster leaves the writes of an old client ${statuses.join(', ')}`);
    }
  }

  async #visit(): Promise<void> {
    const client = this.newClient();
    const kv = await openKv(client, keyspaceName);
    await this.#increment(kv, this.pick(counters));
    if (this.prng.chance(0.7)) await orNull(kv.close());
    client.kill();
  }

  async #increment(kv: Kv, key: string): Promise<void> {
    const status = await awaitStatus(kv.increment(key));
    this.#tally.add(status);
    this.note(`an increment of ${key} is ${status}`);
  }
}
