import t from 'tap';
import { finish } from '../../../placement/paced_work.js';
import { assignIds, listParts, mustWaitFor } from '../../../placement/recovery/range_records.js';
import { findGroups, type SurveyedGroup, type SurvivingReplica } from '../../../placement/recovery/shard_groups.js';
import { type ShardRecord } from '../../../placement/state/state_records.js';
import { assert, must } from '../../../src/base/assert.js';
import type { Prng } from '../../../src/base/prng.js';
import type { Shard } from '../../../src/gen/skerry/v1/meta.js';
import { Partitioning, ReplicaRole } from '../../../src/gen/skerry/v1/meta.js';
import { SurveyedReplica } from '../../../src/gen/skerry/v1/placement.js';
import { inRange } from '../../../src/model/encoded_key.js';
import { isPastEpoch, markMerge, markSplit, mergeVersion, provesAbort } from '../../../src/model/shard_lifecycle.js';
import { replicaOn } from '../../../src/model/shard_rules.js';
import { printShard } from '../../support/print_shard.js';
import { createRandom } from '../../support/random.js';
import { rounds } from '../../support/rounds.js';
import { createShard, freeze, held, plan, summarize } from './surveys.js';

const keys = ['a', 'b', 'c', 'd', 'e', 'f'];
const storeIds = [1, 2, 3, 4, 5];
const has = ({ startKey, endKey }: Shard, key: string): boolean => inRange(Buffer.from(key), startKey, endKey);
const shareKey = (a: Shard, b: Shard): boolean => keys.some((key) => has(a, key) && has(b, key));
const isFrozen = ({ merge }: Shard): boolean => merge?.into !== undefined;

/** Returns the shards after a random split, move or step of a merge. `newId` is above all ids so far. */
function evolve(shards: readonly ShardRecord[], random: Prng, newId: number): readonly ShardRecord[] {
  const pick = <T>(items: readonly T[]): T => must(items[random.int(0, items.length - 1)], 'a choice');
  const replace = (old: readonly ShardRecord[], ...next: ShardRecord[]): ShardRecord[] =>
    [...shards.filter((one) => !old.includes(one)), ...next].sort((a, b) => a.startKey.compare(b.startKey));
  const shard = pick(shards);
  const raised = { ...shard, epoch: { ...shard.epoch, version: shard.epoch.version + 1 } };
  const into = shard.merge?.into;
  if (into !== undefined) {
    const target = shards.find(({ shardId, epoch }) => shardId === into.shardId && epoch === into.epoch);
    if (target === undefined)
      return replace([shard], { ...raised, merge: { merged: [], ...shard.merge, into: undefined } });
    const [left, right] = into.isTargetLeft === true ? [target, shard] : [shard, target];
    const epoch = { ...target.epoch, version: mergeVersion(shard, into) };
    const merge = { into: undefined, merged: [], marks: markMerge(left, right, epoch.version) };
    return replace([left, right], { ...target, startKey: left.startKey, endKey: right.endKey, epoch, merge });
  }
  const inside = keys.filter((key) => has(shard, key)).slice(1);
  if (inside.length > 0 && random.chance(0.4)) {
    const key = Buffer.from(pick(inside));
    const replicas = shard.replicas.map((one) => ({ ...one, replicaId: 10 * newId + one.storeId }));
    const right = { ...raised, shardId: newId, startKey: key, replicas, merge: markSplit(shard, 'startMark') };
    return replace([shard], { ...raised, endKey: key, merge: markSplit(shard, 'endMark') }, right);
  }
  const target = shards[shards.indexOf(shard) + pick([-1, 1])];
  if (target !== undefined && !isFrozen(target) && random.chance(0.7)) return replace([shard], freeze(raised, target));
  const storeId = pick(storeIds.filter((id) => replicaOn(shard, id) === undefined));
  const replicas = [...shard.replicas.slice(1), { replicaId: 10 * newId, storeId, role: ReplicaRole.VOTER }];
  return replace([shard], { ...shard, replicas, epoch: { ...shard.epoch, confVer: shard.epoch.confVer + 1 } });
}

