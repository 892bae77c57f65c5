import t, { type Test } from 'tap';
import { must } from '../../src/base/assert.js';
import { ReplicaRole } from '../../src/gen/skerry/v1/meta.js';
import { isJointShard } from '../../src/model/shard_rules.js';
import type { Machine } from '../../src/testing/machines/machine.js';
import { listSeeds } from '../support/seeds.js';
import { SingleCopy } from './support/single_copy.js';

/*
 * Stalls each server at each step of each change of a single copy. A step is any change of a store's descriptor, of
 * the leader or of the operator. All times are simulated.
 */

const { VOTER, LEARNER } = ReplicaRole;
/** A few round trips and the client's backoff. A timeout of Raft or of placement takes at least 1,000 ms. */
const briefPauseMs = 400;
/** Enough to notice a stalled leader and to elect another one. */
const electionPauseMs = 5_000;
const stallMs = 6_000;
/** Shorter than a message or a sync. */
const momentMs = 0.25;

interface Change {
  readonly title: string;
  readonly stores: number;
  readonly from: number;
  readonly to: number;
  readonly isMove?: true;
}

const changes: readonly Change[] = [
  { title: 'growth to three voters', stores: 3, from: 1, to: 3 },
  { title: 'growth to five voters', stores: 5, from: 1, to: 5 },
  { title: 'a move', stores: 2, from: 1, to: 1, isMove: true },
  { title: 'shrinking to one voter', stores: 3, from: 3, to: 1 },
];

function describeStep({ cluster, shardId }: SingleCopy): string {
  const operator = cluster.placements[0]?.member?.leading?.planner.table.onShard(shardId);
  const replicas = cluster
    .running()
    .map(({ store }) => [store.replicas.machine(shardId)?.shard.epoch, store.replicas.group(shardId)?.isLeader()]);
  return JSON.stringify([operator?.currentStep, replicas]);
}

/** The sets of stores of which a commit needs a majority each. */
function listQuorums(copy: SingleCopy): number[][] {
  const voters = copy.storesWith(VOTER);
  return [ReplicaRole.INCOMING_VOTER, ReplicaRole.OUTGOING_VOTER].map((role) => [...voters, ...copy.storesWith(role)]);
}

/** Starts the change, and returns the condition for its end. */
function begin(copy: SingleCopy, { to, isMove }: Change): { requested: Promise<unknown>; isDone: () => boolean } {
  const [fromStoreId = 0] = copy.storesWith(VOTER);
  const toStoreId = 3 - fromStoreId;
  return {
    requested: isMove
      ? copy.admin.moveReplica({ shardId: copy.shardId, fromStoreId, toStoreId, wait: false })
      : copy.admin.setKeyspacePolicy('default', { voters: to }),
    isDone: () => copy.hasOnlyVoters(to) && (!isMove || copy.storesWith(VOTER).includes(toStoreId)),
  };
}

/** Stalls a store, or placement for the id 0. Returns false if the change has fewer steps. */
async function stallAt(t: Test, change: Change, step: number, storeId: number, seed: number): Promise<boolean> {
  const copy = await SingleCopy.start({ stores: change.stores, voters: change.from, seed });
  const { clock, cluster } = copy;
  const title = `${storeId === 0 ? 'placement' : `store ${storeId}`} stalls at step ${step} (seed ${seed})`;
  const { requested, isDone } = begin(copy, change);
  const hasTwoVoters = (): boolean => listQuorums(copy).some((voters) => voters.length === 2);
  let passedTwoVoters = false;
  let [steps, last] = [0, describeStep(copy)];
  while (steps <= step) {
    if (isDone()) {
      t.ok(copy.takeLongestPauseMs() < briefPauseMs, 'without a stall, no write waits for a timeout');
      await copy.finish();
      return false;
    }
    passedTwoVoters ||= hasTwoVoters();
    const now = describeStep(copy);
    if (now !== last) steps++;
    last = now;
    await clock.advance(momentMs);
  }
  const victim: Machine = storeId === 0 ? must(cluster.placements[0], 'placement') : copy.machine(storeId);
  const wasLeader = storeId !== 0 && copy.machine(storeId).store?.replicas.group(copy.shardId)?.isLeader() === true;
  const wasUnproven = copy.storesWith(VOTER).length === 1 && copy.storesWith(LEARNER).includes(storeId);
  victim.pause();
  await clock.advance(stallMs);
  const isOnlyVoter = listQuorums(copy).some((voters) => voters.length === 1 && voters[0] === storeId);
  const pauseMs = copy.takeLongestPauseMs();
  const found = {
    passedTwoVoters: passedTwoVoters || hasTwoVoters(),
    servedThroughout: isOnlyVoter || pauseMs < (wasLeader ? electionPauseMs : briefPauseMs),
    promotedStalledStore: wasUnproven && isVoting(copy, storeId),
    waitedForPlacement: storeId === 0 && change.isMove === true && isJointShard(copy.shard),
  };
  const expected = {
    passedTwoVoters: false,
    servedThroughout: true,
    promotedStalledStore: false,
    waitedForPlacement: false,
  };
  t.strictSame(found, expected, `${title}: the longest write took ${pauseMs} ms`);
  victim.resume();
  await clock.resolve(requested);
  await copy.until(isDone, `${title}: the change completes`);
  t.strictSame(await copy.finish(), [], `${title}: no write is lost`);
  return true;
}

function isVoting(copy: SingleCopy, storeId: number): boolean {
  return listQuorums(copy).some((voters) => voters.includes(storeId));
}

for (const change of changes) {
  t.test(`${change.title} survives a stall of each server at each step`, async (t) => {
    for (const seed of listSeeds(1)) {
      for (let storeId = 0; storeId <= change.stores; storeId++) {
        // Five stores have many steps, so each of them takes a share.
        const stride = change.stores > 3 ? change.stores + 1 : 1;
        let step = (storeId + seed) % stride;
        while (await stallAt(t, change, step, storeId, seed)) step += stride;
        t.ok(step > 2, 'the change has several steps');
      }
    }
  });
}
