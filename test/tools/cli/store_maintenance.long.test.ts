import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { exitCodes } from '../../../src/base/config/exit_codes.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { prepareStop } from '../../../src/tools/cli/commands/store_maintenance.js';
import { clusterFor, eventually } from '../../cluster/support.js';
import { SkerryCommand } from '../../compat/support/command.js';
import { assertMatch } from '../../support/assertions.js';
import { ended } from './support/run_skerry.js';

t.test('maintenance waits until every shard can spare the store', async (t) => {
  const cluster = await clusterFor(t, { stores: 3 });
  await cluster.createKeyspace('default', { replicas: 3 });
  const command = new SkerryCommand(packageRoot, cluster.environment);
  const drain = async (line: string): Promise<{ code: number | null; text: string }> => {
    const { code, stdout, stderr } = await command.run(`store drain ${line}`);
    return { code, text: stdout.toString() + stderr };
  };
  /** Starts a drain, and returns when it has said why it waits. */
  const startWaiting = async (store: string, reason: RegExp) => {
    const child = command.start(`store drain ${store} --leaders-only --wait`);
    t.teardown(() => void child.kill('SIGKILL'));
    const result = ended(child);
    let text = '';
    child.stderr?.on('data', (chunk: Buffer) => (text += chunk.toString()));
    await eventually(`the command prints ${reason}`, () => reason.test(text) || child.exitCode !== null || null);
    t.equal(child.exitCode, null, 'the command waits');
    return { result };
  };
  const [first, second] = cluster.stores.map(({ address }) => address);
  const third = must(cluster.stores[2], 'a store');

  assertMatch(t, await drain(`${first} --leaders-only --wait`), { code: 0, text: /may be stopped/ });
  const overlapping = await startWaiting(`${second}`, /shard \d+ would keep 1 of 3 voters: store \d is in maintenance/);
  await drain(`${first} --cancel`);
  assertMatch(t, await overlapping.result, { code: 0, stderr: /may be stopped/ });
  await drain(`${second} --cancel`);

  const unsafe = { code: exitCodes.conflict, text: /has 3 voters/ };
  assertMatch(t, await drain(`${first} ${second} --leaders-only --dry-run`), unsafe);
  const together = /stores \d, \d cannot be drained/;
  assertMatch(t, await drain(`${first} ${second}`), { code: exitCodes.conflict, text: together });

  for (const flags of ['--leaders-only', '--leaders-only --wait --force'])
    assertMatch(t, await drain(`${first} 99 ${flags}`), { code: exitCodes.notFound, text: /no store 99/ });
  t.notMatch(await command.text('store list'), /maintenance/, 'a command with an unknown store changes no other');

  await third.stop();
  await eventually('the dry run fails', async () => (await drain(`${first} --leaders-only --dry-run`)).code || null);
  const blocked = await startWaiting(`${first}`, /store \d is not connected/);
  t.notMatch(await command.text('store list'), /maintenance/, 'neither a dry run nor a blocked drain changes a store');
  await third.start();
  assertMatch(t, await blocked.result, { code: 0, stderr: /may be stopped/ });
  await drain(`${first} --cancel`);

  await cluster.createKeyspace('single', { replicas: 1 });
  const stores = await command.json<{ storeId: number; replicas: number }[]>('store list');
  const holder = stores.find(({ replicas }) => replicas === 2)?.storeId;
  const onlyVoter = /shard \d+ has 1 voter[^]*/.source;
  assertMatch(t, await drain(`${holder} --leaders-only --wait`), { ...unsafe, text: RegExp(`${onlyVoter}--force`) });
  const forced = { code: 0, text: RegExp(`warning: [^]*${onlyVoter}may be stopped`) };
  assertMatch(t, await drain(`${holder} --leaders-only --wait --force`), forced);
});

t.test('two commands that each name several stores do not wait for each other', async (t) => {
  const cluster = await clusterFor(t, { stores: 5 });
  await cluster.createKeyspace('default', { replicas: 5 });
  await cluster.withAdmin(async (admin) => {
    await eventually('two stores can stop', async () => (await admin.checkStop([1, 2])).safe || null);
    let finished = 0;
    const maintain = async (storeIds: readonly number[]): Promise<void> => {
      await prepareStop(admin, storeIds, { force: false });
      for (const storeId of storeIds) await admin.drainStore(storeId, { cancel: true });
      finished++;
    };
    const both = Promise.all([maintain([1, 2]), maintain([3, 4])]);
    await t.resolves(Promise.race([both, eventually('both commands finish', () => finished === 2 || null)]));
  });
});