/** Leaves placement and each surviving store at a random moment of a random history. */
function createDisaster(random: Prng) {
  const history: (readonly ShardRecord[])[] = [[createShard(1, '-', 1, [1, 2, 3])]];
  for (let left = random.int(1, 20); left > 0; left--)
    history.push(evolve(history.at(-1) ?? [], random, history.length + 1));
  const pickMoment = (): readonly ShardRecord[] =>
    history.at(random.chance(0.3) ? -1 : random.int(0, history.length - 1)) ?? [];
  const live = storeIds.filter(() => random.chance(0.75));
  const copies = live.flatMap((storeId) =>
    pickMoment().flatMap((shard) =>
      replicaOn(shard, storeId) === undefined
        ? []
        : [{ ...held(storeId, shard, { appliedIndex: shard.epoch.version + shard.epoch.confVer }), shard }],
    ),
  );
  const isHeld = ({ replicaId }: { replicaId: number }): boolean =>
    copies.some(({ replica }) => replica.replicaId === replicaId);
  const leaders: ShardRecord[] = [];
  const tombstones: SurvivingReplica[] = [];
  for (const shardId of new Set(history.flat().map((shard) => shard.shardId))) {
    const own = copies.filter(({ shard }) => shard.shardId === shardId);
    const newest = history.flat().findLast((shard) => own.some((copy) => copy.shard === shard));
    if (newest !== undefined && newest.replicas.filter(isHeld).length >= 2) leaders.push(newest);
    for (const storeId of live.filter((id) => own.every((copy) => copy.storeId !== id)))
      tombstones.push({
        storeId,
        replica: SurveyedReplica.fromPartial({ replicaId: 999, shard: { shardId }, unusable: true }),
      });
  }
  for (const { replica, shard } of copies) replica.isServing = leaders.includes(shard);
  return {
    history,
    copies,
    leaders,
    records: pickMoment(),
    replicas: [...copies, ...tombstones],
    liveStoreIds: new Set(live),
  };
}

