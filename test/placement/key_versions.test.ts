import * as fc from 'fast-check';
import t from 'tap';
import assert from 'node:assert/strict';
import { ClusterState } from '../../placement/state/cluster_state.js';
import { changedRows, restoreRow } from '../../placement/state/rows.js';
import { must } from '../../src/base/assert.js';
import { Partitioning, type Shard } from '../../src/gen/skerry/v1/meta.js';
import { isMergeAborted } from '../../src/migration/shards/unmarked_merges.js';
import { firstVersions } from '../../src/migration/placement/first_versions.js';
import { inRange } from '../../src/model/encoded_key.js';
import { snapshotReplaces } from '../../src/model/shard_lifecycle.js';
import { getEpoch } from '../../store/shard/descriptor.js';
import { commitMerge, forbidMerge, rollbackMerge } from '../../store/shard/merge_rules.js';
import { splitShard } from '../../store/shard/split_shard.js';
import { rulesOf } from '../store/support/old_rules.js';
import { rounds } from '../support/rounds.js';
import { placementMigration } from '../../src/migration/placement/index.js';

const keys = ['', 'b', 'c', 'd', 'e', 'f'].map((key) => Buffer.from(key));
const kinds = ['split', 'split', 'left', 'right', 'commit', 'commit', 'commit', 'forbid', 'rollback'] as const;
const steps = fc.array(fc.tuple(fc.constantFrom(...kinds), fc.constantFrom(...keys)), { maxLength: 250, size: 'max' });

function activate(state: ClusterState): void {
  const { nextStoreId, membersVersion } = state.metaRecord;
  state.apply({ kind: 'requireVersion', version: firstVersions.keyVersions, nextStoreId, membersVersion });
  state.apply({ kind: 'activateVersion', version: firstVersions.keyVersions, nextStoreId });
}

function createState(): ClusterState {
  const state = new ClusterState(placementMigration);
  const partitioning = Partitioning.RANGE;
  state.apply({ kind: 'createKeyspace', name: 'ks', partitioning, replicaCount: 1, initialShards: 1 });
  const shards = [{ startKey: Buffer.alloc(0), endKey: Buffer.alloc(0), storeIds: [1] }];
  state.apply({ kind: 'addShards', keyspaceId: 1, shards });
  return state;
}

/** Runs the stores' rules. Returns the live shards, every descriptor, and the sources that were absorbed. */
function runHistory(history: readonly (readonly [(typeof kinds)[number], Buffer])[], upgradeAt = 0) {
  const all: Shard[] = [...createState().shards.all()];
  let live = [...all];
  const absorbed: Shard[] = [];
  const replace = (old: Shard[], ...next: (Shard | string)[]): void => {
    if (!next.every((one) => typeof one !== 'string')) return;
    all.push(...next);
    live = [...live.filter((one) => !old.includes(one)), ...next].sort((a, b) =>
      Buffer.compare(a.startKey, b.startKey),
    );
  };
  for (const [index, [kind, key]] of history.entries()) {
    const rules = rulesOf(index < upgradeAt ? 11 : 12);
    const at = live.findIndex(({ startKey, endKey }) => inRange(key, startKey, endKey));
    const shard = must(live[at], 'a shard');
    const { epoch } = shard;
    const target = live.find(({ shardId }) => shardId === shard.merge?.into?.shardId);
    if (kind === 'split') {
      const split = splitShard(shard, { epoch, splitKey: key, newShard: { ...shard, shardId: 10 + index } });
      if (split.kind === 'split') replace([shard], split.left, split.right);
    } else if (kind === 'left' || kind === 'right') {
      const neighbour = live[kind === 'left' ? at - 1 : at + 1];
      replace([shard], rules.prepareMerge(shard, { epoch, target: neighbour }, index, 1));
    } else if (kind === 'rollback') {
      if (all.some((one) => isMergeAborted(shard, one))) replace([shard], rollbackMerge(shard, epoch));
    } else if (target !== undefined && kind === 'forbid') {
      replace([target], forbidMerge(target, shard.merge?.into?.epoch));
    } else if (target !== undefined) {
      const merge = rules.commitMerge(target, { source: shard });
      if (typeof merge === 'string') continue;
      absorbed.push(shard);
      replace([shard, target], merge.shard);
    }
  }
  return { live, all, absorbed };
}

