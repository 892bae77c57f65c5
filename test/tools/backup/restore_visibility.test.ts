import t from 'tap';
import { Permission } from '../../../src/gen/skerry/v1/access.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { restoreSilenceMs } from '../../../src/tools/backup/limits.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { reserveNames } from '../../../src/tools/backup/restore_claim.js';
import { describeDrop, keyspaceColumns, keyspaceViews } from '../../../src/tools/cli/commands/keyspace_command.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { assertRejects } from '../../support/assertions.js';
import { clusterFor, connectBackupCluster, fullBackup, memoryTarget, plainRestore } from './support/backup_rig.js';

const { cluster, saved } = await clusterFor(t);
await (await cluster.connect()).set('key', 1);
const plan = planBackup(await createBackup(saved, memoryTarget(), fullBackup), 'default');
const hidden = { details: { reason: 'KEYSPACE_RESTORING' } };

t.test('a name stays hidden while an incomplete keyspace is replaced', async (t) => {
  const restoring = restoreKeyspace(saved, memoryTarget(), plan, { ...plainRestore, name: 'replaced' });
  await assertRejects(t, restoring, { code: 'DAMAGED' });
  await saved.admin.dropKeyspace('replaced');
  await assertRejects(t, saved.connect('replaced'), hidden);
  const { warnings } = await saved.admin.clusterStatus();
  t.match(warnings.map(({ problem }) => problem).join(), /a restore has reserved the name replaced/);
});

t.test('the advice for giving up a restore leaves no partial keyspace', async (t) => {
  const restoring = restoreKeyspace(saved, memoryTarget(), plan, { ...plainRestore, name: 'partial' });
  await assertRejects(t, restoring, { code: 'DAMAGED' });
  await t.rejects(saved.connect('partial'), /`skerry keyspace drop partial --confirm partial` and `skerry meta delete/);
  await saved.admin.dropKeyspace('partial');
  await t.rejects(saved.connect('partial'), /give it up with `skerry meta delete/);
});

t.test('an administrator can drop an incomplete keyspace and create its name, as in release 0.6.0', async (t) => {
  const restoring = restoreKeyspace(saved, memoryTarget(), plan, { ...plainRestore, name: 'given-up' });
  await assertRejects(t, restoring, { code: 'DAMAGED' });
  await saved.admin.dropKeyspace('given-up');
  await saved.admin.createKeyspace('given-up', { replicas: 1, wait: true });
  await t.resolves(saved.connect('given-up').then((client) => client.close()));
});

t.test('an application cannot create a keyspace in place of an incomplete one', async (t) => {
  const log = (text: string): void => {
    if (text.startsWith('waiting')) setImmediate(() => void cluster.advance(restoreSilenceMs));
  };
  const options = { ...plainRestore, log, name: 'raced' };
  await assertRejects(t, restoreKeyspace(saved, memoryTarget(), plan, options), { code: 'DAMAGED' });
  const { admin } = saved;
  const drop = admin.dropKeyspace.bind(admin);
  const startOver = () => restoreKeyspace(saved, memoryTarget(), plan, { ...options, prefix: Buffer.from('k') });
  const client = await saved.connect('raced', { isRestore: true });
  await client.set('restored', 'value').finally(() => client.close());
  t.teardown(() => void (admin.dropKeyspace = drop));
  admin.dropKeyspace = () => Promise.reject(new Error('killed before the drop'));
  await t.rejects(startOver(), /killed before/);
  admin.dropKeyspace = (name) => drop(name).then(() => Promise.reject(new Error('killed after the drop')));
  await t.rejects(startOver(), /killed after/);
  await assertRejects(t, admin.createKeyspace('raced', { replicas: 1, wait: true }), hidden);
  await assertRejects(
    t,
    saved.connect('raced').then((opened) => opened.close()),
    hidden,
  );
});

t.test('the list of keyspaces names the phase, and a drop frees a reserved name', async (t) => {
  const restoring = restoreKeyspace(saved, memoryTarget(), plan, { ...plainRestore, name: 'begun' });
  await assertRejects(t, restoring, { code: 'DAMAGED' });
  await reserveNames(saved, ['waiting']);
  const { admin } = saved;
  const states = new Map(keyspaceViews(await admin.clusterStatus()).map(({ name, state }) => [name, state]));
  t.strictSame([states.get('default'), states.get('begun'), states.get('waiting')], ['ready', 'restoring', 'reserved']);
  t.notOk(
    (await admin.listKeyspaces()).some(({ name }) => name === 'waiting'),
    'released tools would take it for the keyspace of an application',
  );
  const rows = keyspaceViews(await admin.clusterStatus()).filter(({ name }) => name === 'waiting');
  t.strictSame(
    rows.map((row) => keyspaceColumns.slice(1).map(({ value }) => value(row))),
    [['waiting', '-', '-', 'reserved', '-']],
  );
  t.equal(describeDrop(await admin.dropKeyspace('waiting')), 'the reserved name waiting was dropped; it had no keys');
  t.match(describeDrop(await admin.dropKeyspace('begun')), /the stores are now deleting its keys$/);
  await admin.createKeyspace('waiting', { replicas: 1, wait: true });
  await t.resolves(saved.connect('waiting').then((client) => client.close()));
});

t.test('a reservation never hides a keyspace that exists', async (t) => {
  const marker = JSON.stringify({ keyspaceId: 0, isComplete: false });
  await assertRejects(t, saved.meta.set('skerry/restore/default', marker), { code: 'ALREADY_EXISTS' });
  await t.resolves(saved.connect('default').then((client) => client.close()));
});

t.test('a restore hides its keyspace without the metadata grant', async (t) => {
  const connectAs = async (name: string, permissions: readonly Permission[], keyspaceId = 0) => {
    const grants = permissions.map((permission) => ({ permission, keyspaceId, prefix: Buffer.alloc(0) }));
    if (name !== 'admin') await saved.admin.changeAccess({ $case: 'putRole', value: { name, grants } });
    await saved.admin.setUser(name, [name]);
    return connectBackupCluster(t, { ...cluster.connection, token: (await saved.admin.createToken(name)).token });
  };
  const operator = await connectAs('operator', [Permission.ADMIN, Permission.CLUSTER_READ]);
  const tenant = await connectAs('tenant', [Permission.ADMIN], plan.keyspace.consistent?.keyspaceId);
  const root = await connectAs('admin', []);
  await root.admin.changeAccess({ $case: 'require', value: true });
  const restoring = restoreKeyspace(operator, memoryTarget(), plan, { ...plainRestore, name: 'copy' });
  await assertRejects(t, restoring, { code: 'DAMAGED' });
  await assertRejects(
    t,
    root.connect('copy').then((client) => client.close()),
    hidden,
  );
  await assertRejects(t, operator.meta.set('other', ''), { code: 'PERMISSION_DENIED' });
  await assertRejects(t, tenant.meta.delete('skerry/restore/copy'), { code: 'PERMISSION_DENIED' });
});
