import assert from 'node:assert/strict';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { ApplyPass } from '../../../src/consensus/host/turn/apply_pass.js';
import { AdminCommand } from '../../../src/gen/skerry/v1/kv.js';
import type { ReplicaChecksum } from '../../../src/gen/skerry/v1/placement.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { toMapKey } from '../../../src/model/encoded_key.js';
import { initialPosition } from '../../../src/model/initial_position.js';
import { type Command, plainStamp } from '../../../src/net/wire/entry_codec.js';
import { allArchives } from '../../../src/storage/keys.js';
import { MemoryEngine } from '../../../src/storage/memory/memory_engine.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { collectArchives } from '../../../store/replicas/archive_collector.js';
import { Remnants } from '../../../store/replicas/remnants.js';
import { Checksums } from '../../../store/shard/checksums.js';
import { addReplica, tombstoneReplica } from '../../../store/shard/replica_records.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import type { WriteOutcome } from '../../../store/shard/write_outcome.js';
import { recordOf, set, stateOf, TestShardHost, testShard, write } from '../support/machine_driver.js';

const limits = { sessions: 3, sequences: 1_000 };
const keys = ['a', 'b', 'c', 'd'];
const archiving = admin({ $case: 'archiveSessions', value: { strides: [] } });

type Entry = readonly Command[];

function admin(command: NonNullable<AdminCommand['command']>): Command {
  return { kind: 'admin', bytes: Buffer.from(AdminCommand.encode({ command }).finish()) };
}

/** The replicas of one store. Like the apply loop, it reads only the keys that a pass has declared. */
class Store {
  readonly engine = new MemoryEngine();
  readonly host = new TestShardHost(this.engine);
  readonly replicas = new Map<number, ShardStateMachine>();
  readCount = 0;

  static async start(replicaId: number): Promise<Store> {
    const store = new Store();
    const batch = store.engine.newBatch();
    addReplica(batch, testShard(), replicaId);
    await store.engine.write(batch);
    await store.restart(1);
    return store;
  }

  machines(): Iterable<ShardStateMachine> {
    return this.replicas.values();
  }

  machine(shardId: number): ShardStateMachine {
    return must(this.replicas.get(shardId), 'a replica');
  }

  async restart(shardId: number): Promise<void> {
    const { replicaId, shard, appliedIndex, appliedTerm } = must(await recordOf(this.engine, shardId), 'a record');
    const state = new ShardState((await stateOf(this.engine, shardId)).rows(), undefined, limits);
    const applied = { index: appliedIndex, term: appliedTerm };
    const spec = { replicaId, shard: must(shard, 'a shard'), phase: 'normal', applied, state } as const;
    this.replicas.set(shardId, new ShardStateMachine(this.host, spec));
  }

  /** Applies the entries in passes of at most `passLength`. */
  async apply(shardId: number, entries: readonly Entry[], passLength = 1): Promise<WriteOutcome[]> {
    const machine = this.machine(shardId);
    const outcomes: WriteOutcome[] = [];
    const left = [...entries];
    while (left.length > 0) {
      const special = left.findIndex((entry) => machine.readiness(entry) !== 'any');
      const job = left.splice(0, Math.min(passLength, special === -1 ? Infinity : Math.max(1, special)));
      const declared = job.flatMap((entry) => machine.keysToRead(entry) ?? []);
      const values = await this.engine.getMany(declared);
      this.readCount += declared.length;
      const batch = this.engine.newBatch();
      const pass = new ApplyPass(batch, new Map(declared.map((key, at) => [toMapKey(key), values[at] ?? null])));
      pass.stamp = { ...plainStamp(0), clusterVersion: supportedVersions.max };
      for (const entry of job) outcomes.push(...machine.apply(machine.applied.index + 1, 6, entry, pass));
      machine.finishBatch(pass);
      await this.engine.write(batch);
      pass.runEffects();
    }
    for (const child of this.host.children.splice(0)) {
      const spec = { ...child, phase: 'normal', applied: initialPosition } as const;
      this.replicas.set(child.shard.shardId, new ShardStateMachine(this.host, spec));
    }
    return outcomes;
  }

