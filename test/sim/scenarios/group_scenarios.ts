import { outsideCallbacks } from '../../../src/client/core/nested_writes.js';
import type { Atomic, LoggedChange } from '../../../src/client/index.js';
import { GroupAdditions } from '../group_additions.js';
import { SafetyError } from '../verdict.js';
import { SimClient } from '../workload.js';
import { connectRaw, splitInTwo, type Stage } from './stage.js';

const bursts = 8;
const leaseMs = 5_000;
/** A request reaches its leader within this time, and no follower campaigns before twice as much has passed. */
const deliveryMs = 30;

/** Bursts of additions commit in groups, and every other one loses its responses for a while. */
export async function groupsKeepRevisions(stage: Stage): Promise<void> {
  const { clock } = stage.cluster;
  await splitInTwo(stage);
  const skerry = await clock.resolve(connectRaw(stage.client));
  await clock.resolve(skerry.history.setRetention(3_600_000));
  const after = await clock.resolve(skerry.history.closeRevision());
  const additions = new GroupAdditions();
  for (let burst = 0; burst < bursts; burst++) {
    const added = additions.addInBurst(skerry, stage.client.prng);
    await clock.resolve(Promise.all([added, burst % 2 === 1 && loseResponses(stage)]));
  }
  const upTo = await clock.resolve(skerry.history.closeRevision());
  const log: LoggedChange[] = [];
  const readLog = async (): Promise<void> => {
    for await (const { changes, resolved } of skerry.history.changes({ after })) {
      log.push(...changes);
      if (resolved >= upTo) return;
    }
  };
  await clock.resolve(readLog());
  additions.checkLog(log);
}

/** A group adds to leased counters in two shards. The lease must learn the revision that each ends with. */
export async function groupKeepsLease(stage: Stage): Promise<void> {
  const { cluster, kv } = stage;
  const { clock } = cluster;
  await splitInTwo(stage);
  const lease = await clock.resolve(kv.lease({ ttl: leaseMs }));
  const add = (at: number): Promise<unknown> => {
    const write = kv.atomic().sum('a-leased', 1, { lease }).set(`z-own-${at}`, 1);
    // The last writer of this counter is not the last member of the group.
    return (at < bursts - 2 ? write.sum('z-leased', 1, { lease }) : write).commit();
  };
  const added = Promise.all(Array.from({ length: bursts }, (_, at) => add(at)));
  await clock.resolve(Promise.all([added, loseResponses(stage)]));
  await clock.advance(3 * leaseMs);
  const counts = (await clock.resolve(kv.getMany(['a-leased', 'z-leased']))).map(({ value }) => Number(value)).join();
  if (counts !== `${bursts},${bursts - 2}`) throw new SafetyError(`counters under a lease have [${counts}]`);
  await clock.resolve(lease.release());
}

/** The second of two writes that share counters must not be judged by the state or the check of the first. */
export async function groupMembersCheck(stage: Stage): Promise<void> {
  const { kv } = stage;
  const { clock } = stage.cluster;
  await splitInTwo(stage);
  const add = (): Atomic => kv.atomic().sum('a-total', 1).sum('z-total', 1);
  const expect = async (expected: string, writes: readonly Atomic[]): Promise<void> => {
    const results = await clock.resolve(Promise.all(writes.map((write) => write.commit())));
    const outcomes = results.map(({ ok }) => (ok ? 'ok' : 'conflict')).join();
    if (outcomes !== expected) throw new SafetyError(`checked additions had [${outcomes}] instead of [${expected}]`);
  };
  const first = await clock.resolve(kv.get('first'));
  for (let burst = 0; burst < bursts; burst++) {
    const key = `z-flag-${burst}`;
    await expect('ok,conflict', [add().set(key, 1), add().check({ key, revision: null })]);
    await expect('conflict,ok', [add().check({ key: 'first', revision: null }), add().check(first)]);
  }
}

/** A write adds a row to a range that a transaction has counted, and then both commit to the same counter. */
export async function groupMembersCount(stage: Stage): Promise<void> {
  const { client, kv } = stage;
  const { clock } = stage.cluster;
  await splitInTwo(stage);
  // These stand for other callers of the client, which write while the callback runs.
  const add = (key: string): Promise<unknown> =>
    outsideCallbacks(() => kv.atomic().sum('a-total', 1).set(key, 0).commit());
  for (let rows = 1; rows <= bursts; rows++) {
    const added: Promise<unknown>[] = [];
    const count = await clock.resolve(
      kv.transaction(async (tx) => {
        const found = await tx.count({ prefix: 'z-row/' });
        if (added.length === 0) {
          // Both wait for this commit, and then try to form a group.
          added.push(add('z-earlier'));
          await client.pause(0.1);
          added.push(add(`z-row/${rows}`));
        }
        tx.sum('a-total', 1);
        return found;
      }),
    );
    await clock.resolve(Promise.all(added));
    if (count !== rows) throw new SafetyError(`a transaction has counted ${count} of ${rows} rows`);
  }
}

/**
 * Writes of a run check a key whose lock is in the log but not yet applied, so the leader proposes the whole run.
 * The later writes must not be applied, because the client sends them again.
 */
export async function runMeetsLockedCheck(stage: Stage): Promise<void> {
  const { cluster, client, kv } = stage;
  const { clock } = cluster;
  await splitInTwo(stage);
  const rival = new SimClient('rival', client.number + 1, cluster.environment, client.prng.nextU32());
  const locker = await clock.resolve(connectRaw(rival));
  const mutations = ['a-primary', 'z-locked'].map((key) => ({ type: 'delete', key }) as const);
  const add = async (isChecked: boolean): Promise<string> => {
    const write = kv.atomic().sum('z-total', 1);
    const result = await (isChecked ? write.check({ key: 'z-locked', revision: null }) : write).commit();
    if (!result.ok) throw new SafetyError('a check has found a key that was never set');
    return result.revision;
  };
  for (let burst = 0; burst < bursts; burst++) {
    for (const from of cluster.stores)
      for (const to of cluster.stores) if (from !== to) cluster.net.cut(from.name, to.name);
    const locked = locker.write({ mutations });
    await clock.advance(deliveryMs);
    const added = Promise.all([false, true, false, true, false].map(add));
    await clock.advance(deliveryMs);
    cluster.net.healAll();
    const [revisions] = await clock.resolve(Promise.all([added, locked]));
    if (revisions.join() !== revisions.toSorted().join()) {
      throw new SafetyError(`the writes of a run were applied out of order, at [${revisions.join()}]`);
    }
    const total = Number((await clock.resolve(kv.get('z-total'))).value);
    const expected = (burst + 1) * revisions.length;
    if (total !== expected) throw new SafetyError(`${expected} additions in runs have the sum ${total}`);
    // The lock is resolved in the background, and the next one would wait for that in the client.
    await clock.advance(10 * deliveryMs);
  }
}

/** Drops the responses to the stage's client, from a random step of its commit on. */
async function loseResponses({ cluster, client }: Stage): Promise<void> {
  await client.pause(client.prng.random() * 20);
  for (const store of cluster.stores) cluster.net.cut(store.name, client.name);
  await client.pause(client.prng.random() * 1_000);
  cluster.net.healAll();
}
