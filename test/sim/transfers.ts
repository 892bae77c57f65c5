import { Prng } from '../../src/base/prng.js';
import { type ClientMutation, type SkerryClient, SkerryError } from '../../src/client/index.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/** The balances always add up to zero. */
const accounts = ['account-a', 'account-b', 'account-c', 'account-d'];
/** A parcel is at exactly one of its places, so most of these keys are missing. */
const parcelPrefix = 'parcel/';
const parcels = ['p', 'q'].map((name) => [0, 1, 2].map((place) => `${parcelPrefix}${name}/${place}`));
/** Client numbers start above those of the transactors. */
const firstNumber = 2_900;
/** The calls of a burst follow each other at once, so that reads overlap writes. */
const burstCallsMax = 4;
const burstIntervalMs = 400;

/**
 * One client moves money and parcels between shards, while another one reads several keys or counts them. Each
 * result must be that of one instant.
 */
export class Transfers {
  running = 0;
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  #hasParcels = false;
  #stopped = false;

  constructor(around: MachineEnvironment, plan: Plan) {
    this.#around = around;
    this.#plan = plan;
  }

  start(): void {
    if (this.#plan.transactors === 0) return;
    const prng = new Prng(this.#plan.transactorSeed + 1);
    for (const [at, role] of (['mover', 'auditor'] as const).entries()) {
      this.running++;
      this.#live(new SimClient(role, firstNumber + at, this.#around, prng.nextU32()), role).then(
        () => this.running--,
        (error: unknown) => this.#around.unexpected(error as Error),
      );
    }
  }

  stop(): void {
    this.#stopped = true;
  }

  async #live(client: SimClient, role: 'mover' | 'auditor'): Promise<void> {
    const { prng } = client;
    const skerry = await client.connect();
    while (!this.#stopped) {
      await client.pause(burstIntervalMs - (this.#around.clock.nowMs % burstIntervalMs) + prng.random() * 5);
      try {
        for (let left = prng.int(1, burstCallsMax); left > 0; left--) {
          await (role === 'mover' ? this.#move(skerry, prng) : this.#audit(skerry, prng));
        }
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        this.#around.log(`${role} ${error.code}`);
      }
    }
    skerry.close();
  }

  /** The writes read nothing, so they keep the invariants whether or not they are applied. */
  async #move(skerry: SkerryClient, prng: Prng): Promise<void> {
    const [from, amount] = [prng.int(0, accounts.length - 1), BigInt(prng.int(1, 100))];
    const pair = accounts.toSpliced(from, 1).toSpliced(prng.int(0, accounts.length - 2), 1);
    const mutations = pair.map((key, at): ClientMutation => {
      return { type: 'fold', key, by: 'sum', operand: at === 0 ? -amount : amount };
    });
    for (const places of parcels) {
      const place = prng.int(0, places.length - 1);
      mutations.push(
        ...places.map((key, at): ClientMutation =>
          at === place ? { type: 'set', key, value: '' } : { type: 'delete', key },
        ),
      );
    }
    await skerry.write({ mutations });
    this.#hasParcels = true;
  }

  async #audit(skerry: SkerryClient, prng: Prng): Promise<void> {
    const options = { consistency: prng.chance(0.3) ? 'follower' : 'linearizable' } as const;
    const allowed = this.#hasParcels ? [parcels.length] : [0, parcels.length];
    if (prng.chance(0.3)) {
      const balances = (await skerry.batchGet(accounts, options)).map((value) => value?.readBigInt64BE() ?? 0n);
      if (balances.reduce((sum, one) => sum + one) === 0n) return;
      throw new SafetyError(`a read of several keys saw a part of a transfer: ${balances.join()}`);
    }
    const isCount = prng.chance(0.5);
    const found = isCount
      ? await skerry.count({ prefix: parcelPrefix, fullScan: true, ...options })
      : (await skerry.batchGet(parcels.flat(), options)).filter((value) => value !== null).length;
    if (allowed.includes(found)) return;
    throw new SafetyError(
      `${isCount ? 'a count' : 'a read of several keys'} found ${found} of ${parcels.length} parcels`,
    );
  }
}
