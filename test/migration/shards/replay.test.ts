import t from 'tap';
import { ApplyPass } from '../../../src/consensus/host/turn/apply_pass.js';
import { storeMigration } from '../../../src/migration/shards/index.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';
import { TtlIndex } from '../../../store/expiry/ttl_index.js';
import { ShardState } from '../../../store/shard/shard_state.js';
import { ShardStateMachine } from '../../../store/shard/shard_state_machine.js';
import { LockTable } from '../../../store/transactions/lock_table.js';
import { listLogs, readLog } from './recorded_log.js';
import { type Build, replay } from './replayed_store.js';
import { scenarios } from './scenarios.js';

/* A shard must compute from the entries of each cluster version what release 0.7.0 computes (record.ts). */

const { isMergeAborted } = storeMigration.selectRules(supportedVersions.max);
const build: Build = {
  ApplyPass,
  LockTable,
  ShardState,
  ShardStateMachine,
  TtlIndex,
  isMergeAborted,
  migration: storeMigration,
};

t.test('every scenario has a recorded log', async (t) => {
  t.strictSame(listLogs().sort(), scenarios.map(({ name }) => name).sort());
});

for (const { name } of scenarios) {
  t.test(`the log ${name} gives the recorded digests`, async (t) => {
    const { events, digests } = readLog(name);
    for (const replica of ['current', 'lagging'] as const)
      t.strictSame(await replay(build, events, replica), digests, `on a ${replica} replica`);
  });
}
