import { must } from '../../../src/base/assert.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import type { Machine } from '../../../src/testing/machines/machine.js';
import type { StoreMachine } from '../../../src/testing/machines/store_machine.js';
import { cloneStore } from '../directory_copies.js';
import { SafetyError } from '../verdict.js';
import { expectRecovery, orNull, type Stage } from './stage.js';

/** Long enough for a log to advance, and for its witnesses to save that. */
const witnessedMs = 7_000;
const cloneNumber = 900;

function findFollowers({ cluster, shard, leader }: Stage): [StoreMachine, StoreMachine] {
  const [first, second] = cluster.stores.filter((one) => one !== leader && replicaOn(shard, one.storeId) !== undefined);
  return [must(first, 'a follower'), must(second, 'another follower')];
}

/** Boots a machine whose directory is a copy. The result says whether it has been refused. */
function bootCopy(machine: Machine): () => boolean {
  let isRefused = false;
  machine.onRefused = () => (isRefused = true);
  machine.boot();
  return () => isRefused;
}

/** A restored store and one that has missed a write are a majority without that write. Placement is down. */
export async function oldCopyMeetsLaggard(stage: Stage): Promise<void> {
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
  const isRefused = bootCopy(restored);
  laggard.boot();
  const entry = await clock.resolve(orNull(kv.get('acknowledged')));
  if (entry?.value === null) throw new SafetyError('a restored store has lost an acknowledged write');
  await expectRecovery(cluster, () => (isRefused() ? null : 'the restored store still runs'));
  restored.onRefused = null;
  restored.restoreStorage(latest);
  for (const machine of cluster.machines) machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 60_000);
}

/** A store that was down since a clone was taken accepts the clone, and later meets the original. */
export async function cloneMisleadsWitness(stage: Stage): Promise<void> {
  const { cluster } = stage;
  const { clock } = cluster;
  // The store with the lower id dials.
  const [original, misled] = findFollowers(stage).sort((a, b) => a.storeId - b.storeId);
  misled.powerCut();
  const clone = cloneStore(cluster, original, cloneNumber);
  await clock.advance(witnessedMs);
  for (const machine of cluster.machines) machine.powerCut();
  const others = cluster.machines.filter((machine) => machine !== original && machine !== misled);
  const isRefused = bootCopy(clone);
  misled.boot();
  const cloneRun = (): number | undefined => clone.ancestry?.present().runs.at(-1)?.runId;
  const followedRun = (): number | undefined => misled.ancestry?.peers.recall(original.storeId)?.runs.at(-1)?.runId;
  const isMisled = (): boolean => cloneRun() !== undefined && followedRun() === cloneRun();
  await expectRecovery(cluster, () => (isMisled() ? null : 'the clone is not accepted'));
  // Stop the clone before it can elect a leader with the misled store, which nothing would prevent.
  clone.pause();
  original.boot();
  await clock.advance(witnessedMs);
  for (const machine of others) machine.boot();
  await expectRecovery(cluster, () => cluster.convergenceProblem(), 60_000);
  clone.resume();
  await expectRecovery(cluster, () => (isRefused() ? null : 'the clone still runs'));
}
