import t from 'tap';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { checkPlacement, restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { choosePlacement } from '../../../src/tools/backup/restore_policy.js';
import { parsePolicy } from '../../../src/tools/cli/placement_policy.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import { clusterFor, fullBackup, memoryTarget, plainRestore } from './support/backup_rig.js';

const source = (await clusterFor(t, { labels: [{ region: 'eu', zone: 'a' }] })).saved;
const abroad = (await clusterFor(t, { labels: [{ region: 'us', zone: 'b' }] })).saved;
const target = memoryTarget();
let keyspaces = 0;

async function backUp(rules: string) {
  const name = `keyspace-${++keyspaces}`;
  await source.admin.createKeyspace(name, { policy: parsePolicy(`{ voters: 1, ${rules} }`), wait: true });
  const plan = planBackup(await createBackup(source, target, { ...fullBackup, keyspaces: [name] }), name);
  return { name, plan, options: { ...plainRestore, name, policies: undefined } };
}

for (const rules of [
  'on: { region: eu }',
  'locations: [{ on: { region: eu } }]',
  'leader: { zone: a }',
  'ranges: [{ prefix: a, on: { region: eu } }]',
]) {
  t.test(`a restore that cannot meet "${rules}" creates nothing, unless it is to omit policies`, async (t) => {
    const { name, plan, options } = await backUp(rules);
    const code = 'FAILED_PRECONDITION';
    await assertRejects(t, checkPlacement(abroad, plan, options), { code, message: /pass --no-policies$/ });
    await assertRejects(t, restoreKeyspace(abroad, target, plan, { ...options, name: `${name}-refused` }), { code });
    t.notOk((await abroad.admin.listKeyspaces()).some((keyspace) => keyspace.name.startsWith(name)));

    await restoreKeyspace(abroad, target, plan, { ...options, policies: false });
    t.strictSame(await abroad.admin.getKeyspacePolicy(name), await abroad.admin.getKeyspacePolicy('default'));
    await restoreKeyspace(source, target, plan, { ...options, name: `${name}-copy` });
    t.strictSame(await source.admin.getKeyspacePolicy(`${name}-copy`), await source.admin.getKeyspacePolicy(name));
  });
}

t.test('learners that have no store yet cause only a warning', async (t) => {
  const { plan, options } = await backUp('learners: [{ on: { region: asia } }]');
  const lines: string[] = [];
  await checkPlacement(abroad, plan, { ...options, log: (line) => lines.push(line) });
  assertMatch(t, lines, [/^warning: .* needs 1 host with region=asia/]);
});

t.test('a keyspace without rules gets no policy, so that it can gain replicas', async (t) => {
  t.strictSame(choosePlacement((await backUp('')).plan.keyspace, {}), { replicas: 1 });
});
