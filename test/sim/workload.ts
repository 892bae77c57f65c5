import { Prng } from '../../src/base/prng.js';
import type { ConnectOptions, CreateKeyspaceOptions } from '../../src/client/index.js';
import { SkerryClient, SkerryError } from '../../src/client/index.js';
import type { Answer, Call } from '../linearizability/history.js';
import { HistoryRecorder } from '../linearizability/history.js';
import { VirtualRuntime } from '../../src/testing/simulated/virtual_runtime.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import { createSource, drawMagnitude } from './draws.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';

export const keyspaceName = 'sim';
const operationTimeoutMs = 4_000;
/** The maximum pause between two operations in one lane of a client. */
const pauseMs = 400;
/** The maximum number of writes to one key that a client has in flight. */
const burstMax = 6;

export interface WorkloadCounts {
  answered: number;
  open: number;
  refused: number;
}

/** Odd-numbered keys are adjacent, so that they can be deleted by range. */
function keyOf(number: number): string {
  return `${number % 2 === 0 ? 'key' : 'odd'}-${number}`;
}

function keysOf(plan: Plan): string[] {
  return Array.from({ length: plan.keys }, (_, i) => keyOf(i));
}

export function keyspaceOf(plan: Plan): CreateKeyspaceOptions {
  const { shards, isOrdered } = plan;
  if (!isOrdered) return { shards };
  const keys = keysOf(plan).sort();
  const starts = Array.from({ length: shards }, (_, i) => Math.floor((i * keys.length) / shards));
  return { splitKeys: keys.filter((_, i) => i > 0 && starts.includes(i)) };
}

/**
 * Runs real clients, with sessions, retries and deadlines, and records their history. Every written value is
 * unique. Even-numbered keys receive only sets and gets, so that the exact zone check applies to them. The
 * other keys receive all kinds of operations.
 *
 * Each client also writes ascending numbers to a key of its own without waiting for the responses. Whatever
 * happens to individual writes, the number that it reads must never decrease or be below an acknowledged one.
 */
export class Workload {
  readonly history = new HistoryRecorder();
  readonly counts: WorkloadCounts = { answered: 0, open: 0, refused: 0 };
  /** The number of failed operations by error code. */
  readonly codes = new Map<string, number>();
  readonly #around: MachineEnvironment;
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #clients: SimClient[] = [];
  #nextValue = 1;
  #nextClient = 1;
  #stopped = false;
  #lanes = 0;

  constructor(around: MachineEnvironment, plan: Plan, seed: number) {
    this.#around = around;
    this.#plan = plan;
    this.#prng = new Prng(seed);
  }

  get running(): number {
    return this.#lanes;
  }

  start(): void {
    for (let i = 0; i < this.#plan.clients; i++) this.#addClient();
  }

  /** Stops the clients after their current operations. */
  stop(): void {
    this.#stopped = true;
  }

  /** Kills one client with its operations in flight and starts a replacement. */
  killClient(): void {
    const [victim] = this.#clients.splice(this.#prng.int(0, this.#clients.length - 1), 1);
    if (victim === undefined) return;
    this.#around.log(`${victim.name} is killed`);
    this.#lanes -= victim.lanes;
    victim.kill();
    this.#addClient();
  }

  /** Accesses every key once with a new client, and rejects if any access fails. */
  async touchAll(): Promise<void> {
    const client = this.newClient();
    const skerry = await client.connect();
    for (const key of this.keys()) await this.touch(client, skerry, key);
    client.kill();
  }

  /** Reads a key, writes it and reads it again, as part of the history. It rejects if any access fails. */
  async touch(client: SimClient, skerry: SkerryClient, key: string): Promise<void> {
    await this.#perform(client, skerry, key, { kind: 'get' }, true);
    await this.#perform(client, skerry, key, { kind: 'set', value: this.#newValue() }, true);
    await this.#perform(client, skerry, key, { kind: 'get' }, true);
  }

  newClient(): SimClient {
    const number = this.#nextClient++;
    return new SimClient(`client-${number}`, number, this.#around, this.#prng.nextU32());
  }

  keys(): string[] {
    return keysOf(this.#plan);
  }

  #addClient(): void {
    const client = this.newClient();
    this.#clients.push(client);
    client.lanes = this.#plan.concurrency + 1;
    this.#lanes += client.lanes;
    client.connect().then(
      (skerry) => {
        for (let lane = 0; lane < this.#plan.concurrency; lane++) {
          void this.#run(client, () => this.#performAny(client, skerry));
        }
        const own = new OwnKey(client, skerry);
        void this.#run(client, async () => {
          this.#around.log(`${client.name} ${await own.writeBurst()}`);
        });
      },
      (error: unknown) => this.#around.unexpected(error as Error),
    );
  }

