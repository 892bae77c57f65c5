import { assert, must } from '../../src/base/assert.js';
import { silentLogger } from '../../src/base/logger.js';
import { Prng } from '../../src/base/prng.js';
import { KeyspaceOpener } from '../../src/client/core/open_keyspace.js';
import type { Runtime } from '../../src/base/runtime.js';
import type { OwnStore, UnconfirmedRead } from '../../src/net/rpc/own_store.js';
import { commands } from '../../src/frontends/redis/commands/index.js';
import type { Keys } from '../../src/frontends/redis/data/keys.js';
import { distinctSlots } from '../../src/frontends/redis/data/rows.js';
import { GarbageCollector } from '../../src/frontends/redis/garbage.js';
import { Members, RedisError, type Reply } from '../../src/frontends/redis/protocol/reply.js';
import { SlotQueues, type Task } from '../../src/frontends/redis/slot_queues.js';
import type { MachineEnvironment } from '../../src/testing/machines/machine.js';
import type { MachineCluster } from '../../src/testing/machines/machine_cluster.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import { checkHistory } from '../linearizability/check_history.js';
import { HistoryRecorder } from '../linearizability/history.js';
import { findAnomaly, type Transaction } from '../linearizability/list_append.js';
import type { Plan } from './plan.js';
import { SafetyError } from './verdict.js';
import { keyspaceName, SimClient } from './workload.js';

/** The maximum pause between two commands of a frontend's client. */
const pauseMs = 300;
/** Client numbers start above those of the other clients. */
const firstNumber = 3_000;
/** Each group has the same elements in one collection of every type, each in its own slot. */
const groups = ['a', 'b', 'c', 'd'];
const typesOf = (group: string): string[] => ['list', 'set', 'hash', 'zset'].map((type) => `${type}-${group}`);
/** A list with pushes at the tail and pops at the head. */
const queue = 'queue';
const counter = 'counter';
/** A key that only SET and GET access. */
const register = 'register';

interface RecordedTransaction extends Transaction {
  endedMs: number;
  hadNoEffect: boolean;
}

/**
 * Redis frontends that run transactions and single commands concurrently. Each element is added atomically to
 * collections of all types, which are in different shards. The checks are:
 *
 * - The collections have the same elements in every read.
 * - The transactions are serializable.
 * - Each queued element is popped once, and the counter counts each increment once.
 * - The register is linearizable, including the local reads of a frontend whose store leads the shard.
 */
export class RedisFrontends {
  committed = 0;
  readonly #around: MachineEnvironment;
  readonly #stores: readonly StoreMachine[];
  readonly #plan: Plan;
  readonly #prng: Prng;
  readonly #history = new HistoryRecorder();
  readonly #transactions: RecordedTransaction[] = [];
  readonly #added = new Set<number>();
  readonly #taken = new Set<number>();
  /** The number of pops and increments with an unknown outcome. */
  #openPops = 0;
  #counted = 0;
  #openCounts = 0;
  #lastElement = 0;
  #lanes = 0;
  #stopped = false;

  constructor({ environment, stores }: MachineCluster, plan: Plan) {
    this.#around = environment;
    this.#stores = stores;
    this.#plan = plan;
    this.#prng = new Prng(plan.redisSeed);
  }

  get running(): number {
    return this.#lanes;
  }

