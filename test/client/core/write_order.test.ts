import * as fc from 'fast-check';
import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { Prng } from '../../../src/base/prng.js';
import type { TypedError } from '../../../src/model/wire_errors.js';
import {
  epochNotMatch,
  notLeader,
  serverIsBusy,
  sessionExpired,
  undetermined,
} from '../../../src/model/wire_errors.js';
import type { SkerryError } from '../../../src/client/errors.js';
import type { Operation } from '../../../src/client/core/router/operation.js';
import { WriteOperation } from '../../../src/client/core/router/operation.js';
import { Router } from '../../../src/client/core/router/router.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { Keyspace, Partitioning, ReplicaRole, ShardRoute } from '../../../src/gen/skerry/v1/meta.js';
import type { WriteCommand } from '../../../src/net/wire/kv_codec.js';
import {
  decodeWriteCommand,
  encodeErrorResult,
  encodeWriteResult,
  ResultKind,
} from '../../../src/net/wire/kv_codec.js';
import { findBoundary } from '../../../store/shard/merge_rules.js';
import { ShardKeys } from '../../../store/shard/shard_keys.js';
import { ShardWrite } from '../../../store/shard/shard_write.js';
import { mergeSessions } from '../../../store/shard/session_merge.js';
import { SessionTable } from '../../../store/shard/session_table.js';
import { rounds } from '../../support/rounds.js';

const keyCount = 5;
const storeIds = [1, 2, 3] as const;
function isOpen({ code, details }: SkerryError): boolean {
  return code === 'UNDETERMINED' || details['maybeApplied'] === true;
}

/** One attempt in the network. It may arrive long after its client has abandoned it. */
interface Attempt {
  readonly operation: Operation;
  readonly shardId: number;
  readonly version: number;
  /** A write run has more than one command. */
  readonly commands: readonly WriteCommand[];
}

interface HeldShard {
  shard: Shard;
  sessions: SessionTable;
  index: number;
}

/**
 * Simulates one client's router and its shards, which deduplicate writes as stores do. Errors, delays, lost
 * connections, splits and merges are generated from a seed. The value of each write is its call number.
 */
class World {
  nowMs = 0;
  settled = 0;
  calls = 0;
  /** The number of writes that were applied as followers in a run. */
  followers = 0;
  readonly wrong: string[] = [];
  readonly #prng: Prng;
  readonly #router: Router;
  readonly #shards = new Map<number, HeldShard>();
  readonly #latest = new Map<string, number>();
  /** The revision of each applied write, keyed by key and call number, as in 'k1=7'. */
  readonly #effects = new Map<string, number>();
  #revision = 0;
  /** The writes that the client reported as not applied. */
  readonly #refused = new Set<string>();
  readonly #live: Operation[] = [];
  #queued: { readonly storeId: number; readonly operation: Operation }[] = [];
  #network: Attempt[] = [];
  /** The share of writes that go to one key, where they form runs. */
  readonly #hotShare: number;
  #nextShardId = 2;
  #isLookingUp = false;
  #injectsFaults = true;

