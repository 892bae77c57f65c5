import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { MirrorRecord, MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { anyRevision, fenceRevision, type Mutation } from '../../../src/net/wire/kv_codec.js';
import type { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { encodeStep, type LogAuthor, type Write } from './log_author.js';

/*
 * Random commands of every kind. They use all fields at every version: a leader stamps an entry with the version that
 * it has recorded, which can be older than the one for which the command was accepted.
 */

const keyNames = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
const hashedSessionId = 2 ** 52 + 5 * 1_024 + 7;
const sessionIds = [1_024, 2_049, 3_073, 4_098, hashedSessionId];
const mirrorSessionId = 1_024;

function toCounter(value: number): Buffer {
  const counter = Buffer.alloc(8);
  counter.writeBigInt64BE(BigInt(value));
  return counter;
}

export class MixedLoad {
  readonly #log: LogAuthor;
  readonly #random: Prng;
  readonly #keyspaceId: number;
  readonly #sent: { readonly key: string; readonly write: Write }[] = [];
  #sequence = 0;

  constructor(log: LogAuthor, keyspaceId: number, seed: number) {
    this.#log = log;
    this.#keyspaceId = keyspaceId;
    this.#random = new Prng(seed);
  }

  async run(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) {
      this.#advanceTime();
      const key = this.#pick(keyNames);
      const kind = this.#below(20);
      if (this.#getOwner(key).isMerging && kind < 10)
        await this.#log.endMerge(this.#getOwner(key), kind < 7 ? 'commit' : 'forbid');
      else if (kind < 7) await this.#send(key, this.#createWrite(key));
      else if (kind < 11) await this.#retry();
      else if (kind < 14) await this.#transact(key);
      else if (kind < 16) await this.#maintain(key);
      else if (kind < 18) await this.#log.split(this.#keyspaceId, key);
      else {
        const neighbour = keyNames[keyNames.indexOf(key) + this.#pick([-1, 1])] ?? key;
        await this.#log.prepareMerge(this.#getOwner(key), this.#getOwner(neighbour));
      }
    }
  }

  /** Changes the role of a shard, and writes to it as its mirror and as others. */
  async mirror(rounds: number): Promise<void> {
    const roles = [MirrorRole.COPYING, MirrorRole.STANDBY, MirrorRole.FROZEN, MirrorRole.PROMOTED];
    for (let round = 0; round < rounds; round++) {
      const key = this.#pick(keyNames);
      const claim = { epoch: ++this.#sequence, sessionId: mirrorSessionId };
      const record = MirrorRecord.fromPartial({
        claim,
        role: must(roles[round % roles.length], 'a role'),
        cursor: round,
        peer: { clusterId: 7, keyspaceId: 1, name: 'source', placement: '127.0.0.1:1' },
        lineage: { upTo: round, timeline: 9 },
      });
      await this.#log.admin(this.#getOwner(key), { $case: 'mirror', value: { claim, record } });
      await this.#send(key, this.#createWrite(key));
      const mirror = Buffer.from(MirrorRecord.encode({ ...record, sequence: 1 }).finish());
      const mutations = [{ kind: 'set', key: Buffer.from(key), value: Buffer.from('copy') } as const];
      for (const sessionId of [2_049, mirrorSessionId])
        await this.#send(key, { sessionId, sequence: ++this.#sequence, mutations, mirror });
      await this.run(2);
    }
  }

  #below(end: number): number {
    return this.#random.int(0, end - 1);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)] as T;
  }

  #isChosen(oneIn: number): boolean {
    return this.#below(oneIn) === 0;
  }

  #getOwner(key: string): ShardStateMachine {
    return this.#log.findOwner(this.#keyspaceId, key);
  }

  #advanceTime(): void {
    const { clusterVersion } = this.#log.stamp;
    const timeMs = this.#log.stamp.timeMs + this.#pick([0, 0, 1, 100, 1_000, -200]);
    const shardTimeMs = clusterVersion > 1 && this.#isChosen(12) ? timeMs + 700 : 0;
    this.#log.stamp = { timeMs, clusterVersion, shardTimeMs, timeEpoch: 0 };
  }

  #createTicket(): { sessionId: number; sequence: number; ackedBelow: number } {
    const sequence = ++this.#sequence;
    return { sessionId: this.#pick(sessionIds), sequence, ackedBelow: Math.max(0, sequence - this.#pick([8, 40])) };
  }

  #createMutation(name: string): Mutation {
    const key = Buffer.from(name);
    const expireInMs = this.#pick([0, 0, 500, 3_000]);
    const keepExpiry = this.#isChosen(4);
    return this.#pick<Mutation>([
      { kind: 'set', key, value: Buffer.from('one'), expireInMs, keepExpiry },
      { kind: 'set', key, value: Buffer.from('two'), expireInMs },
      { kind: 'fold', key, by: 'sum', operand: toCounter(1), expireInMs, keepExpiry },
      { kind: 'touch', key, expireInMs },
      { kind: 'swap', key, expected: this.#pick([null, Buffer.from('one')]), value: Buffer.from('two') },
      { kind: 'delete', key },
    ]);
  }

  #createWrite(name: string): Write {
    const key = Buffer.from(name);
    const { revision, shard } = this.#getOwner(name);
    const range = { kind: 'deleteRange', key, end: Buffer.from(`${name}~`) } as const;
    return {
      ...this.#createTicket(),
      mutations: [this.#isChosen(12) ? range : this.#createMutation(name)],
      report: this.#isChosen(2),
      ...(this.#isChosen(3) && { checks: [{ key, revision: this.#pick([0, 1, anyRevision]) }] }),
      ...(this.#isChosen(8) && { after: revision + this.#pick([4_000_000, 100_000_000]) }),
      ...(this.#isChosen(8) && { follows: this.#sequence - 1 }),
      ...(this.#isChosen(3) && { shardVersion: this.#pick([1, shard.epoch?.version ?? 0]) }),
    };
  }

  #send(key: string, write: Write): ReturnType<LogAuthor['write']> {
    this.#sent.push({ key, write });
    return this.#log.write(this.#getOwner(key), write);
  }

  async #retry(): Promise<void> {
    const sent = this.#sent.at(-1 - this.#below(12));
    if (sent === undefined) return;
    const fence = { mutations: [], checks: [{ key: Buffer.from(sent.key), revision: fenceRevision }] };
    const isFenced = sent.write.transaction === undefined && this.#isChosen(4);
    const retry = { ...sent.write, retry: true, isRecent: this.#isChosen(2), ...(isFenced && fence) };
    await this.#log.write(this.#getOwner(sent.key), retry);
  }

  /** Locks one counter, commits with another as the primary key, and resolves the lock. */
  async #transact(name: string): Promise<void> {
    const ticket = this.#createTicket();
    const id = { sessionId: ticket.sessionId, number: ticket.sequence };
    const lockedName = `${this.#pick(keyNames)}1`;
    const [primaryKey, lockedKey] = [Buffer.from(`${name}2`), Buffer.from(lockedName)];
    const add = (key: Buffer): Mutation[] => [
      { kind: 'fold', key, by: 'sum', operand: toCounter(2), expireInMs: this.#pick([0, 2_000]) },
    ];
    const kind = this.#pick(['single', 'named', 'unnamed'] as const);
    const writers = kind === 'named' ? { keys: [{ laterWrites: [1, 0], operands: toCounter(1) }] } : undefined;
    const report = !this.#isChosen(3);
    const rangeLock = { id, primaryKey, ranges: [{ startKey: lockedKey, endKey: Buffer.from(`${lockedName}~`) }] };
    const hasRange = this.#isChosen(4);
    if (hasRange) {
      const transaction = encodeStep({ $case: 'lockRanges', value: rangeLock });
      await this.#send(lockedName, { ...this.#createTicket(), transaction });
    }
    const prepare = encodeStep({ $case: 'prepare', value: { id, primaryKey, writers } });
    const locked = await this.#send(lockedName, { ...ticket, mutations: add(lockedKey), report, transaction: prepare });
    let revision = 0;
    if (locked.kind === 'written') {
      await this.run(this.#below(2));
      const ask = { id, primaryKey, revision: locked.revision, rollBack: !this.#isChosen(3) };
      if (this.#isChosen(3)) await this.#send(name, { transaction: encodeStep({ $case: 'ask', value: ask }) });
      const positions = report ? [0, 1] : [];
      const operands = Buffer.concat(positions.map(() => toCounter(1)));
      const members = [this.#createTicket(), this.#createTicket()].map((one) => ({
        ...one,
        isRecent: true,
        operands,
        positions: kind === 'named' ? positions : [],
      }));
      const commit = {
        ...{ id, primaryKey, earliest: locked.revision, latest: locked.revision, keys: [lockedKey], writers },
        prepared: report ? { findings: [...locked.findings], indexes: [0] } : undefined,
        group: kind === 'single' ? undefined : { members },
      };
      const transaction = encodeStep({ $case: 'commit', value: commit });
      const write = { ...this.#createTicket(), mutations: add(primaryKey), report, transaction };
      const outcome = await this.#log.write(this.#getOwner(name), write);
      if (outcome.kind === 'written') revision = outcome.revision;
    }
    const settlements = [{ id, key: lockedKey, revision }];
    const release = { id, range: rangeLock.ranges[0], revision };
    await this.#send(lockedName, {
      transaction: encodeStep(
        hasRange ? { $case: 'release', value: release } : { $case: 'settle', value: { settlements } },
      ),
    });
  }

  async #maintain(key: string): Promise<void> {
    const machine = this.#getOwner(key);
    const { shard, applied, state } = machine;
    const { confVer, version } = must(shard.epoch, 'an epoch');
    const lastIndex = applied.index - this.#below(4);
    const id = ++this.#sequence;
    const restored = { startKey: shard.startKey, endKey: shard.endKey, position: { version, ...applied } };
    const commands: Parameters<LogAuthor['admin']>[1][] = [
      { $case: 'expireSessions', value: { lastIndex } },
      { $case: 'expireSessions', value: { lastIndex: applied.index } },
      { $case: 'ageEvictions', value: { lastIndex } },
      { $case: 'history', value: { nowMs: this.#log.stamp.timeMs, change: { $case: 'setRetention', value: 60_000 } } },
      { $case: 'timeline', value: { id, restored } },
      { $case: 'repairTime', value: { timeMs: Math.max(0, state.clock.timeMs - 300), timeEpoch: state.clock.epoch } },
      { $case: 'renew', value: { version, newEpoch: { confVer, version: version + 2 }, timelineId: id } },
    ];
    await this.#log.admin(machine, this.#pick(commands));
  }
}
