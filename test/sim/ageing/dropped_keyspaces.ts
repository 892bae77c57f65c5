import { type AdminClient, connect, SkerryError } from '../../../src/client/index.js';
import { orNull } from '../scenarios/stage.js';
import { SafetyError } from '../verdict.js';
import { Lanes } from './lanes.js';

/** Few names, so that a name is used again. */
const names = ['temporary-1', 'temporary-2'];

/**
 * An administrator who creates keyspaces, fills them and drops them, while the faults split, merge and move
 * their shards. A keyspace must never have the entries of an earlier one with its name. The convergence check
 * and the audit find what a drop leaves behind.
 */
export class DroppedKeyspaces extends Lanes {
  /** By name, the number of the last keyspace whose drop was acknowledged. */
  readonly #dropped = new Map<string, number>();
  #number = 0;

  start(): void {
    this.repeat(1_000, async () => {
      const admin = await orNull(this.cluster.admin());
      if (admin === null) return;
      await this.#cycle(admin, this.pick(names));
      admin.close();
    });
  }

  check(): Promise<void> {
    return Promise.resolve();
  }

  async #cycle(admin: AdminClient, name: string): Promise<void> {
    const number = ++this.#number;
    const options = { shards: this.prng.int(1, 3), replicas: 3, wait: false };
    const keyspace = await orNull(admin.createKeyspace(name, options));
    this.note(`${name} ${keyspace === null ? 'may exist' : 'is created'}`);
    if (this.prng.chance(0.8)) await this.#fill(name, number);
    await this.pause(this.prng.int(0, 4_000));
    const dropped = await orNull(admin.dropKeyspace(name));
    if (dropped !== null) this.#dropped.set(name, number);
    this.note(`${name} ${dropped === null ? 'may remain' : 'is dropped'}`);
  }

  async #fill(keyspace: string, number: number): Promise<void> {
    const client = this.newClient();
    try {
      const kv = await connect({ ...client.connectOptions(), keyspace });
      const owner = (await kv.get<number>('owner')).value ?? Infinity;
      if (owner <= (this.#dropped.get(keyspace) ?? 0)) {
        throw new SafetyError(`${keyspace} has an entry of keyspace number ${owner}, which was dropped`);
      }
      await kv.set('owner', number);
      await Promise.all(['a', 'b', 'c'].map((key) => orNull(kv.set(key, key, { expireIn: 3_600_000 }))));
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
    }
    client.kill();
  }
}
