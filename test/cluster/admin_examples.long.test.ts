import { execFile } from 'node:child_process';
import { copyFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { AdminClient } from '../../src/client/index.js';
import { assertRejects } from '../support/assertions.js';
import { blocks } from '../support/pages.js';
import { testDirectory } from '../support/test_directory.js';
import { clusterFor } from './support.js';

const examples = [
  { language: 'ts', file: 'move.mts', program: process.execPath },
  { language: 'python', file: 'move.py', program: resolve('.build/tools/python/bin/python') },
  { language: 'bash', file: 'move.sh', program: 'bash' },
];

t.test('each example of docs/replicas.md moves a replica in a cluster with TLS, through any member', async (t) => {
  const cluster = await clusterFor(t, { stores: 4, placements: 3, tls: true });
  using admin = await AdminClient.connect(cluster.connection);
  await admin.setSettings({ 'pause.balancing': true });
  await cluster.createKeyspace('orders');
  const { shardId } = must((await admin.listShards({ keyspace: 'orders' }))[0], 'a shard');
  const listHolders = async (): Promise<number[]> =>
    (await admin.getShard(shardId)).replicas.map(({ storeId }) => storeId).sort();
  const directory = testDirectory(
    t,
    Object.fromEntries(examples.map(({ language, file }) => [file, blocks('docs/replicas.md', language)[0] ?? ''])),
  );
  copyFileSync('proto/descriptors.binpb', join(directory, 'descriptors.binpb'));
  const { members, leaderId } = await admin.clusterStatus();
  const followersFirst = members.toSorted((a, b) => Number(a.memberId === leaderId) - Number(b.memberId === leaderId));
  const SKERRY_PLACEMENT = followersFirst.map(({ address }) => address).join(',');
  const env = { ...process.env, ...cluster.environment, SKERRY_PLACEMENT };

  for (const { language, file, program } of examples) {
    const run = (id: number) => promisify(execFile)(program, [file, String(id)], { cwd: directory, env });
    const before = await listHolders();
    const { stdout } = await run(shardId);
    const after = await listHolders();
    const [from, to] = [before.filter((id) => !after.includes(id)), after.filter((id) => !before.includes(id))];
    t.equal(stdout, `moved shard ${shardId} from store ${from.join()} to store ${to.join()}\n`, language);
    await assertRejects(t, run(999), { stderr: /no shard 999/ });
  }
});
