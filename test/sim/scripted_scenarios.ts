import { must } from '../../src/base/assert.js';
import { type AdminClient, connect, type Kv, SkerryError } from '../../src/client/index.js';
import type { Shard } from '../../src/gen/skerry/v1/meta.js';
import type { StoreMachine } from '../../src/testing/machines/store_machine.js';
import type { SimCluster } from './cluster.js';
import { LivenessError, SafetyError } from './verdict.js';
import { SimClient } from './workload.js';

/*
 * In these scripted scenarios, faults must coincide within milliseconds or outlast a normal
 * run. Random faults produce them too rarely, so every second seed ends with one. It runs in a separate
 * keyspace, on the cluster that the seed's random faults have left behind.
 */

const keyspace = 'close-call';
/** A client number above those of the other clients. */
const clientNumber = 9_000;
/** Much longer than an election or the detection of a failed store. */
const waitTimeoutMs = 20_000;

interface Stage {
  readonly cluster: SimCluster;
  readonly admin: AdminClient;
  readonly client: SimClient;
  readonly kv: Kv;
  /** The keyspace's only shard, and the machine that leads it. */
  readonly shard: Shard;
  readonly leader: StoreMachine;
}

const scenarios = [writesBehindSplit, repairAfterWrongTime, moveToHungStore];

/** @throws SafetyError, LivenessError */
export async function runScriptedScenario(cluster: SimCluster, seed: number): Promise<void> {
  const scenario = scenarios[seed % (2 * scenarios.length)];
  if (scenario === undefined) return;
  const { clock, environment } = cluster;
  environment.log(`scripted scenario: ${scenario.name}`);
  await cluster.createKeyspace(keyspace, { splitKeys: [], replicas: 3 });
  const admin = await clock.resolve(cluster.admin());
  const client = new SimClient('close-caller', clientNumber, environment, seed);
  const kv = await clock.resolve(client.open((options) => connect({ ...options, keyspace, timeoutMs: waitTimeoutMs })));
  await clock.resolve(kv.set('first', 0));
  const shard = must(cluster.shards().at(-1), 'the shard of the latest keyspace');
  const leading = () => cluster.running().find(({ store }) => store.multi.group(shard.shardId)?.isLeader() === true);
  await clock.until(() => leading() !== undefined, 'the shard has a leader');
  await scenario({ cluster, admin, client, kv, shard, leader: must(leading(), 'its leader').machine });
}

/**
 * Writes are appended to the log after a split, and their responses are lost. The client retries them on the
 * new shard, which has no record of what the old shard did after the split (INV-45).
 */
async function writesBehindSplit({ cluster, admin, client, kv, shard, leader }: Stage): Promise<void> {
  const { clock, net } = cluster;
  net.cut(leader.name, client.name);
  const split = orNull(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: false }));
  const isSplit = (): boolean => leader.store?.replicas.machine(shard.shardId)?.shard.endKey.length !== 0;
  const counts: Promise<bigint | null>[] = [];
  while (!isSplit() && counts.length < 200) {
    counts.push(orNull(kv.increment(`n-${counts.length}`)));
    await clock.advance(1);
  }
  await clock.advance(50);
  leader.kill();
  net.healAll();
  leader.boot();
  await clock.resolve(split);
  const doubled = (await clock.resolve(Promise.all(counts))).findIndex((count) => count !== null && count !== 1n);
  if (doubled >= 0) throw new SafetyError(`n-${doubled} was incremented once, and counts more`);
}

/**
 * All stores restart with their clocks a year ahead, find an entry expired, and restart with the right time.
 * An administrator then repairs the time while a store is killed (INV-48).
 */
async function repairAfterWrongTime({ cluster, admin, client, kv, leader }: Stage): Promise<void> {
  const { clock } = cluster;
  const restartAll = (errorMs: number): void => {
    for (const machine of cluster.stores) {
      machine.kill();
      machine.setClockError(errorMs);
      machine.boot();
    }
  };
  const isThere = async (key: string): Promise<boolean> => (await clock.resolve(kv.get(key))).value !== null;
  await clock.resolve(kv.set('brief', 1, { expireIn: 60 * waitTimeoutMs }));
  restartAll(366 * 24 * 3_600_000);
  const wasThere = await isThere('brief');
  restartAll(0);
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

/** Moves a replica to a store that has just hung permanently. The move must not block its shard. */
async function moveToHungStore({ cluster, admin, shard, leader }: Stage): Promise<void> {
  const { clock } = cluster;
  const { shardId, replicas } = shard;
  const target = cluster.stores.find(({ storeId }) => !replicas.some((r) => r.storeId === storeId));
  if (target === undefined) return;
  // Pause the store, because placement would notice a killed process immediately.
  target.pause();
  const move = { shardId, fromStoreId: leader.storeId, toStoreId: target.storeId, wait: false };
  const operator = await clock.resolve(orNull(admin.moveReplica(move)));
  const runs = (): boolean => {
    const running = cluster.placementLeader()?.leading?.planner.table.running() ?? [];
    return [...running].some(({ operatorId }) => operatorId === operator?.operatorId);
  };
  const until = clock.nowMs + waitTimeoutMs;
  while (runs()) {
    if (clock.nowMs >= until) throw new LivenessError(`a move to ${target.name}, which hangs, does not end`);
    await clock.advance(100);
  }
}

/** Resolves to null if the call was rejected or timed out. */
function orNull<T>(call: Promise<T>): Promise<T | null> {
  return call.catch((error: unknown) => {
    if (error instanceof SkerryError) return null;
    throw error;
  });
}