  constructor(seed: number) {
    this.#prng = new Prng(seed);
    this.#hotShare = this.#prng.chance(0.5) ? 0.8 : 0;
    const port = {
      send: (storeId: number, operation: Operation): void => void this.#queued.push({ storeId, operation }),
      connect: (): void => undefined,
      probe: () => undefined,
      withdraw: (): void => undefined,
      listOutstanding: (): Operation[] =>
        [...new Set(this.#network.map(({ operation }) => operation))].filter(({ written, done }) => written && !done),
      lockConflict: () => undefined,
      lookUp: (): void => void (this.#isLookingUp = true),
      openSession: (): void => undefined,
      nextTurn: (fn: () => void): void => fn(),
    };
    const runtime = { nowMs: () => this.nowMs, random: () => this.#prng.random() };
    this.#router = new Router(Keyspace.create({ keyspaceId: 1 }), runtime, port, {
      inFlightOps: 64,
      inFlightBytes: 1e9,
      waitingBytes: 1e9,
      cachedRoutes: seed % 2 === 0 ? 1 : Infinity,
    });
    const whole: Shard = {
      shardId: 1,
      keyspaceId: 1,
      partitioning: Partitioning.RANGE,
      epoch: { confVer: 1, version: 1 },
      replicas: storeIds.map((storeId) => ({ replicaId: storeId, storeId, role: ReplicaRole.VOTER })),
      startKey: Buffer.alloc(0),
      endKey: Buffer.alloc(0),
      merge: undefined,
    };
    this.#shards.set(1, { shard: whole, sessions: new SessionTable(), index: 0 });
    this.#publish();
    this.#router.sessionOpened(1);
  }

  /** Takes a random step of the client, the network or the cluster. */
  step(): void {
    const prng = this.#prng;
    const roll = prng.int(0, 99);
    if (roll < 25) this.#call(prng.int(20, 3_000));
    else if (roll < 45) this.#flush();
    else if (roll < 80) this.#deliver();
    else if (roll < 92) this.#pass(prng.int(1, 60));
    else if (roll < 95)
      this.#router.abort(must(this.#live[prng.int(0, this.#live.length - 1)] ?? this.#call(100), 'one'), 0);
    else if (roll < 98) this.#publish();
    else if (prng.chance(0.5)) this.#split();
    else this.#merge();
  }

  /** Stops injecting errors. All outstanding writes must then finish, and every key must be writable. */
  settle(): void {
    this.#injectsFaults = false;
    for (let i = 0; i < keyCount; i++) this.#call(60_000);
    for (let i = 0; i < 10_000 && this.settled < this.calls; i++) {
      this.#publish();
      this.#flush();
      while (this.#network.length > 0) this.#deliver();
      this.#pass(10);
    }
  }

  /** Checks that the outcome that the client reports for a write or a part is true. */
  #check(keys: readonly Buffer[], number: number, error: SkerryError | null, revision: number): void {
    if (error?.details['kind'] === 'sessionExpired') this.wrong.push(`the retry of write ${number} had expired`);
    for (const key of keys.map((one) => one.toString())) {
      const effect = `${key}=${number}`;
      if (error === null) {
        if (this.#effects.get(effect) !== revision) this.wrong.push(`${effect} was not applied at ${revision}`);
      } else if (!isOpen(error)) {
        if (this.#effects.has(effect)) this.wrong.push(`${effect} took effect, and ended as ${error.code}`);
        this.#refused.add(effect);
      }
    }
  }

  /** Writes one key, or several that need not lie in one shard. */
  #call(timeoutMs: number): Operation {
    const number = ++this.calls;
    const first = this.#prng.chance(this.#hotShare) ? 0 : this.#prng.int(0, keyCount - 1);
    const count = this.#prng.chance(0.7 + this.#hotShare / 3) ? 1 : this.#prng.int(2, keyCount);
    const keys = Array.from({ length: count }, (_, i) => Buffer.from(`k${(first + i) % keyCount}`));
    const operation = this.#write(keys, number, this.nowMs + timeoutMs, () => this.settled++);
    this.#live.push(operation);
    this.#router.submit(operation);
    return operation;
  }

  #write(keys: readonly Buffer[], number: number, deadlineMs: number, ended: () => void): WriteOperation {
    const [key, ...moreKeys] = keys;
    const end = (error: SkerryError | null, revision = 0): void => {
      this.#check(keys, number, error, revision);
      ended();
    };
    const init = { key: must(key, 'a key'), consistency: 0, deadlineMs, bytes: 10, reject: end };
    const value = Buffer.from(`${number}`);
    const mutations = keys.map((one) => ({ kind: 'set', key: one, value }) as const);
    const operation = new WriteOperation(init, moreKeys, mutations, ({ revision }) => end(null, revision));
    operation.divide = (groups) => {
      let left = groups.length;
      const partEnded = (): void => {
        if (--left === 0) ended();
      };
      return groups.map((group) =>
        this.#write(
          group.map((i) => must(keys[i], 'a key of the group')),
          number,
          deadlineMs,
          partEnded,
        ),
      );
    };
    return operation;
  }

  #flush(): void {
    for (const { storeId, operation } of this.#queued.splice(0)) {
      if (operation.storeId !== storeId || operation.written) continue;
      if (!this.#router.prepare(operation, 1, this.nowMs)) continue;
      const { shardId, version, body } = operation;
      // One of the stores simulates an older release, which ignores the followers of a run.
      const following = operation instanceof WriteOperation && storeId !== 3 ? operation.followingWrites : [];
      const commands = [body, ...(following ?? [])].map((one) => decodeWriteCommand(Buffer.from(one)));
      this.#network.push({ operation, shardId, version, commands });
    }
  }

  /** Picks a random attempt, and delivers or fails it. */
  #deliver(): void {
    const prng = this.#prng;
    const router = this.#router;
    const [attempt] = this.#network.splice(prng.int(0, Math.max(0, this.#network.length - 1)), 1);
    if (attempt === undefined) return;
    const { operation, shardId } = attempt;
    const roll = this.#injectsFaults ? prng.int(0, 99) : 0;
    if (roll < 50) {
      const result = this.#apply(attempt);
      if (Buffer.isBuffer(result)) router.handleResponse(operation, ResultKind.write, result);
      else router.handleResponse(operation, ResultKind.error, encodeErrorResult(result));
    } else if (roll < 60) {
      router.handleResponse(operation, ResultKind.error, encodeErrorResult(serverIsBusy('x', prng.int(1, 40))));
    } else if (roll < 70) {
      const storeId = prng.int(0, 3);
      const rejection = notLeader(shardId, { replicaId: storeId, storeId }, prng.int(1, 20));
      router.handleResponse(operation, ResultKind.error, encodeErrorResult(rejection));
    } else {
      // The response is lost, or the attempt is delayed or dropped.
      const outcome = prng.int(0, 2);
      if (outcome === 0) this.#apply(attempt);
      if (outcome === 1) this.#network.push(attempt);
      if (prng.chance(0.5)) router.handleFailure(operation, 'connectionLost', 'lost');
      else router.handleResponse(operation, ResultKind.error, encodeErrorResult(undetermined(shardId, prng.int(0, 3))));
    }
  }