  async #run(client: SimClient, perform: () => Promise<void>): Promise<void> {
    try {
      while (!this.#stopped) {
        await perform();
        await client.pause(client.prng.random() * pauseMs);
      }
      client.lanes--;
      this.#lanes--;
    } catch (error) {
      this.#around.unexpected(error as Error);
    }
  }

  #performAny(client: SimClient, skerry: SkerryClient): Promise<void> {
    const { key, call } = this.#choose(client);
    if (call.kind === 'delete' && client.prng.chance(0.5)) return this.#deleteFrom(client, skerry, key);
    return this.#perform(client, skerry, key, call, false);
  }

  #choose(client: SimClient): { key: string; call: Call } {
    const { prng } = client;
    const number = prng.int(0, this.#plan.keys - 1);
    const key = keyOf(number);
    const roll = prng.random();
    if (roll < 0.45) return { key, call: { kind: 'get' } };
    if (number % 2 === 0 || roll < 0.65) return { key, call: { kind: 'set', value: this.#newValue() } };
    if (roll < 0.7) return { key, call: { kind: 'exists' } };
    if (roll < 0.78) return { key, call: { kind: 'delete' } };
    return { key, call: { kind: 'swap', expected: client.lastSeen.get(key) ?? null, value: this.#newValue() } };
  }

  async #perform(
    client: SimClient,
    skerry: SkerryClient,
    key: string,
    call: Call,
    mustSucceed: boolean,
  ): Promise<void> {
    const { clock } = this.#around;
    const id = this.history.begin(client.number, key, call, clock.nowMs);
    let answer: Answer;
    try {
      answer = await ask(skerry, key, call, client.prng.chance(0.2));
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      this.#failed(client, id, key, call, error);
      if (mustSucceed) throw error;
      return;
    }
    this.history.end(id, answer, clock.nowMs);
    this.counts.answered++;
    client.learn(key, call, answer);
    this.#around.log(`${client.name} ${describe(key, call)} -> ${JSON.stringify(answer)}`);
  }

  /**
   * Deletes the odd-numbered keys from `start` onwards. The history records one delete per key, and either
   * all or none of them are applied.
   */
  async #deleteFrom(client: SimClient, skerry: SkerryClient, start: string): Promise<void> {
    const { clock } = this.#around;
    const call = { kind: 'delete' } as const;
    const { isOrdered } = this.#plan;
    const keys = this.keys().filter((key) => key.startsWith('odd-') && (!isOrdered || key >= start));
    const ids = keys.map((key) => this.history.begin(client.number, key, call, clock.nowMs));
    try {
      await skerry.deleteRange(isOrdered ? { prefix: 'odd-', start } : { prefix: 'odd-', fullScan: true });
    } catch (error) {
      if (!(error instanceof SkerryError)) throw error;
      ids.forEach((id, at) => this.#failed(client, id, keys[at] ?? start, call, error));
      return;
    }
    for (const id of ids) this.history.end(id, call, clock.nowMs);
    this.counts.answered += ids.length;
    for (const key of keys) client.learn(key, call, call);
    this.#around.log(`${client.name} deleted ${keys.join()}`);
  }

  /**
   * Records a failure. Any code other than UNDETERMINED promises that a write has not been and will not be
   * applied.
   */
  #failed(client: SimClient, id: number, key: string, call: Call, error: SkerryError): void {
    const isWrite = call.kind !== 'get' && call.kind !== 'exists';
    if (error.code === 'UNDETERMINED' && isWrite) this.counts.open++;
    else {
      this.history.leaveOut(id);
      this.counts.refused++;
    }
    this.codes.set(error.code, (this.codes.get(error.code) ?? 0) + 1);
    this.#around.log(`${client.name} ${describe(key, call)} -> ${error.code}`);
  }

  #newValue(): string {
    return `v${this.#nextValue++}`;
  }
}

/** A client process with its own clock and network address. */
export class SimClient {
  static readonly #all = new WeakMap<MachineEnvironment, SimClient[]>();
  readonly name: string;
  readonly number: number;
  readonly prng: Prng;
  readonly lastSeen = new Map<string, string | null>();
  lanes = 0;
  readonly runtime: VirtualRuntime;
  readonly #around: MachineEnvironment;
  readonly #clockErrors: Prng;