/** Checks the plan for a disaster, and returns the kinds of its steps. */
function checkPlan({
  history,
  copies,
  leaders,
  records,
  replicas,
  liveStoreIds,
}: ReturnType<typeof createDisaster>): string[] {
  const found = plan(records, replicas, { liveStoreIds });
  const reordered = plan(records.toReversed(), replicas.toReversed(), { liveStoreIds });
  assert(JSON.stringify(found) === JSON.stringify(reordered), 'the order of the responses does not matter');
  const steps = assignIds(
    found.recoveries.map(({ record }) => record),
    1_000,
  ).map((record) => {
    const range = must(record.range, 'a range');
    const source = must(
      copies.find(({ replica }) => replica.replicaId === range.from.replicaId),
      'a copy',
    ).shard;
    return { record, ...range, source, results: listParts(record, range, Partitioning.RANGE) };
  });
  const restarts = steps.filter(({ action }) => action.kind === 'restart');
  const discarded = steps.flatMap(({ discards }) => discards);
  const isFormer = ({ shardId, replicaId }: { shardId: number; replicaId: number }): boolean =>
    leaders.some((shard) => shard.shardId === shardId && shard.replicas.every((one) => one.replicaId !== replicaId));
  const ended = [...restarts.map(({ from }) => from), ...discarded.filter((one) => !isFormer(one))].map(
    ({ shardId }) => shardId,
  );
  const untouched = leaders.filter(
    ({ shardId }) => !ended.includes(shardId) && steps.every(({ from }) => from.shardId !== shardId),
  );
  const results = steps.flatMap((step) => step.results);
  const groups = finish(
    findGroups({ records, replicas, liveStoreIds, isSuperseded: () => false, isContradicted: () => false }),
  );
  const isOpen = ({ merge }: Shard): boolean =>
    groups.some(
      ({ shard, status }) =>
        status !== 'lost' && shard.shardId === merge?.into?.shardId && !isPastEpoch(shard, merge.into.epoch),
    );
  const isNamed = ({ shardId }: Shard): boolean =>
    found.unrecoverable.some((one) => one.shardId === shardId && one.reason.includes('plan again'));
  // No step can delete a shard for the source of an open merge, so the plan must name it for the next one.
  const isLeftOver = (shard: ShardRecord): boolean =>
    isNamed(shard) &&
    untouched.some((other) => isOpen(other) && other.epoch.version > shard.epoch.version && shareKey(shard, other));
  const after = [...results, ...untouched.filter((shard) => !isFrozen(shard) && !isLeftOver(shard))];
  assert(new Set(after.map(({ shardId }) => shardId)).size === after.length, 'ids stay unique');
  for (const shard of leaders.filter((one) => history.at(-1)?.includes(one)))
    assert(!ended.includes(shard.shardId), 'a current shard with a majority is not harmed');

  const withStatus = (status: string): SurveyedGroup[] => groups.filter((group) => group.status === status);
  const waiting = [...untouched.filter(isFrozen), ...withStatus('electing').map(({ shard }) => shard)];
  const lostCopies = withStatus('lost').flatMap((group) => group.copies.map(({ shard }) => shard));
  const isPostponed = found.unrecoverable.some(({ reason }) => reason.includes('plan again'));
  const formerIds = copies
    .map(({ shard: { shardId }, replica: { replicaId } }) => ({ shardId, replicaId }))
    .filter(
      (one) =>
        isFormer(one) &&
        [...discarded, ...restarts.map(({ from }) => from)].every(({ replicaId }) => replicaId !== one.replicaId),
    )
    .map(({ replicaId }) => replicaId);
  for (const { shard } of copies.filter(({ replica }) => formerIds.includes(replica.replicaId)))
    assert(
      isNamed(shard) || shard.replicas.filter(({ replicaId }) => formerIds.includes(replicaId)).length < 2,
      'former members keep no majority of their own',
    );
  const electing = withStatus('electing').flatMap(({ shard }) => (ended.includes(shard.shardId) ? [] : shard));
  const mayServe = [...results, ...untouched, ...electing].filter((shard) => !isFrozen(shard) || isOpen(shard));
  const unnamed = mayServe.filter((shard) => !isNamed(shard));
  assert(
    unnamed.every((a) => unnamed.every((b) => a.shardId === b.shardId || !shareKey(a, b))),
    'the plan names one of any two shards that may serve a key afterwards',
  );
  for (const key of keys) {
    const [owner, ...others] = after.filter((shard) => has(shard, key));
    assert(others.length === 0, 'no key has two shards');
    // A merge that can still commit is decided within seconds, and the next plan covers its keys.
    if (untouched.some((shard) => has(shard, key) && isOpen(shard))) {
      assert(!restarts.some((step) => step.results.some((shard) => has(shard, key))), 'an open merge keeps its keys');
      continue;
    }
    if (owner === undefined) {
      if (waiting.some((shard) => has(shard, key))) continue;
      assert(isPostponed || ![...lostCopies, ...leaders].some((shard) => has(shard, key)), 'a surviving key is served');
      assert(found.unrecoverable.length > 0, 'a lost key is reported');
      continue;
    }
    const versions = (shards: readonly ShardRecord[]): number[] =>
      shards.filter((shard) => has(shard, key)).map(({ epoch }) => epoch.version);
    const known = versions([...records, ...copies.map(({ shard }) => shard)]);
    assert((owner.epoch?.version ?? 0) >= Math.max(...known), 'the owner has the last version of its keys');
    const restart = restarts.find((step) => step.results.includes(owner));
    if (restart !== undefined) {
      assert(has(restart.source, key), 'a replica supplies only its own keys');
      assert(restart.source.epoch.version >= Math.max(...versions(lostCopies)), 'the latest copy is chosen');
    }
    for (const frozen of leaders.filter((shard) => has(shard, key) && shard.shardId !== owner.shardId))
      assert(
        !results.some((shard) => provesAbort(shard, frozen)),
        'no mark thaws a source whose keys another shard has',
      );
    const step = steps.find((one) => one.results.includes(owner));
    for (const other of restarts.filter((one) => one !== step && has(one.source, key)))
      assert(
        step === undefined || mustWaitFor(step.record, other.record),
        'no step destroys a replica that another needs',
      );
  }
  return steps.flatMap(({ action, parts, discards }) => [
    action.kind,
    ...(parts.length > 1 ? ['divide'] : []),
    ...discards.map(() => 'discard'),
  ]);
}

t.test('after any history of splits, merges and moves, each surviving key gets exactly one shard', async (t) => {
  const random = createRandom();
  const kinds = new Set<string>();
  // A division is rare, so some seeds need further rounds to reach one.
  for (let round = 0; round < (kinds.has('divide') ? rounds(3_000) : 30_000); round++) {
    const disaster = createDisaster(random);
    try {
      for (const kind of checkPlan(disaster)) kinds.add(kind);
    } catch (error) {
      const { records, replicas, copies, liveStoreIds } = disaster;
      for (const shard of records) t.comment('record', printShard(shard));
      for (const { storeId, shard, replica } of copies)
        t.comment('store', storeId, printShard(shard), replica.isServing);
      t.comment(summarize(plan(records, replicas, { liveStoreIds })).join('; '));
      throw error;
    }
  }
  t.strictSame([...kinds].sort(), ['discard', 'divide', 'renew', 'restart']);
});