  /** Installs a snapshot, and collects archives after each of its chunks. */
  async copyFrom(sender: Store, shardId: number): Promise<void> {
    const snapshot = await sender.machine(shardId).openSnapshot();
    const collect = (): Promise<void> => collectArchives(this);
    await this.machine(shardId).installSnapshot(snapshot.meta, snapshot.descriptor, {
      path: '/staging/snapshot',
      async *read() {
        for (let chunk = await snapshot.next(); chunk !== null; chunk = await snapshot.next()) {
          yield chunk;
          await collect();
        }
      },
    });
    await snapshot.close();
    await this.restart(shardId);
  }

  async takeChecksum(shardId: number): Promise<ReplicaChecksum> {
    const { engine, host } = this;
    const runtime = new VirtualRuntime(new VirtualClock(), 1);
    const reported = new Promise<ReplicaChecksum>((report) => {
      const checksums = new Checksums({ engine, runtime, logger: silentLogger, report, onCorruption: assert.ifError });
      host.onChecksum = (request) => checksums.take(request);
    });
    await this.apply(shardId, [[admin({ $case: 'checksum', value: { checkId: 1, bytesPerSecond: 1e9 } })]]);
    const checksum = await reported;
    assert.equal(checksum.failure, '');
    return { ...checksum, replicaId: 0 };
  }

  countCopies(): number {
    return this.engine.contents.page({ ...allArchives, limit: 1e6, maxBytes: 2 ** 30, reverse: false }).rows.length;
  }
}

interface Write {
  readonly sessionId: number;
  readonly sequence: number;
  readonly key: string;
  revision?: number;
}

/** Two stores that apply the same logs in different passes. One of them restarts and gets snapshots. */
class Model {
  readonly #writes: Write[] = [];
  readonly #draw: (count: number) => number;
  readonly leader: Store;
  readonly follower: Store;
  #lastId = 100;

  constructor(seed: number, leader: Store, follower: Store) {
    const runtime = new VirtualRuntime(new VirtualClock(), seed);
    this.#draw = (count) => Math.floor(runtime.random() * count);
    this.leader = leader;
    this.follower = follower;
  }

