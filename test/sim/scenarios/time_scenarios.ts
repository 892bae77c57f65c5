import { must } from '../../../src/base/assert.js';
import { LivenessError, SafetyError } from '../verdict.js';
import { connectRaw, expectRecovery, moveLeader, orNull, restartStores, type Stage, waitTimeoutMs } from './stage.js';

/**
 * All stores restart with their clocks a year ahead, find an entry expired, and restart with the right time.
 * An administrator then repairs the time while a store is killed (INV-48).
 */
export async function repairAfterWrongTime({ cluster, admin, client, kv, leader }: Stage): Promise<void> {
  const { clock } = cluster;
  const isThere = async (key: string): Promise<boolean> => (await clock.resolve(kv.get(key))).value !== null;
  await clock.resolve(kv.set('brief', 1, { expireIn: 60 * waitTimeoutMs }));
  restartStores(cluster, 366 * 24 * 3_600_000);
  const wasThere = await isThere('brief');
  restartStores(cluster, 0);
  if (!wasThere && (await isThere('brief'))) throw new SafetyError('an entry that had expired came back');
  if (wasThere) return;
  const before = await clock.resolve(kv.set('late', 1, { expireIn: 3 * waitTimeoutMs }));
  const isReported = async (): Promise<boolean> => {
    await clock.advance(2_000);
    const status = await clock.resolve(orNull(admin.clusterStatus()));
    return (
      status === null ||
      status.storesUnheard ||
      status.shardsWithoutLeader > 0 ||
      status.cures.includes('skerry cluster repair-time')
    );
  };
  if (!(await isReported())) throw new SafetyError('health does not report a shard that is a year ahead');
  clock.addTimer(client.prng.int(0, 60), () => {
    leader.powerCut();
    leader.boot();
  });
  const until = clock.nowMs + 2 * waitTimeoutMs;
  do {
    if (clock.nowMs >= until) throw new LivenessError('the time is not repaired');
    await clock.resolve(orNull(admin.repairTime()));
    await clock.advance(3_000);
  } while (await isReported());
  if (await isThere('brief')) throw new SafetyError('an entry that had expired came back after the repair');
  if ((await clock.resolve(kv.set('first', 1))) <= before) throw new SafetyError('a revision decreased');
  if (!(await isThere('late'))) throw new SafetyError('the repair shortened the lifetime of an entry');
  await clock.advance(4 * waitTimeoutMs);
  if (await isThere('late')) throw new SafetyError('an entry that was written under the wrong time does not expire');
}

/** A store restarts before it has executed a time repair. The call must report that store instead of waiting. */
export async function restartDuringRepair({ cluster, admin, leader }: Stage): Promise<void> {
  let unfinished: readonly number[] = [];
  leader.pause();
  void orNull(admin.repairTime()).then((result) => (unfinished = result?.unfinishedStoreIds ?? []));
  await cluster.clock.advance(100);
  leader.powerCut();
  leader.boot();
  await expectRecovery(cluster, () =>
    unfinished.includes(leader.storeId) ? null : `the time repair has not reported the restart of ${leader.name}`,
  );
}

/**
 * An entry expires, and the leadership moves to a store whose clock is behind before the entry has been
 * removed. It must stay expired, also after that leader's first write (INV-48).
 */
export async function leaderClockLags({ cluster, kv, shard, leader }: Stage): Promise<void> {
  const { clock } = cluster;
  const isThere = async (): Promise<boolean> => (await clock.resolve(kv.get('brief'))).value !== null;
  const follower = must(
    cluster.stores.find((one) => one !== leader),
    'a follower',
  );
  const lagging = must(follower.store, 'a store').clock;
  // Stores correct such a lag too quickly for a fault of the wall clock to produce it at this moment.
  const nowMs = lagging.nowMs.bind(lagging);
  lagging.nowMs = () => nowMs() - 5_000;
  // The removal runs once per second, so the rounds begin at different times of a second.
  for (const expireIn of [1_000, 1_300, 1_600]) {
    await moveLeader(cluster, shard, leader);
    await clock.resolve(kv.set('brief', 1, { expireIn }));
    while (await isThere()) await clock.advance(10);
    await moveLeader(cluster, shard, follower);
    await clock.resolve(kv.set('first', expireIn));
    if (await isThere()) throw new SafetyError('an entry that had expired came back under another leader');
  }
  lagging.nowMs = nowMs;
}

/** A write is ordered after a revision of a shard whose clock is ahead. No entry may expire early (INV-48). */
export async function revisionRunsAhead({ cluster, client, kv }: Stage): Promise<void> {
  const { clock } = cluster;
  const raw = await clock.resolve(connectRaw(client));
  const expireInMs = 2_000;
  const revision = await clock.resolve(raw.set('brief', '1', { expireInMs }));
  const mutations = [{ type: 'set', key: 'later', value: '1' }] as const;
  await clock.resolve(raw.write({ mutations, after: revision + 2_000 * expireInMs }));
  await clock.resolve(kv.set('first', 1));
  if ((await clock.resolve(raw.get('brief'))) === null) throw new SafetyError('an entry expired early');
}
