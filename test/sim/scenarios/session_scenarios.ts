import { assert } from '../../../src/base/assert.js';
import { connect, type Kv, SkerryError } from '../../../src/client/index.js';
import { allArchives } from '../../../src/storage/keys.js';
import { SimClock } from '../sim_clock.js';
import { LivenessError, SafetyError } from '../verdict.js';
import { SimClient } from '../workload.js';
import { catchMoment, expectRecovery, keyspace, moveLeader, pauseBalancing, splitInTwo, type Stage } from './stage.js';

/** With these limits, a dozen clients fill the table of a shard several times, and every merge overflows. */
export const crowdLimits = { shardSessionsMax: 4, sessionKeyWatermarksMax: 1 };
const crowdSize = 12;
/** Long enough for a retry to outlast a merge and the crowd. */
const patientTimeoutMs = 120_000;
/** A cut only delays the responses until the connection breaks. */
const disconnectionMs = 20_000;
const minuteMs = 60_000;
const ageingMinutesMax = 120;

function open({ cluster }: Stage, client: SimClient): Promise<Kv> {
  return cluster.clock.resolve(
    client.open((options) => connect({ ...options, keyspace, timeoutMs: patientTimeoutMs })),
  );
}

function createClient({ cluster, client }: Stage, offset: number): SimClient {
  return new SimClient(`visitor-${offset}`, client.number + offset, cluster.environment, client.prng.nextU32());
}

/** Resolves with the result as text, or with the code of the error. */
function describe(call: Promise<unknown>): Promise<string> {
  return call.then(String, (error: unknown) => {
    if (error instanceof SkerryError) return error.code;
    throw error;
  });
}

/**
 * The responses to two clients are lost. Before they can retry, a merge or other clients displace their
 * sessions, and those reach the quota. The retries must get their results, and the quota must end by age.
 */
export async function crowdMeetsRetries(stage: Stage): Promise<void> {
  const { cluster, admin, kv, leader } = stage;
  const { clock, net } = cluster;
  await pauseBalancing(stage);
  const { left, right } = await splitInTwo(stage);
  for (const shard of [left, right]) await moveLeader(cluster, shard, leader);
  let visitors = 0;
  const retried: Promise<string>[] = [];
  const loseResponses = async (keys: readonly string[]): Promise<void> => {
    const client = createClient(stage, ++visitors);
    const own = await open(stage, client);
    for (const key of keys) await clock.resolve(own.set(`${key}-note`, 0));
    for (const store of cluster.stores) net.cut(store.name, client.name);
    retried.push(...keys.map((key) => describe(own.increment(key))));
    await clock.advance(200);
    for (const store of cluster.stores) net.cut(client.name, store.name);
  };
  await loseResponses(['a-both', 'z-both']);
  await clock.resolve(admin.mergeShards({ shardId: right.shardId, targetShardId: left.shardId, wait: true }));
  await loseResponses(['a-one']);

  const visit = async (): Promise<string> => {
    const client = createClient(stage, ++visitors);
    const outcome = await clock.resolve(describe((await open(stage, client)).increment('visits')));
    client.kill();
    return outcome;
  };
  for (let visits = 0; visits < crowdSize; visits++) await visit();
  const stores = cluster.running().map(({ store }) => store);
  for (const store of stores) store.kv.sessionQuota.diskShare = Number.MIN_VALUE;
  // The stores count their archives once per second.
  await clock.advance(1_100);
  const rejected = await visit();
  if (rejected !== 'QUOTA_EXCEEDED') throw new SafetyError(`a new client at the quota gets ${rejected}`);

  await clock.advance(disconnectionMs);
  net.healAll();
  const outcomes = await clock.resolve(Promise.all(retried));
  if (outcomes.some((one) => one !== '1')) throw new SafetyError(`the retries of increments get ${outcomes.join()}`);

  assert(clock instanceof SimClock, 'the clock of a simulation can skip');
  const hasArchives = async (): Promise<boolean> => {
    const scan = { ...allArchives, limit: 1, maxBytes: 1, reverse: false };
    const pages = await Promise.all(stores.map(({ replicas }) => replicas.engine.scan(scan)));
    return pages.some(({ rows }) => rows.length > 0);
  };
  for (let minutes = 0; await clock.resolve(hasArchives()); minutes++) {
    if (minutes === ageingMinutesMax) throw new LivenessError('archived sessions do not expire');
    clock.skip(minuteMs);
    await clock.advance(1_000);
  }
  await expectRecovery(cluster, () => cluster.convergenceProblem());
  const last = await visit();
  if (last !== String(crowdSize + 1)) throw new SafetyError(`visit ${crowdSize + 1} gets ${last}`);
  const { value } = await clock.resolve(kv.get('a-one'));
  if (Number(value) !== 1) throw new SafetyError('a retried increment does not count once');
}

/**
 * A write is rejected in a run, a later write of the run removes the reason, and the response is lost. The
 * client must still learn the reason, also if a split has separated the keys of the write.
 */
export async function rejectionsAreLost(stage: Stage): Promise<void> {
  await pauseBalancing(stage);
  await moveLeader(stage.cluster, stage.shard, stage.leader);
  await loseRejections(stage, 1, () => Promise.resolve());
  await loseRejections(stage, 2, async () => {
    const { cluster, admin, shard } = stage;
    await cluster.clock.resolve(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: true }));
  });
}

async function loseRejections(stage: Stage, round: number, meanwhile: () => Promise<void>): Promise<void> {
  const { cluster, shard, leader } = stage;
  const { clock, net } = cluster;
  const client = createClient(stage, round);
  const kv = await open(stage, client);
  const [low, high] = [`a-${round}`, `z-${round}`];
  const setBoth = (): ReturnType<Kv['atomic']> => kv.atomic().set(low, 'text').set(high, 'text');
  await clock.resolve(kv.set('note', 0));
  const countWrites = (): number => leader.store?.replicas.machine(shard.shardId)?.writeCount ?? 0;
  const writesBefore = countWrites();
  // The others wait for the first write, and then leave as one run.
  const first = setBoth().commit();
  await catchMoment(cluster, () => countWrites() > writesBefore, 'the first write is applied');
  const checked = setBoth().check({ key: high, revision: null }).commit();
  const summed = kv.atomic().sum(low, 1).sum(high, 1).commit();
  const overtaking = kv.atomic().delete(low).delete(high).commit();
  const outcomes = Promise.all([checked, summed, overtaking].map((one) => describe(one.then(({ ok }) => ok))));
  await clock.resolve(first.then(() => cluster.stores.forEach((store) => net.cut(store.name, client.name))));
  await catchMoment(cluster, () => countWrites() >= writesBefore + 4, 'the run is applied');
  for (const store of cluster.stores) net.cut(client.name, store.name);
  await meanwhile();
  await clock.advance(disconnectionMs);
  net.healAll();
  const found = (await clock.resolve(outcomes)).join();
  if (found !== 'false,FAILED_PRECONDITION,true') throw new SafetyError(`the writes of a lost run get ${found}`);
}
