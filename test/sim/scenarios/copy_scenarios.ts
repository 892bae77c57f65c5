import { must } from '../../../src/base/assert.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { addStarts, cloneStore, type StartKind } from '../directory_copies.js';
import { SafetyError } from '../verdict.js';
import { addMember } from './member_scenarios.js';
import { expectRecovery, orNull, type Stage, waitTimeoutMs } from './stage.js';

/** Long enough for a log to advance, and for its witnesses to save that. */
const witnessedMs = 7_000;
const cloneNumber = 900;
/** Enough for a log to outgrow that of the original, and for all runs from before that to be forgotten. */
const manyStarts = 400;

function findFollowers({ cluster, shard, leader }: Stage): [StoreMachine, StoreMachine] {
  const [first, second] = cluster.stores.filter((one) => one !== leader && replicaOn(shard, one.storeId) !== undefined);
  return [must(first, 'a follower'), must(second, 'another follower')];
}

/** Expects that a machine's directory is a copy. The result says whether it has been refused. */
function watchCopy(machine: Machine): () => boolean {
  let isRefused = false;
  machine.onRefused = () => (isRefused = true);
  return () => isRefused;
}

/** A restored store and one that has missed a write are a majority without that write. Placement is down. */
export function oldCopyMeetsLaggard(stage: Stage): Promise<void> {
  return restoreBesideLaggard(stage, 0);
}

/** The same after hundreds of accepted starts, of the copy and later of the original. */
export function oldCopyStartsOften(stage: Stage): Promise<void> {
  return restoreBesideLaggard(stage, manyStarts);
}

/** Resolves when the machine has added its starts. */
async function bootOften({ cluster }: Stage, machine: Machine, starts: number, kind: StartKind): Promise<void> {
  addStarts(machine, starts, kind);
  machine.boot();
  await expectRecovery(
    cluster,
    () => (machine.ancestry === null ? `${machine.name} is still starting` : null),
    600_000,
  );
}

async function restoreBesideLaggard(stage: Stage, starts: number): Promise<void> {
  const { cluster, kv } = stage;
  const { clock } = cluster;
  const [restored, laggard] = findFollowers(stage);
  const old = restored.copyStorage();
  await clock.advance(witnessedMs);
  laggard.powerCut();
  await clock.resolve(kv.set('acknowledged', 1));
  for (const machine of cluster.machines) machine.powerCut();
  const latest = restored.copyStorage();
  restored.restoreStorage(old);
  const isRefused = watchCopy(restored);
  await bootOften(stage, restored, starts, 'accepted');
  laggard.boot();
  const entry = await clock.resolve(orNull(kv.get('acknowledged')));
  if (entry?.value === null) throw new SafetyError('a restored store has lost an acknowledged write');
  await expectRecovery(cluster, () => (isRefused() ? null : 'the restored store still runs'));
  restored.onRefused = null;
  restored.restoreStorage(latest);
  await bootOften(stage, restored, starts, 'accepted');
  for (const machine of cluster.machines) machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 60_000);
}

/** A store that was down since a clone was taken accepts the clone, and later meets the original. */
export function cloneMisleadsWitness(stage: Stage): Promise<void> {
  return misleadWitness(stage, 0);
}

/** The same after crash loops of the clone and of the original. */
export function loopingCloneMisleadsWitness(stage: Stage): Promise<void> {
  return misleadWitness(stage, manyStarts);
}

async function misleadWitness(stage: Stage, starts: number): Promise<void> {
  const { cluster } = stage;
  const { clock } = cluster;
  // The store with the lower id dials.
  const [original, misled] = findFollowers(stage).sort((a, b) => a.storeId - b.storeId);
  misled.powerCut();
  const clone = cloneStore(cluster, original, cloneNumber);
  await clock.advance(witnessedMs);
  for (const machine of cluster.machines) machine.powerCut();
  const others = cluster.machines.filter((machine) => machine !== original && machine !== misled);
  const isRefused = watchCopy(clone);
  await bootOften(stage, clone, starts, 'isolated');
  misled.boot();
  const cloneRun = (): number | undefined => clone.ancestry?.present().runs.at(-1)?.runId;
  const followedRun = (): number | undefined => misled.ancestry?.peers.recall(original.storeId)?.anchored?.runId;
  const isMisled = (): boolean => cloneRun() !== undefined && followedRun() === cloneRun();
  await expectRecovery(cluster, () => (isMisled() ? null : 'the clone is not accepted'));
  // Stop the clone before it can elect a leader with the misled store, which nothing would prevent.
  clone.pause();
  await bootOften(stage, original, starts, 'isolated');
  await clock.advance(witnessedMs);
  for (const machine of others) machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 60_000);
  clone.resume();
  await expectRecovery(cluster, () => (isRefused() ? null : 'the clone still runs'));
}

/** Only placement remembers the later state of a store. */
export function oldCopyMeetsPlacement(stage: Stage): Promise<void> {
  return restoreBesideWitnesses(stage, stage.leader, stage.cluster.placementMachines());
}

/** Only a store remembers the later state of a placement member, whose run it knows from the leader. */
export async function oldFollowerStartsOften(stage: Stage): Promise<void> {
  const { cluster } = stage;
  while (cluster.placementMachines().length < 3) await addMember(cluster);
  const follower = cluster.placementMachines().find(({ member }) => member !== cluster.placementLeader());
  await restoreBesideWitnesses(stage, must(follower, 'a follower'), [stage.leader]);
}

/** The copy starts hundreds of times and must be refused. The original then does so too, and must not. */
async function restoreBesideWitnesses(stage: Stage, server: Machine, witnesses: readonly Machine[]): Promise<void> {
  const { cluster } = stage;
  const { clock } = cluster;
  server.powerCut();
  server.boot();
  await clock.advance(witnessedMs);
  const old = server.copyStorage();
  await clock.advance(2 * witnessedMs);
  for (const machine of cluster.machines) machine.powerCut();
  const latest = server.copyStorage();
  server.restoreStorage(old);
  const isRefused = watchCopy(server);
  await bootOften(stage, server, manyStarts, 'accepted');
  for (const witness of witnesses) witness.boot();
  await clock.advance(waitTimeoutMs);
  if (!isRefused()) throw new SafetyError(`the old copy of ${server.name} is accepted`);
  server.onRefused = null;
  server.restoreStorage(latest);
  await bootOften(stage, server, manyStarts, 'accepted');
  await clock.advance(witnessedMs);
  for (const machine of cluster.machines) machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 60_000);
}