  async step(): Promise<void> {
    const machines = [...this.leader.machines()];
    const machine = must(machines[this.#draw(machines.length)], 'a shard');
    const { shardId } = machine;
    const choice = this.#draw(12);
    if (choice === 0) await this.#split(machine);
    else if (choice === 1) await this.#merge(machine);
    else if (choice === 2) await this.follower.restart(shardId);
    else if (choice === 3) {
      await this.#write(machine, [], [this.leader]);
      await this.follower.copyFrom(this.leader, shardId);
    } else if (choice === 4) {
      assert.deepEqual(await this.follower.takeChecksum(shardId), await this.leader.takeChecksum(shardId));
    } else await this.#write(machine);
    // A collection must also spare the archives of replicas that do not run.
    for (const { engine } of [this.leader, this.follower]) await collectArchives({ engine, machines: () => [] });
  }

  async #split(machine: ShardStateMachine): Promise<void> {
    const { epoch, replicas } = machine.shard;
    const splitKey = Buffer.from(keys[1 + this.#draw(keys.length - 1)] ?? '');
    const newReplicas = replicas.map((replica) => ({ ...replica, replicaId: ++this.#lastId }));
    const newShard = testShard({ shardId: ++this.#lastId, replicas: newReplicas });
    await this.#write(machine, [admin({ $case: 'split', value: { epoch, splitKey, newShard } })]);
  }

  async #merge(one: ShardStateMachine): Promise<void> {
    const next = [...this.leader.machines()].find(
      ({ shard }) => shard.startKey.length > 0 && Buffer.compare(shard.startKey, one.shard.endKey) === 0,
    );
    if (next === undefined) return;
    const [source, target] = this.#draw(2) === 0 ? [one, next] : [next, one];
    const prepare = admin({ $case: 'prepareMerge', value: { epoch: source.shard.epoch, target: target.shard } });
    await this.#write(source, [prepare]);
    for (const store of [this.leader, this.follower]) {
      store.host.merges.source = store.machine(source.shardId);
      store.replicas.delete(source.shardId);
    }
    await this.#write(target, [admin({ $case: 'commitMerge', value: { source: source.shard } })]);
    // A merged table has the default limits.
    for (const store of [this.leader, this.follower]) await store.restart(target.shardId);
  }

  /** Applies new writes and retries. The last entry also has the `extra` commands, at any position. */
  async #write(machine: ShardStateMachine, extra: Entry = [], stores = [this.leader, this.follower]): Promise<void> {
    const own = keys.filter((key) => machine.shardKeys.contains(machine.shardKeys.engineKey(Buffer.from(key))));
    const attempts = new Map<Command, Write>();
    const entries = Array.from({ length: 1 + this.#draw(4) }, () =>
      Array.from({ length: 1 + this.#draw(4) }, (): Command => {
        if (this.#draw(5) === 0) return archiving;
        const earlier = this.#writes.filter(({ key }) => own.includes(key));
        const retried = this.#draw(2) === 0 ? earlier[this.#draw(earlier.length)] : undefined;
        const sessionId = 1_024 * (1 + this.#draw(3 + this.#writes.length / 8));
        const one = retried ?? { sessionId, sequence: this.#writes.length + 1, key: own[this.#draw(own.length)] ?? '' };
        if (retried === undefined) this.#writes.push(one);
        const command = write([set(one.key, '')], { ...one, retry: retried !== undefined, isRecent: true });
        attempts.set(command, one);
        return command;
      }),
    );
    const last = must(entries.at(-1), 'an entry');
    last.splice(this.#draw(last.length + 1), 0, ...extra);
    const results: WriteOutcome[][] = [];
    for (const store of stores) results.push(await store.apply(machine.shardId, entries, 1 + this.#draw(4)));
    const [outcomes = []] = results;
    for (const result of results) assert.deepEqual(result, outcomes, 'the replicas agree');
    for (const [at, command] of entries.flat().entries()) {
      const [attempt, outcome] = [attempts.get(command), outcomes[at]];
      if (attempt === undefined || (outcome?.kind === 'keyNotInShard' && extra.length > 0)) continue;
      assert(outcome?.kind === 'written', `a recent write gets its result, not ${outcome?.kind}`);
      assert.equal(outcome.revision, (attempt.revision ??= outcome.revision), 'INV-44');
    }
  }
}

async function expireAll(store: Store): Promise<void> {
  for (const { shardId, applied } of store.machines())
    await store.apply(shardId, [
      [admin({ $case: 'expireSessions', value: { lastIndex: applied.index, oldDigests: [] } })],
    ]);
  await collectArchives(store);
}

t.test('replicas agree on archived sessions through restarts, splits, merges and snapshots', async (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const model = new Model(seed, await Store.start(11), await Store.start(12));
    for (let step = 0; step < 80; step++) await model.step();
    const stores = [model.leader, model.follower];
    const before = stores.map((store) => store.countCopies() > 0);
    for (const store of stores) await expireAll(store);
    t.strictSame([...before, ...stores.map((store) => store.countCopies())], [true, true, 0, 0], `seed ${seed}`);
  }
});

/** A store to which this many clients have written, one after the other. */
async function crowd(clients: number): Promise<Store> {
  const store = await Store.start(11);
  for (let id = 1; id <= clients; id++)
    await store.apply(1, [[write([set('a', '')], { sessionId: 1_024 * id, sequence: 1 })], [archiving]]);
  return store;
}

t.test('new and active sessions read no archive, and a split writes none', async (t) => {
  const store = await crowd(50);
  await store.apply(1, [[write([set('a', '')], { sessionId: 1_024 * 50, sequence: 2 })]]);
  const value = { epoch: testShard().epoch, splitKey: Buffer.from('m'), newShard: testShard({ shardId: 2 }) };
  await store.apply(1, [[admin({ $case: 'split', value })]]);
  t.strictSame([store.readCount, store.replicas.size, store.countCopies()], [0, 2, 50 - limits.sessions]);
});

t.test('a remnant keeps its archives until it is dropped', async (t) => {
  const store = await crowd(10);
  const { engine, host } = store;
  const remnants = new Remnants(engine, host.time);
  const machine = store.machine(1);
  store.replicas.clear();
  const batch = engine.newBatch();
  remnants.keep(batch, machine);
  tombstoneReplica(batch, machine.shard, machine.replicaId);
  await engine.write(batch);
  await collectArchives(store);
  t.equal(store.countCopies(), 10 - limits.sessions);
  await remnants.drop(remnants.takeQueries().map(({ remnantId }) => remnantId));
  await collectArchives(store);
  t.equal(store.countCopies(), 0);
});