  /** Applies an attempt as a shard's state machine does. */
  #apply({ shardId, version, commands }: Attempt): TypedError | Buffer {
    const held = this.#shards.get(shardId);
    if (version !== held?.shard.epoch?.version) return epochNotMatch([...this.#shards.values()].map((h) => h.shard));
    const [revision = 0, ...rest] = commands.map((command) => this.#applyCommand(held, command));
    if (revision === 0) return sessionExpired(1);
    const followingRevisions = rest.includes(0) ? rest.slice(0, rest.indexOf(0)) : rest;
    this.followers += followingRevisions.length;
    return encodeWriteResult({
      applied: true,
      current: null,
      revision,
      failedChecks: [],
      findings: [],
      followingRevisions,
    });
  }

  /** Returns the revision, or 0 if the sequence has expired. */
  #applyCommand(held: HeldShard, command: WriteCommand): number {
    const { sessions } = held;
    const verdict = sessions.deduplicate(command, new ShardWrite(command, new ShardKeys(held.shard)));
    if (verdict === 'duplicate') return sessions.toAppliedWrite(command).revision;
    if (verdict !== 'apply') return 0;
    const revision = ++this.#revision;
    sessions.record(command, ++held.index, { revision, findings: [] });
    for (const mutation of command.mutations) {
      const key = mutation.key.toString();
      const number = mutation.kind === 'set' ? Number(mutation.value.toString()) : 0;
      const before = this.#latest.get(key) ?? 0;
      if (number <= before) this.wrong.push(`${key}: ${number} after ${before}`);
      const effect = `${key}=${number}`;
      if (this.#refused.has(effect)) this.wrong.push(`${effect} takes effect after all`);
      this.#effects.set(effect, revision);
      this.#latest.set(key, number);
    }
    return revision;
  }

  #pass(ms: number): void {
    this.nowMs += ms;
    this.#router.advance(this.nowMs);
  }

  /** Delivers the current routes, whether or not a lookup is pending. */
  #publish(): void {
    const routes = [...this.#shards.values()].map(({ shard }) => {
      const storeId = this.#prng.int(1, 3);
      return { ...ShardRoute.create(), shard, leaderReplicaId: storeId, leaderStoreId: storeId, term: 1 };
    });
    if (!this.#isLookingUp) this.#router.applyRoutes(routes);
    else {
      this.#isLookingUp = false;
      this.#router.lookUpDone(routes);
    }
  }

  #split(): void {
    const at = Buffer.from(`k${this.#prng.int(1, keyCount - 1)}`);
    for (const held of this.#shards.values()) {
      const { shard } = held;
      if (at.equals(shard.startKey) || !inRange(at, shard.startKey, shard.endKey)) continue;
      const epoch = { confVer: 1, version: must(shard.epoch, 'an epoch').version + 1 };
      const shardId = this.#nextShardId++;
      const sessions = held.sessions.copyFor(0);
      this.#shards.set(shardId, { shard: { ...shard, shardId, epoch, startKey: at }, sessions, index: 0 });
      held.shard = { ...shard, epoch, endKey: at };
      return;
    }
  }

  /** Merges a shard with its left or right neighbor. */
  #merge(): void {
    const ordered = [...this.#shards.values()].sort((a, b) => Buffer.compare(a.shard.startKey, b.shard.startKey));
    const at = this.#prng.int(1, Math.max(1, ordered.length - 1));
    const [below, above] = ordered.slice(at - 1, at + 1);
    if (below === undefined || above === undefined) return;
    const [target, source] = this.#prng.chance(0.5) ? [below, above] : [above, below];
    const versions = [below, above].map(({ shard }) => must(shard.epoch, 'an epoch').version);
    const epoch = { confVer: 1, version: Math.max(...versions) + 1 };
    target.sessions = mergeSessions(
      target.sessions,
      source.sessions,
      ++target.index,
      findBoundary(source.shard, target.shard),
    );
    target.shard = { ...target.shard, epoch, startKey: below.shard.startKey, endKey: above.shard.endKey };
    this.#shards.delete(source.shard.shardId);
  }
}

t.test('writes to a key are applied in call order, despite errors and delays', async (t) => {
  let followers = 0;
  await fc.assert(
    fc.property(fc.integer(), (seed) => {
      const world = new World(seed);
      for (let i = 0; i < 600; i++) world.step();
      world.settle();
      followers += world.followers;
      if (world.wrong.length > 0) throw new Error(world.wrong.join('; '));
      if (world.settled !== world.calls) throw new Error(`${world.settled} of ${world.calls} writes have ended`);
    }),
    { numRuns: rounds(300) },
  );
  t.ok(followers > 100, `${followers} writes were applied in runs`);
});
