import t from 'tap';
import type { Kv } from '../../../src/client/index.js';
import { createBackup } from '../../../src/tools/backup/create_backup.js';
import { restoreKeyspace } from '../../../src/tools/backup/restore_backup.js';
import { planBackup } from '../../../src/tools/backup/restore_plan.js';
import { switchOver } from '../../../src/tools/mirror/promote.js';
import { assertRejects } from '../../support/assertions.js';
import { fullBackup, memoryTarget, plainRestore } from '../backup/support/backup_rig.js';
import { Pair, startSites } from './support/mirror_rig.js';

const options = { key: 'id', indexes: { byName: { on: ['name'], unique: true } } } as const;

t.test('a standby and a restored keyspace guard their collections before any program opens them', async (t) => {
  const sites = await startSites(t);
  const [source, standby] = sites;
  const pair = await Pair.create(t, sites, { splitKeys: [['copied', 5], ['copied#indexes'], ['followed', 5]] });
  const kv = await pair.connect(source);
  const write = async (name: string): Promise<void> => {
    const users = await kv.collection(name, options);
    for (const id of [1, 9]) await users.set({ id, name: `n${id}` });
  };
  await write('copied');
  await write('deleted');
  await pair.sync();
  await Promise.all([write('followed'), write('copied')]);
  for (const name of ['deleted', 'deleted#indexes']) await kv.deleteRange({ prefix: [name] });
  await pair.sync();
  const reader = await (await pair.connect(standby)).collection('followed', options);
  t.strictSame((await reader.index('byName').get(['n9'])).key, [9]);

  const check = async (copy: Kv): Promise<void> => {
    for (const name of ['copied', 'followed']) {
      for (const id of [1, 9])
        await assertRejects(t, copy.set([name, id], {}), { details: { reason: 'INDEXED_DOCUMENT' } });
      const users = await copy.collection(name, { ...options, build: false });
      await assertRejects(t, users.set({ id: 2, name: 'n9' }), { code: 'ALREADY_EXISTS' });
    }
    await copy.set(['deleted', 1], {});
  };
  const target = memoryTarget();
  const plan = planBackup(await createBackup(source.saved, target, fullBackup), pair.name);
  await restoreKeyspace(source.saved, target, plan, { ...plainRestore, name: 'restored' });
  await check(await source.cluster.connect({ keyspace: 'restored' }));
  await switchOver(pair.options());
  await check(await pair.connect(standby));
});
