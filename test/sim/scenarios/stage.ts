import { must } from '../../../src/base/assert.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { type AdminClient, connect, type Kv, SkerryClient, SkerryError } from '../../../src/client/index.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import type { SimCluster } from '../cluster.js';
import type { MarkName } from '../marks.js';
import { LivenessError } from '../verdict.js';
import { SimClient } from '../workload.js';

export const keyspace = 'close-call';
/** A client number above those of the other clients. */
const clientNumber = 9_000;
/** Much longer than an election or the detection of a failed store. */
export const waitTimeoutMs = 20_000;
/** Shorter than an operation of the simulated disk or engine. */
const momentMs = 0.04;
/** An attempt that succeeds half of the time fails this often in a row once in a billion runs. */
const attemptsMax = 30;

/** What a scenario starts with. */
export interface Stage {
  readonly seed: number;
  readonly cluster: SimCluster;
  readonly admin: AdminClient;
  readonly client: SimClient;
  readonly kv: Kv;
  /** The keyspace's only shard, and the machine that leads it. */
  readonly shard: Shard;
  readonly leader: StoreMachine;
  /** The coverage marks that the scenario has reached so far. */
  readonly marks: ReadonlySet<string>;
}

export async function createStage(cluster: SimCluster, seed: number, marks: ReadonlySet<string>): Promise<Stage> {
  const { clock, environment } = cluster;
  await cluster.createKeyspace(keyspace, { splitKeys: [], replicas: 3 });
  const admin = await clock.resolve(cluster.admin());
  const client = new SimClient('close-caller', clientNumber, environment, seed);
  const kv = await clock.resolve(client.open((options) => connect({ ...options, keyspace, timeoutMs: waitTimeoutMs })));
  await clock.resolve(kv.set('first', 0));
  const shard = must(cluster.shards().at(-1), 'the shard of the latest keyspace');
  await clock.until(() => findLeader(cluster, shard.shardId) !== undefined, 'the shard has a leader');
  const leader = must(findLeader(cluster, shard.shardId), 'its leader');
  return { seed, cluster, admin, client, kv, shard, leader, marks };
}

export function findLeader(cluster: SimCluster, shardId: number): StoreMachine | undefined {
  return cluster.stores.find(({ store }) => store?.multi.group(shardId)?.isLeader() === true);
}

export function findFollowers({ cluster, shard, leader }: Stage): [StoreMachine, StoreMachine] {
  const [first, second] = cluster.stores.filter((one) => one !== leader && replicaOn(shard, one.storeId) !== undefined);
  return [must(first, 'a follower'), must(second, 'another follower')];
}

export function connectRaw(client: SimClient): Promise<SkerryClient> {
  return client.open((options) => SkerryClient.connect({ ...options, keyspace, timeoutMs: waitTimeoutMs }));
}

/** Splits the stage's shard at the key `m`. `follower` has replicas of both halves and did not lead. */
export async function splitInTwo({
  cluster,
  admin,
  shard,
  leader,
}: Stage): Promise<{ left: Shard; right: Shard; follower: StoreMachine }> {
  await cluster.clock.resolve(admin.splitShard({ shardId: shard.shardId, splitKey: Buffer.from('m'), wait: true }));
  await expectRecovery(cluster, () => cluster.convergenceProblem());
  const [left, right] = cluster.shards().filter(({ keyspaceId }) => keyspaceId === shard.keyspaceId);
  const follower = cluster.stores.find((one) => one !== leader && replicaOn(shard, one.storeId) !== undefined);
  return {
    left: must(left, 'a left half'),
    right: must(right, 'a right half'),
    follower: must(follower, 'a follower'),
  };
}

/** Keeps the leader balancer from undoing moveLeader(). */
export async function pauseBalancing({ cluster, admin }: Stage): Promise<void> {
  await cluster.clock.resolve(admin.setSettings({ 'pause.balancing': '10m' }));
  const countOperators = (): number => [...(cluster.placementLeader()?.leading?.planner.table.running() ?? [])].length;
  await expectRecovery(cluster, () => (countOperators() > 0 ? 'an operator is still running' : null));
}

/** Bypasses placement, which runs no other operator on a shard during a merge. */
export async function moveLeader(cluster: SimCluster, shard: Shard, to: StoreMachine): Promise<void> {
  const { replicaId } = must(replicaOn(shard, to.storeId), 'a replica');
  await expectRecovery(cluster, () => {
    const leader = findLeader(cluster, shard.shardId);
    if (leader === to) return null;
    leader?.store?.multi.group(shard.shardId)?.transferLeader(replicaId);
    return `${to.name} does not lead shard ${shard.shardId}`;
  });
}

/** Restarts all stores with their wall clocks `errorMs` ahead. */
export function restartStores({ stores }: SimCluster, errorMs: number): void {
  for (const machine of stores) {
    machine.kill();
    machine.setClockError(errorMs);
    machine.boot();
  }
}

/** Stops the time as soon as the condition holds, so a fault can follow directly. */
export async function catchMoment({ clock }: SimCluster, condition: () => boolean, what: string): Promise<void> {
  const until = clock.nowMs + waitTimeoutMs;
  while (!condition()) {
    if (clock.nowMs >= until) throw new LivenessError(`not within ${waitTimeoutMs} ms: ${what}`);
    await clock.advance(momentMs);
  }
}

/** Waits until `findProblem` returns null. @throws LivenessError */
export async function expectRecovery(
  { clock }: SimCluster,
  findProblem: () => string | null,
  timeoutMs = waitTimeoutMs,
): Promise<void> {
  const until = clock.nowMs + timeoutMs;
  for (let problem = findProblem(); problem !== null; problem = findProblem()) {
    if (clock.nowMs >= until) throw new LivenessError(`after ${timeoutMs} ms, ${problem}`);
    await clock.advance(100);
  }
}

/** Repeats a step whose effect depends on a random delay or tear, until it has reached the mark. */
export async function repeatUntilReached(
  { marks }: Stage,
  mark: MarkName,
  step: (attempt: number) => Promise<void>,
): Promise<void> {
  for (let attempt = 0; !marks.has(mark); attempt++) {
    if (attempt === attemptsMax) throw new LivenessError(`${attemptsMax} attempts did not reach ${mark}`);
    await step(attempt);
  }
}

/** Resolves to null if the call was rejected or timed out. */
export function orNull<T>(call: Promise<T>): Promise<T | null> {
  return call.catch((error: unknown) => {
    if (error instanceof SkerryError) return null;
    throw error;
  });
}