  start(): void {
    for (let at = 0; at < this.#plan.redisFrontends; at++) {
      this.#lanes += 2;
      this.#live(this.#newClient(at), this.#stores[at]).catch((error: unknown) =>
        this.#around.unexpected(error as Error),
      );
    }
  }

  /** Stops the clients after their current operations. */
  stop(): void {
    this.#stopped = true;
  }

  /** Compares the clients' observations with the final state. All writes must have stopped. */
  async check(): Promise<void> {
    if (this.#plan.redisFrontends === 0) return;
    const client = this.#newClient(this.#plan.redisFrontends);
    const frontend = await this.#around.clock.resolve(SimFrontend.open(client));
    const contents = new Map<string, Content>();
    const last = frontend.run([...groups.flatMap(typesOf), queue, counter], async (keys) => {
      for (const group of groups) contents.set(group, await contentOf(keys, group));
      return [await call(keys, 'LRANGE', queue, '0', '-1'), await call(keys, 'GET', counter)];
    });
    const reply = await this.#around.clock.resolve(last);
    if (reply instanceof RedisError) throw reply;
    client.kill();
    const [left = null, count = null] = reply as readonly Reply[];
    this.#checkQueue(numbersOf(left));
    this.#checkCounter(count === null ? 0 : numberOf(count));
    const final = new Map([...contents].map(([group, content]) => [group, listOf(group, content)]));
    const problem = findAnomaly(
      this.#transactions.filter(({ hadNoEffect }) => !hadNoEffect),
      final,
    );
    if (problem !== null) throw new SafetyError(`Redis transactions: ${problem}`);
    const { verdict } = checkHistory(this.#history.history());
    if (verdict.kind !== 'ok') throw new SafetyError(`Redis register: ${JSON.stringify(verdict)}`);
  }

  #checkQueue(left: readonly number[]): void {
    const twice = left.find((element) => this.#taken.has(element));
    if (twice !== undefined) throw new SafetyError(`element ${twice} was taken from the queue, and is there`);
    const lost = [...this.#added].filter((element) => !this.#taken.has(element) && !left.includes(element));
    if (lost.length > this.#openPops) throw new SafetyError(`the queue has lost ${lost.join()}`);
  }

  #checkCounter(count: number): void {
    if (count >= this.#counted && count <= this.#counted + this.#openCounts) return;
    throw new SafetyError(
      `the counter is ${count} after ${this.#counted} increments and ${this.#openCounts} open ones`,
    );
  }

  #newClient(at: number): SimClient {
    return new SimClient(`front-${at + 1}`, firstNumber + at, this.#around, this.#prng.nextU32());
  }

  async #live(client: SimClient, store: StoreMachine | undefined): Promise<void> {
    const frontend = await SimFrontend.open(client, store);
    const repeat = async (work: () => Promise<void>): Promise<void> => {
      while (!this.#stopped) {
        await client.pause(client.prng.random() * pauseMs);
        await work();
      }
      this.#lanes--;
    };
    await Promise.all([repeat(() => this.#transact(client, frontend)), repeat(() => this.#single(client, frontend))]);
    await frontend.close();
  }

  async #transact(client: SimClient, frontend: SimFrontend): Promise<void> {
    const { clock } = this.#around;
    const seen = groups.filter(() => client.prng.chance(0.5));
    const appends = new Map(
      seen.filter(() => client.prng.chance(0.6)).map((group) => [group, ++this.#lastElement] as const),
    );
    if (seen.length === 0) return;
    const name = `${client.name} ${[...appends.values()].join()}`;
    const contents = new Map<string, Content>();
    const reads = new Map<string, readonly number[]>();
    const kept: RecordedTransaction = {
      name,
      reads,
      appends,
      beganMs: clock.nowMs,
      endedMs: Infinity,
      hadNoEffect: false,
    };
    this.#transactions.push(kept);
    const reply = await frontend.run(seen.flatMap(typesOf), async (keys) => {
      for (const group of seen) contents.set(group, await contentOf(keys, group));
      for (const [group, element] of appends) await append(keys, group, String(element));
      return null;
    });
    this.#around.log(`${name} ${outcomeOf(reply)}`);
    if (reply instanceof RedisError) {
      kept.hadNoEffect = !isOpen(reply);
      for (const [group, { list }] of contents) reads.set(group, list);
    } else {
      for (const [group, content] of contents) reads.set(group, listOf(group, content));
      kept.endedMs = clock.nowMs;
      this.committed++;
    }
  }

  /** Runs concurrent commands. Those for the same slot are batched into one write. */
  async #single({ prng, name, number }: SimClient, frontend: SimFrontend): Promise<void> {
    const tasks = Array.from({ length: prng.int(1, 4) }, () => {
      const roll = prng.random();
      if (roll < 0.2) return this.#count(frontend);
      if (roll < 0.4) return this.#add(frontend);
      return roll < 0.6 ? this.#take(frontend) : this.#useRegister(number, frontend, prng.chance(0.4));
    });
    this.#around.log(`${name} ${(await Promise.all(tasks)).join(', ')}`);
  }

  async #count(frontend: SimFrontend): Promise<string> {
    const reply = await frontend.run([counter], (keys) => call(keys, 'INCR', counter));
    if (!(reply instanceof RedisError)) this.#counted++;
    else if (isOpen(reply)) this.#openCounts++;
    return `counts: ${outcomeOf(reply)}`;
  }

  async #useRegister(client: number, frontend: SimFrontend, isWrite: boolean): Promise<string> {
    const { clock } = this.#around;
    const value = String(++this.#lastElement);
    const call = isWrite ? ({ kind: 'set', value } as const) : ({ kind: 'get' } as const);
    const id = this.#history.begin(client, register, call, clock.nowMs);
    const reply = await (isWrite ? frontend.command('SET', register, value) : frontend.command('GET', register));
    if (reply instanceof RedisError) {
      if (!isWrite || !isOpen(reply)) this.#history.leaveOut(id);
    } else {
      const found = reply instanceof Buffer ? reply.toString() : null;
      this.#history.end(id, isWrite ? { kind: 'set' } : { kind: 'get', value: found }, clock.nowMs);
    }
    return `${isWrite ? `sets ${value}` : 'reads'}: ${outcomeOf(reply)}`;
  }

  async #add(frontend: SimFrontend): Promise<string> {
    const element = ++this.#lastElement;
    const reply = await frontend.run([queue], (keys) => call(keys, 'RPUSH', queue, String(element)));
    if (!(reply instanceof RedisError)) this.#added.add(element);
    return `adds ${element}: ${outcomeOf(reply)}`;
  }

  async #take(frontend: SimFrontend): Promise<string> {
    const reply = await frontend.run([queue], (keys) => call(keys, 'LPOP', queue));
    if (reply instanceof RedisError) {
      if (isOpen(reply)) this.#openPops++;
    } else if (reply !== null) {
      const element = numberOf(reply);
      if (this.#taken.has(element)) throw new SafetyError(`element ${element} was taken from the queue twice`);
      this.#taken.add(element);
    }
    return `takes: ${outcomeOf(reply)}`;
  }
}

/** A store's Redis frontend without its network connections. */
class SimFrontend {
  readonly #queues: SlotQueues;
  readonly #garbage: GarbageCollector;
  readonly #keyspace: KeyspaceOpener;

  private constructor(queues: SlotQueues, garbage: GarbageCollector, keyspace: KeyspaceOpener) {
    this.#queues = queues;
    this.#garbage = garbage;
    this.#keyspace = keyspace;
  }

  /** Closes the frontend as in a graceful shutdown. */
  async close(): Promise<void> {
    this.#garbage.stop();
    await this.#keyspace.close();
  }

  /** `store` is the store that hosts the frontend. */
  static async open(client: SimClient, store?: StoreMachine): Promise<SimFrontend> {
    const ownStore = store && nearbyReads(store, client.runtime);
    const { runtime } = client;
    const keyspace = await client.open(async (options) => {
      const opener = new KeyspaceOpener({ ...options, keyspace: keyspaceName, ownStore, runtime }, silentLogger);
      await opener.opened;
      return opener;
    });
    const skerry = await keyspace.opened;
    const garbage = new GarbageCollector(skerry, runtime, silentLogger);
    const queues = new SlotQueues({
      client: skerry,
      runtime,
      discard: (elements) => garbage.add(elements),
    });
    return new SimFrontend(queues, garbage, keyspace);
  }

  /** @throws RedisError for errors that the state of the cluster does not explain */
  run(keys: readonly string[], run: Task['run'], single?: Task['single']): Promise<Reply> {
    const slots = distinctSlots(keys.map((key) => Buffer.from(key)));
    return new Promise((resolve, reject) => {
      const settle = (reply: Reply): void => {
        if (reply instanceof RedisError && reply.message.startsWith('ERR')) reject(reply);
        else resolve(reply);
      };
      this.#queues.submit({ keys: [], slots, run, single, settle });
    });
  }

  /** Runs a single-row command in the form that a client sends. */
  command(name: string, key: string, ...more: string[]): Promise<Reply> {
    const args = [key, ...more].map((arg) => Buffer.from(arg));
    return this.run([key], (keys) => call(keys, name, key, ...more), { command: must(commands[name], name), args });
  }
}

/**
 * A real frontend shares its store's process. The simulated one survives a crash of the store, so it has its
 * own connections, but it still uses the store's synchronous local reads.
 */
function nearbyReads(machine: StoreMachine, runtime: Runtime): OwnStore {
  const outliveCrash = ({ leader, term }: UnconfirmedRead): UnconfirmedRead => ({
    term,
    leader: {
      confirmRead(readTerm, done, givesUp) {
        const { promise, resolve } = Promise.withResolvers<object | null>();
        const timer = runtime.after(1_000, () => resolve({ reason: 'crashed' }));
        if (machine.runtime?.isPaused === false) leader.confirmRead(readTerm, resolve, givesUp);
        void promise.then(done).finally(() => timer.cancel());
      },
    },
  });
  return {
    getNow(keyspaceId, key, unconfirmed) {
      const own: UnconfirmedRead[] = [];
      const row = machine.runtime?.isPaused === false ? machine.store?.kv.getNow(keyspaceId, key, own) : undefined;
      unconfirmed.push(...own.map(outliveCrash));
      return row;
    },
  };
}

async function call(keys: Keys, name: string, ...args: string[]): Promise<Reply> {
  const { run } = must(commands[name], name);
  return run(
    keys,
    args.map((arg) => Buffer.from(arg)),
    { authorize: () => undefined },
  );
}

async function append(keys: Keys, group: string, element: string): Promise<void> {
  await call(keys, 'RPUSH', `list-${group}`, element);
  await call(keys, 'SADD', `set-${group}`, element);
  await call(keys, 'HSET', `hash-${group}`, element, element);
  await call(keys, 'ZADD', `zset-${group}`, element, element);
}

/** The elements of a group in each collection type. */
interface Content {
  readonly list: readonly number[];
  readonly set: readonly number[];
  readonly hash: readonly number[];
  /** In the order of the scores, which are the elements themselves. */
  readonly zset: readonly number[];
}

async function contentOf(keys: Keys, group: string): Promise<Content> {
  const list = numbersOf(await call(keys, 'LRANGE', `list-${group}`, '0', '-1'));
  const set = numbersOf(await call(keys, 'SMEMBERS', `set-${group}`));
  const hash = numbersOf(await call(keys, 'HKEYS', `hash-${group}`));
  const zset = numbersOf(await call(keys, 'ZRANGE', `zset-${group}`, '0', '-1'));
  return { list, set, hash, zset };
}

/**
 * Checks that the collections agree. Call it only on the result of a completed command, because concurrent
 * writes may change the data until then. @throws SafetyError
 */
function listOf(group: string, { list, set, hash, zset }: Content): readonly number[] {
  const sorted = (elements: readonly number[]): string => [...elements].sort((a, b) => a - b).join();
  const all = [sorted(list), sorted(set), sorted(hash), zset.join()];
  if (all.every((elements) => elements === all[0])) return list;
  throw new SafetyError(`the types of group ${group} differ: ${all.join('; ')}`);
}

function numbersOf(reply: Reply): number[] {
  const elements = reply instanceof Members ? reply.content : (reply as readonly Reply[]);
  return elements.map(numberOf);
}

/** Parses a bulk string reply as a number. */
function numberOf(reply: Reply): number {
  assert(reply instanceof Buffer, 'an element is a string');
  return Number(reply.toString());
}

function isOpen({ message }: RedisError): boolean {
  return message.startsWith('UNDETERMINED');
}

function outcomeOf(reply: Reply): string {
  return reply instanceof RedisError ? (reply.message.split(' ')[0] ?? '') : 'done';
}