t.test('no descriptor aborts an open or committed merge, and a current one proves every abort', async (t) => {
  let proofs = 0;
  const property = fc.property(steps, fc.nat(120), (history, upgradeAt) => {
    const { live, all, absorbed } = runHistory(history, upgradeAt);
    const waiting = live.filter(({ merge }) => merge?.into !== undefined);
    const open = waiting.filter((source) => live.some((target) => typeof commitMerge(target, { source }) !== 'string'));
    for (const source of [...absorbed, ...open]) assert(!all.some((one) => isMergeAborted(source, one)));
    for (const source of waiting) {
      if (open.includes(source) || source.merge?.into?.isTargetLeft === undefined) continue;
      assert(live.some((one) => isMergeAborted(source, one)));
      proofs++;
    }
  });
  await fc.assert(property, { numRuns: rounds(1_000) });
  t.ok(proofs > 0);
});

t.test('whatever the order of the reports, no key goes back, and placement ends with the live shards', async (t) => {
  let gaps = 0;
  const picks = fc.array(fc.nat(), { maxLength: 30, size: 'max' });
  const property = fc.property(steps, picks, picks, (history, beforeUpgrade, order) => {
    const { live, all } = runHistory(history);
    const pick = (at: number): Shard => must(all[at % all.length], 'a descriptor');
    let state = createState();
    // Without their lists, descriptors are those whose merges an earlier release has forgotten.
    const early = beforeUpgrade.slice(15).map((at) => ({ ...pick(at), merge: undefined }));
    state.apply({ kind: 'updateShards', shards: early });
    activate(state);
    const reports = order.map(pick);
    for (const [at, shard] of live.entries()) reports.splice((order[at] ?? 0) % (reports.length + 1), 0, shard);
    const rows = new Map<string, Buffer | null>();
    const accepted: Shard[] = [];
    for (const shard of reports) {
      const outcome = state.apply({ kind: 'updateShards', shards: [shard] });
      if (outcome.ok && outcome.value === 1) {
        const earlier = accepted.filter(({ startKey, endKey }) => inRange(shard.startKey, startKey, endKey));
        assert(earlier.every((one) => getEpoch(one).version <= getEpoch(shard).version));
        accepted.push(shard);
      }
      // The member restarts after each report.
      for (const { key, value } of changedRows(state, state.takeChanges())) rows.set(key.toString('hex'), value);
      state = new ClusterState(placementMigration);
      for (const [key, value] of rows) if (value !== null) restoreRow(state, Buffer.from(key, 'hex'), value);
      gaps += state.gaps.size;
    }
    const describe = ({ shardId, epoch }: Shard) => [shardId, epoch?.version];
    assert.deepEqual([...state.shards.in(1)].map(describe), live.map(describe));
    assert.equal(state.gaps.size, 0);
  });
  await fc.assert(property, { numRuns: rounds(500) });
  t.ok(gaps > 0);
});

t.test('a snapshot does not replace a replica of which its shard has absorbed only a split half', async (t) => {
  const [c, e] = [Buffer.from('c'), Buffer.from('e')];
  const { live, all, absorbed } = runHistory([
    ['split', e],
    ['split', c],
    ['right', c],
    ['commit', c],
  ]);
  const snapshot = must(live[1], 'the target');
  // A restored disk can have the left shard from before its second split.
  t.equal(snapshotReplaces(snapshot, true, must(all[1], 'the left shard')), false);
  t.equal(snapshotReplaces(snapshot, true, must(absorbed[0], 'the source')), true);
  t.equal(snapshotReplaces(snapshot, false, must(absorbed[0], 'the source')), false);
});
