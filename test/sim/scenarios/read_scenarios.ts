import { must } from '../../../src/base/assert.js';
import { Consistency } from '../../../src/gen/skerry/v1/kv.js';
import { anonymous } from '../../../src/model/identity.js';
import { confirmReads, type UnconfirmedRead } from '../../../src/net/rpc/own_store.js';
import { OpKind, ResultKind } from '../../../src/net/wire/kv_codec.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { SafetyError } from '../verdict.js';
import {
  catchMoment,
  connectRaw,
  expectRecovery,
  findFollowers,
  findLeader,
  moveLeader,
  pauseBalancing,
  type Stage,
} from './stage.js';

/* Each scenario brings a read to a leader at the moment at which one condition of INV-10 alone keeps it current. */

const key = Buffer.from('register');
/** Several round trips and syncs, but less than it takes for a response to be overdue. */
const momentsMs = 35;
/** Which follower a leader asks and which one succeeds it depend on random delays. */
const repeats = 12;

/** A key that is overwritten, and the reads that must see its last acknowledged value. */
class Register {
  readonly #stage: Stage;
  readonly #write: (value: string) => Promise<unknown>;
  #writes = 0;

  private constructor(stage: Stage, write: (value: string) => Promise<unknown>) {
    this.#stage = stage;
    this.#write = write;
  }

  static async open(stage: Stage): Promise<Register> {
    await pauseBalancing(stage);
    const client = await stage.cluster.clock.resolve(connectRaw(stage.client));
    return new Register(stage, (value) => client.set(key, value));
  }

  async overwrite(): Promise<void> {
    await this.#stage.cluster.clock.resolve(this.#write(`<${this.#writes + 1}>`));
    this.#writes++;
  }

  /** Reads at the store as its next event, as a client's request and as a frontend. Each may fail, but not be stale. */
  async read(machine: StoreMachine): Promise<void> {
    const { shardId, keyspaceId } = this.#stage.shard;
    const { kv } = must(machine.store, 'a running store');
    const expected = `<${this.#writes}>`;
    const requested = Promise.withResolvers<Buffer | null>();
    const own = Promise.withResolvers<Buffer | null>();
    must(machine.runtime, 'its process').run(() => {
      const route = { id: 1, shardId, confVer: 0, version: 0, timeoutMs: 5_000, allowForward: false };
      const respond = (_: unknown, kind: ResultKind, body: Buffer): void =>
        requested.resolve(kind === ResultKind.error ? null : body);
      const caller = { identity: anonymous, tokenHash: null, load: null, respond };
      kv.execute({ ...route, consistency: Consistency.LINEARIZABLE, kind: OpKind.get, body: key }, caller);
      kv.flush();
      const unconfirmed: UnconfirmedRead[] = [];
      const row = kv.getNow(keyspaceId, key, unconfirmed);
      const copy = row === undefined ? null : Buffer.from(row ?? '');
      own.resolve(confirmReads(unconfirmed).then((isConfirmed) => (isConfirmed ? copy : null)));
    });
    for (const row of await Promise.all([requested.promise, own.promise])) {
      if (row?.includes(expected) === false) throw new SafetyError(`a read at ${machine.name} has missed ${expected}`);
    }
  }

  /** Runs `step` several times. The stage's leader leads before each, and has the value in its cache. */
  async repeat(step: (attempt: number) => Promise<void>): Promise<void> {
    const { cluster, shard, leader } = this.#stage;
    for (let attempt = 0; attempt < repeats; attempt++) {
      await moveLeader(cluster, shard, leader);
      await this.overwrite();
      await cluster.clock.advance(1_000);
      await cluster.clock.resolve(this.read(leader));
      await step(attempt);
      cluster.net.healAll();
      await expectRecovery(cluster, () => cluster.convergenceProblem());
    }
  }
}

function cutOff({ cluster, leader }: Stage, others: readonly StoreMachine[]): void {
  for (const { name } of others) {
    cluster.net.cut(leader.name, name);
    cluster.net.cut(name, leader.name);
  }
}

/**
 * A leader stops together with its clocks, and is read when it continues. At first it reaches only the follower
 * of its successor, or only the successor, which it then follows by the time that its check fails.
 */
export async function haltedLeaderIsRead(stage: Stage): Promise<void> {
  const { cluster, shard, leader } = stage;
  const register = await Register.open(stage);
  const followers = findFollowers(stage);
  await register.repeat(async (attempt) => {
    cutOff(stage, followers);
    leader.halt();
    await register.overwrite();
    const reading = register.read(leader);
    cluster.net.healAll();
    const isSuccessor = ({ store }: StoreMachine): boolean => store?.multi.group(shard.shardId)?.isLeader() === true;
    cutOff(
      stage,
      followers.filter((follower) => isSuccessor(follower) === (attempt % 2 === 0)),
    );
    leader.resume();
    await cluster.clock.advance(momentsMs);
    cluster.net.healAll();
    await cluster.clock.resolve(reading);
  });
}

/** A voter confirms a leader's term, but the reply arrives only after the next election, and after another read. */
export async function lateReplyMeetsRead(stage: Stage): Promise<void> {
  const { cluster, leader } = stage;
  const register = await Register.open(stage);
  const followers = findFollowers(stage);
  await register.repeat(async () => {
    for (const { name } of followers) cluster.net.cut(name, leader.name);
    const early = register.read(leader);
    await cluster.clock.advance(momentsMs);
    cutOff(stage, followers);
    leader.halt();
    await register.overwrite();
    const late = register.read(leader);
    leader.resume();
    await cluster.clock.advance(1);
    cluster.net.healAll();
    await cluster.clock.resolve(Promise.all([early, late]));
  });
}

/**
 * A leader fails just after it has acknowledged a write. Its successor is read before it knows that the write is
 * committed, or before it has applied the write.
 */
export async function successorIsRead(stage: Stage): Promise<void> {
  const { cluster, shard, leader } = stage;
  const { clock, net } = cluster;
  const register = await Register.open(stage);
  const followers = findFollowers(stage);
  await register.repeat(async (attempt) => {
    // A follower caches what it applies only if it has been read.
    for (const { store } of followers) store?.multi.group(shard.shardId)?.expectReads();
    await register.overwrite();
    await register.overwrite();
    for (const follower of followers) follower.slowSyncMs = attempt % 2 === 0 ? 5 * momentsMs : 0;
    leader.kill();
    await catchMoment(cluster, () => findLeader(cluster, shard.shardId) !== undefined, 'a successor is elected');
    const successor = must(findLeader(cluster, shard.shardId), 'the successor');
    if (attempt % 2 === 0) await clock.resolve(register.read(successor));
    for (const { name } of followers) net.cut(name, successor.name);
    await clock.advance(momentsMs);
    successor.pause();
    net.healAll();
    await clock.advance(momentsMs);
    const unapplied = register.read(successor);
    successor.resume();
    await clock.resolve(unapplied);
    leader.boot();
  });
}
