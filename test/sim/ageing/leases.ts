import type { Kv, Lease } from '../../../src/client/index.js';
import { orNull } from '../scenarios/stage.js';
import { LivenessError, SafetyError } from '../verdict.js';
import { awaitStatus, Lanes, openKv, workKeyspace } from './lanes.js';

/** Clocks may differ by a quarter of it. */
const ttl = 8_000;
const entriesMax = 4;

/**
 * Clients that keep entries alive with a lease, and then release it or crash. While a lease reports that it
 * is held, each of its entries must exist. In the end, none may be left.
 */
export class Leases extends Lanes {
  #number = 0;

  start(): void {
    for (let lanes = 0; lanes < 2; lanes++) this.repeat(500, () => this.#hold());
  }

  async check(): Promise<void> {
    const { clock } = this.cluster;
    const client = this.newClient();
    const kv = await clock.resolve(openKv(client, workKeyspace));
    const count = (side: string): Promise<number> => kv.count({ prefix: `${side}-leased-` });
    const untilMs = clock.nowMs + 3 * ttl;
    while ((await clock.resolve(count('a'))) + (await clock.resolve(count('z'))) > 0) {
      if (clock.nowMs >= untilMs) throw new LivenessError('an entry outlives its lease');
      await clock.advance(1_000);
    }
    client.kill();
  }

  async #hold(): Promise<void> {
    const client = this.newClient();
    const kv = await openKv(client, workKeyspace);
    const lease = await kv.lease({ ttl });
    const keys: string[] = [];
    for (let steps = this.prng.int(2, 20); steps > 0 && !this.isStopped && isHeld(lease); steps--) {
      if (keys.length < entriesMax) {
        const key = `${this.pick(['a', 'z'])}-leased-${++this.#number}`;
        if ((await awaitStatus(kv.set(key, 1, { lease }))) === 'applied') keys.push(key);
      }
      if (keys.length > 0 && this.prng.chance(0.3)) {
        // Some of these rewrites are applied after they have timed out.
        await awaitStatus(kv.set(this.pick(keys), steps, { lease, timeoutMs: this.prng.int(1, 50) }));
      }
      await client.pause(this.prng.random() * 2_000);
      if (keys.length > 0) await this.#read(kv, lease, this.pick(keys));
    }
    if (this.prng.chance(0.5)) await orNull(lease.release());
    client.kill();
  }

  async #read(kv: Kv, lease: Lease, key: string): Promise<void> {
    const entry = await orNull(kv.get(key));
    if (entry?.value === null && isHeld(lease)) throw new SafetyError(`${key} has expired, and its lease is held`);
    this.note(`the lease of ${key} is ${isHeld(lease) ? 'held' : 'lost'}`);
  }
}

const isHeld = (lease: Lease): boolean => !lease.signal.aborted;
