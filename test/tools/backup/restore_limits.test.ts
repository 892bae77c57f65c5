import t from 'tap';
import { PlacementPolicy } from '../../../src/gen/skerry/v1/admin.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { checkPlacement, restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { assertRejects } from '../../support/assertions.js';
import { clusterFor, fullBackup, memoryTarget, plainRestore } from './support/backup_rig.js';

const listHosts = (length: number, bytes: number, filler: string): string[] =>
  Array.from({ length }, (_, at) => `${at}`.padEnd(bytes, filler));

const cases = [
  { name: 'a line feed in a label', values: ['a\nb'], reason: 'LABEL_INVALID' },
  // JSON writes six bytes for each of these characters.
  { name: 'a row of 9 MiB', values: listHosts(6_300, 256, '\u0001'), reason: 'RULES_TOO_LARGE' },
];

for (const { name, values, reason } of cases) {
  t.test(`a policy that only earlier releases accept is restored: ${name}`, async (t) => {
    const { cluster, saved } = await clusterFor(t);
    await (await cluster.connect()).set('a', 1);
    const policy = PlacementPolicy.fromPartial({ voters: 1, votersOn: [{ key: 'host', excluded: { values } }] });
    await assertRejects(t, saved.admin.createKeyspace('new', { policy }), { details: { reason } });
    await assertRejects(t, saved.admin.planKeyspace('new', { policy }), { details: { reason } });

    const target = memoryTarget();
    const plain = planBackup(await createBackup(saved, target, fullBackup), 'default');
    const encoded = Buffer.from(PlacementPolicy.encode(policy).finish()).toString('base64');
    const plan = { ...plain, keyspace: { ...plain.keyspace, policy: encoded } };
    for (const policies of [true, undefined]) {
      const options = { ...plainRestore, name: `copy-${policies}`, policies };
      await checkPlacement(saved, plan, options);
      t.equal(await restoreKeyspace(saved, target, plan, options), 1);
      const { votersOn } = await saved.admin.getKeyspacePolicy(options.name);
      t.ok(votersOn[0]?.excluded?.values.join() === values.join(), 'with its rules');
    }
  });
}