  /** `rate` is the speed of its clock relative to true time. Half of all clients start with a wrong wall clock. */
  constructor(name: string, number: number, around: MachineEnvironment, seed: number, rate = 1) {
    this.name = name;
    this.number = number;
    this.#around = around;
    this.prng = new Prng(seed);
    this.runtime = new VirtualRuntime(around.clock, this.prng.nextU32(), { rate, offsetMs: 0 });
    this.#clockErrors = createSource(seed, 'wall clock');
    if (this.#clockErrors.chance(0.5)) this.jumpClock();
    SimClient.#all.set(around, [...(SimClient.#all.get(around) ?? []), this]);
  }

  static killAll(around: MachineEnvironment): void {
    for (const client of SimClient.#all.get(around) ?? []) client.kill();
  }

  connect(): Promise<SkerryClient> {
    return this.open((options) => SkerryClient.connect(options));
  }

  /** Retries until it can connect to the cluster. */
  async open<Client>(connect: (options: ConnectOptions) => Promise<Client>): Promise<Client> {
    for (;;) {
      try {
        return await connect(this.connectOptions());
      } catch (error) {
        if (!(error instanceof SkerryError) || !error.retryable) throw error;
      }
    }
  }

  connectOptions(): ConnectOptions {
    return {
      placement: this.#around.placementSeeds(),
      keyspace: keyspaceName,
      timeoutMs: operationTimeoutMs,
      runtime: this.runtime,
      dial: this.#around.net.rpc.dial(this.name, this.runtime),
      token: this.#around.token,
    };
  }

  pause(ms: number): Promise<void> {
    return new Promise((resolve) => void this.runtime.after(ms, resolve));
  }

  kill(): void {
    this.runtime.kill();
    this.#around.net.leave(this.name);
  }

  /** Sets the wall clock ahead or back, by between a second and two years. */
  jumpClock(): void {
    const prng = this.#clockErrors;
    this.runtime.stepWall((prng.chance(0.5) ? 1 : -1) * drawMagnitude(prng, 1_000, 2 * 366 * 86_400_000));
  }

  /** Pauses the client's process for `ms`. */
  stall(ms: number): void {
    this.runtime.pause();
    this.#around.clock.addTimer(ms, () => this.runtime.resume());
  }

  learn(key: string, call: Call, answer: Answer): void {
    if (answer.kind === 'get') this.lastSeen.set(key, answer.value);
    else if (call.kind === 'set') this.lastSeen.set(key, call.value);
    else if (call.kind === 'delete') this.lastSeen.set(key, null);
    else if (call.kind === 'swap' && answer.kind === 'swap') {
      this.lastSeen.set(key, answer.applied ? call.value : answer.current);
    }
  }
}

/** A key that only one client writes, used to check the order of that client's writes. */
class OwnKey {
  readonly #key: string;
  readonly #client: SimClient;
  readonly #skerry: SkerryClient;
  #lastWritten = 0;
  /** The lowest number that a read may return. */
  #floor = 0;

  constructor(client: SimClient, skerry: SkerryClient) {
    this.#key = `of-${client.name}`;
    this.#client = client;
    this.#skerry = skerry;
  }

  /** Resolves to a line for the trace. */
  async writeBurst(): Promise<string> {
    const { prng } = this.#client;
    const writes: Promise<number>[] = [];
    for (let left = prng.int(2, burstMax); left > 0; left--) {
      writes.push(this.#write(++this.#lastWritten));
      if (prng.chance(0.3)) await this.#client.pause(prng.random() * pauseMs);
    }
    await this.#read();
    const acknowledged = await Promise.all(writes);
    this.#floor = Math.max(this.#floor, ...acknowledged);
    await this.#read();
    return `${this.#key} wrote up to ${this.#lastWritten}, read ${this.#floor}`;
  }

  /** Resolves to the number once it is acknowledged, or to 0 if the write fails. */
  #write(number: number): Promise<number> {
    const key = this.#key;
    const skerry = this.#skerry;
    const written = this.#client.prng.chance(0.2)
      ? skerry.batchWrite([{ type: 'set', key, value: `${number}` }], { atomic: true })
      : skerry.set(key, `${number}`);
    return written.then(() => number, orGivenUp(0));
  }

  async #read(): Promise<void> {
    const read = await this.#skerry
      .get(this.#key)
      .then((value) => Number(value?.toString() ?? '0'), orGivenUp(this.#floor));
    if (read < this.#floor) throw new SafetyError(`${this.#key} went back from ${this.#floor} to ${read}`);
    this.#floor = read;
  }
}

/** Returns an error handler that maps an expected client error to `fallback`. */
function orGivenUp(fallback: number): (error: unknown) => number {
  return (error) => {
    if (error instanceof SkerryError) return fallback;
    throw error;
  };
}

async function ask(skerry: SkerryClient, key: string, call: Call, follower: boolean): Promise<Answer> {
  const read = follower ? ({ consistency: 'follower' } as const) : {};
  switch (call.kind) {
    case 'get':
      return { kind: 'get', value: (await skerry.get(key, read))?.toString() ?? null };
    case 'exists':
      return { kind: 'exists', exists: await skerry.exists(key, read) };
    case 'set':
      await skerry.set(key, call.value);
      return { kind: 'set' };
    case 'delete':
      await skerry.delete(key);
      return { kind: 'delete' };
    case 'swap': {
      const { swapped, current } = await skerry.compareAndSwap(key, call.expected, call.value);
      return { kind: 'swap', applied: swapped, current: current?.toString() ?? null };
    }
  }
}

function describe(key: string, call: Call): string {
  return `${key} ${JSON.stringify(call)}`;
}
