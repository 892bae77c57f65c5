import { Prng } from '../../src/base/prng.js';
import { connect, type Kv, type Lock, SkerryError } from '../../src/client/index.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

const lockName = 'the only one';
const writtenKey = 'written with the lock';
/** The maximum number of actions that a holder performs before it releases the lock. */
const actsMax = 6;
/** The maximum pause between two actions. */
const pauseMs = 500;
/** The probability per 100 ms that a holder or waiter stalls, is partitioned or is killed. */
const faultRates = { stall: 0.03, cut: 0.01, kill: 0.004 };
/** A client must eventually time out, because all placement members that it knew may have been replaced. */
const waitTimeoutMs = 30_000;
/** Client numbers start above those of the other clients. */
const firstNumber = 2_000;

/**
 * Clients that compete for one lock while their clocks drift and they are stalled, suspended, partitioned or
 * killed.
 *
 * A holder that checks the lock's signal before each action must never act after a later holder has started.
 * Some holders skip that check. Fencing must then reject their writes once a later holder has written.
 */
export class Lockers {
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  readonly #prng: Prng;
  /** The running clients. */
  readonly #clients = new Set<SimClient>();
  readonly #ttl: number;
  #nextNumber = firstNumber;
  #isOver = false;
  /** The highest fencing token of a holder that acted, and of one that wrote. */
  #acted = '';
  #written = '';

  constructor(around: MachineEnvironment, plan: Plan) {
    this.#around = around;
    this.#plan = plan;
    this.#prng = new Prng(plan.lockerSeed);
    // Clocks may differ by a quarter of the TTL. Here they differ by up to 4% of the elapsed time.
    this.#ttl = plan.clockDrift === 0 ? 2_000 : 8_000;
  }

  get running(): number {
    return this.#clients.size;
  }

  start(): void {
    for (let i = 0; i < this.#plan.lockers; i++) this.#add();
    if (this.#plan.lockers > 0) this.#scheduleFault();
  }

  stop(): void {
    this.#isOver = true;
  }

  /** Checks that the lock is eventually free and leaves no state behind. */
  async check(): Promise<void> {
    if (this.#plan.lockers === 0) return;
    const { clock } = this.#around;
    const last = new SimClient('last-locker', firstNumber - 1, this.#around, this.#prng.nextU32());
    const kv = await clock.resolve(last.open(connect));
    const lock = await clock.resolve(kv.lock(lockName, { ttl: this.#ttl }));
    this.#act(last.name, lock);
    await clock.resolve(this.#write(last.name, kv, lock));
    await clock.resolve(kv.close());
    // Let the leases of killed clients expire. A late expiry must not notify any client.
    await clock.advance(2 * this.#ttl);
    last.kill();
  }

  #add(): void {
    const number = ++this.#nextNumber;
    const { clockDrift } = this.#plan;
    const rate = 1 + clockDrift * (2 * this.#prng.random() - 1);
    const client = new SimClient(`locker-${number}`, number, this.#around, this.#prng.nextU32(), rate);
    this.#clients.add(client);
    this.#run(client).then(
      () => this.#clients.delete(client),
      (error: unknown) => this.#around.unexpected(error as Error),
    );
  }

  async #run(client: SimClient): Promise<void> {
    const kv = await client.open(connect);
    while (!this.#isOver) {
      try {
        await using lock = await kv.lock(lockName, { ttl: this.#ttl, timeoutMs: waitTimeoutMs });
        this.#around.log(`${client.name} has the lock ${lock.token}`);
        await this.#work(client, kv, lock);
      } catch (error) {
        if (!(error instanceof SkerryError)) throw error;
        this.#around.log(`${client.name} failed: ${error.code}`);
      }
      await client.pause(client.prng.random() * pauseMs);
    }
    await kv.close();
  }

  async #work(client: SimClient, kv: Kv, lock: Lock): Promise<void> {
    const { signal } = lock;
    const isLost = (): boolean => signal.aborted;
    const isCareful = client.prng.chance(0.6);
    for (let acts = client.prng.int(1, actsMax); acts > 0 && !isLost(); acts--) {
      this.#act(client.name, lock);
      await client.pause(client.prng.random() * pauseMs);
      if (isCareful && isLost()) return;
      await this.#write(client.name, kv, lock);
    }
  }

  #act(name: string, { token }: Lock): void {
    if (token < this.#acted)
      throw new SafetyError(`${name} acts with the lock ${token} after a holder of ${this.#acted}`);
    this.#acted = token;
  }

  async #write(name: string, kv: Kv, lock: Lock): Promise<void> {
    const before = this.#written;
    const there = (await kv.get<string>(writtenKey)).value ?? '';
    if (there < before) throw new SafetyError(`a holder of ${there} wrote after one of ${before}`);
    const { ok } = await kv.atomic().holding(lock).set(writtenKey, lock.token).commit();
    this.#around.log(`${name} ${ok ? 'wrote' : 'may not write'} with ${lock.token}`);
    if (ok && lock.token > this.#written) this.#written = lock.token;
  }

  #scheduleFault(): void {
    this.#around.clock.addTimer(100, () => {
      if (this.#isOver) {
        for (const { runtime } of this.#clients) runtime.resume();
        return;
      }
      for (const client of [...this.#clients]) this.#faultRates(client);
      this.#scheduleFault();
    });
  }

  #faultRates(client: SimClient): void {
    const { name, runtime } = client;
    if (runtime.isPaused) return;
    if (this.#prng.chance(faultRates.stall)) {
      const ms = this.#prng.int(1, 2 * this.#ttl);
      const how = this.#prng.chance(0.5) ? 'pause' : 'sleep';
      this.#around.log(`${name}: ${how} for ${ms} ms`);
      runtime[how]();
      this.#around.clock.addTimer(ms, () => runtime.resume());
    } else if (this.#prng.chance(faultRates.cut)) {
      this.#around.log(`${name} is cut off`);
      for (let store = 1; store <= this.#plan.stores; store++) this.#around.net.cut(`store-${store}:1`, name);
    } else if (this.#prng.chance(faultRates.kill)) {
      this.#around.log(`${name} is killed`);
      this.#clients.delete(client);
      client.kill();
      this.#add();
    }
  }
}
