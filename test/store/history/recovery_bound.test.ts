import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { recoveryTermIncrement } from '../../../src/base/limits.js';
import { ShardHistory } from '../../../src/gen/skerry/v1/history.js';
import { MirrorRecord, MirrorRole } from '../../../src/gen/skerry/v1/mirror.js';
import { dropChanges, findRecoveryBound, mergeHistories, restartLog } from '../../../store/history/shard_history.js';
import { LockTable } from '../../../store/transactions/lock_table.js';

const ordinaryEpoch = { confVer: 5, version: 1 };
const recoveredEpoch = { confVer: 5 + recoveryTermIncrement, version: 1 };
const intact = ShardHistory.fromPartial({ retainMs: 1_000, logFrom: 10, ownAfter: 10 });
const recovered = restartLog(intact, 100);
const age = (history: ShardHistory, agedUpTo: number): ShardHistory => dropChanges({ ...history, agedUpTo }, agedUpTo);

t.test('a recovery is dated after its changes have aged, and after a merge into an intact shard', (t) => {
  t.equal(findRecoveryBound(recovered, recoveredEpoch, undefined), 100);
  t.equal(findRecoveryBound(age(recovered, 500), recoveredEpoch, undefined), 100);
  const shard = (shardId: number, history: ShardHistory) => ({
    shardId,
    history,
    revision: 200,
    locks: new LockTable(),
  });
  const merged = must(mergeHistories(shard(1, intact), shard(2, recovered)), 'a history');
  t.equal(findRecoveryBound(merged, ordinaryEpoch, undefined), 100);
  t.end();
});

t.test('a new log, the retention and the copy of a standby are no recovery', (t) => {
  t.equal(findRecoveryBound(intact, ordinaryEpoch, undefined), 0);
  t.equal(findRecoveryBound(age(intact, 500), ordinaryEpoch, undefined), 0);
  const copied = dropChanges(intact, 100);
  t.equal(findRecoveryBound(copied, ordinaryEpoch, MirrorRecord.create({ role: MirrorRole.STANDBY })), 0);
  const promoted = MirrorRecord.create({ role: MirrorRole.PROMOTED, promotedAt: 150 });
  t.equal(findRecoveryBound(copied, ordinaryEpoch, promoted), 0);
  t.end();
});
