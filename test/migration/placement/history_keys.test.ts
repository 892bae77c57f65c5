import t from 'tap';
import { fromRecord } from '../../../placement/operators/operator_record.js';
import { describePlannedSteps } from '../../../placement/operators/step.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { type OperatorRecord, operatorRecordFormat } from '../../../placement/state/operator_records.js';
import { changedRows } from '../../../placement/state/rows.js';
import { placementMigration } from '../../../src/migration/placement/index.js';
import { firstVersions } from '../../../src/migration/placement/first_versions.js';

const secret = Buffer.from('secret-tenant').toString('hex');

function splitRecord(operatorId: number, endedAtWallMs: number, splitKey = secret): OperatorRecord {
  return {
    format: operatorRecordFormat,
    operatorId,
    shardId: 1,
    kind: 'split-shard',
    source: 'admin',
    planReason: '',
    steps: [{ kind: 'splitShard', splitKey, newShardId: 9, newReplicaIds: [10], version: 1 }],
    currentStep: 0,
    state: endedAtWallMs === 0 ? 'running' : 'replaced',
    reason: '',
    createdAtWallMs: 1,
    endedAtWallMs,
    // A leader that cannot resume an operator ends its record as it is.
    ...(endedAtWallMs !== 0 && { overridesBefore: { keyspaceId: 1, start: splitKey, end: '', parts: [] } }),
  };
}

function raise(state: ClusterState, version: number): void {
  const { nextStoreId, membersVersion } = state.metaRecord;
  state.apply({ kind: 'requireVersion', version, nextStoreId, membersVersion });
  state.apply({ kind: 'activateVersion', version, nextStoreId });
}

t.test('the history of operators keeps no keys, so none outlives its keyspace there', (t) => {
  const state = new ClusterState(placementMigration);
  const rows = new Map<string, Buffer | null>();
  const countSecrets = (): number => {
    for (const { key, value } of changedRows(state, state.takeChanges())) rows.set(key.toString('hex'), value);
    return [...rows.values()].filter((value) => value?.includes(secret) === true).length;
  };
  raise(state, firstVersions.keylessHistory - 1);
  state.apply({ kind: 'recordOperators', operators: [splitRecord(1, 2), splitRecord(2, 0)] });
  t.equal(countSecrets(), 2, 'members of release 0.6.0 apply the same log');
  raise(state, firstVersions.keylessHistory);
  t.equal(countSecrets(), 1, 'the running operator still needs its key');
  state.apply({ kind: 'recordOperators', operators: [splitRecord(2, 2), splitRecord(3, 2, '')] });
  t.equal(countSecrets(), 0);
  const steps = state.operators.ended().flatMap((one) => fromRecord(one, { nowMs: 0, wallMs: 2 })?.plan.steps ?? []);
  t.strictSame(describePlannedSteps(steps), [
    'split at the given key',
    'split at the given key',
    'split near the middle',
  ]);
  t.end();
});
