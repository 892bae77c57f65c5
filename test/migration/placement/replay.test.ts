import t from 'tap';
import { PlacementStateMachine } from '../../../placement/group/placement_state_machine.js';
import { listLogs, readLog } from './recorded_log.js';
import { type LoadMachine, replay } from './replayed_member.js';
import { scenarios } from './scenarios.js';
import { placementMigration } from '../../../src/migration/placement/index.js';

/* Placement must compute from the commands of each cluster version what release 0.7.0 computes (record.ts). */

const load: LoadMachine = (engine) => PlacementStateMachine.load(engine, placementMigration);

t.test('every scenario has a recorded log', async (t) => {
  t.strictSame(listLogs().sort(), scenarios.map(({ name }) => name).sort());
});

for (const { name } of scenarios) {
  t.test(`the log ${name} gives the recorded digests`, async (t) => {
    const { parts, digests } = readLog(name);
    t.strictSame(await replay(load, parts), digests);
  });
}
