import { renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { exitCodes } from '../../src/tools/cli/command_errors.js';
import { type Ended, runSkerry } from '../tools/cli/support/run_skerry.js';
import { clusterFor, eventually } from './support.js';

const cluster = await clusterFor(t, { stores: 2 });
const skerry = (words: string): Promise<Ended> => runSkerry(['--placement', cluster.placement, ...words.split(' ')]);

await t.test('a drop fails while a store is stopped, and its repetition completes it', async (t) => {
  t.equal((await skerry('keyspace create orders --replicas 1')).code, exitCodes.ok);
  const store = must(cluster.stores[1], 'a store');
  await store.kill();
  const failed = await skerry('keyspace drop orders --confirm orders --timeout 2s');
  t.not(failed.code, exitCodes.ok);
  t.match(failed.stderr, /may still serve it: 2; start them.*repeat the drop/);
  t.match((await skerry('keyspace create orders --replicas 1 --timeout 2s')).stderr, /the name orders is not free yet/);
  await store.start();
  t.equal((await skerry('keyspace drop orders --confirm orders')).code, exitCodes.ok);
  t.equal((await skerry('keyspace create orders --replicas 1')).code, exitCodes.ok);
});

await t.test('placement on an empty disk serves no command, and serves again with its disk', async (t) => {
  t.equal((await skerry('meta set service web')).code, exitCodes.ok);
  const member = must(cluster.placements[0], 'a member');
  const directory = join(cluster.dataDir, member.name);
  await member.kill();
  renameSync(directory, `${directory}-unmounted`);
  await member.start();
  await eventually('the error names the stores', async () =>
    (await skerry('keyspace list --timeout 1s')).stderr.includes('stores of an existing cluster are calling it'),
  );
  const backup = `backup create --to ${join(cluster.dataDir, 'backups')}`;
  for (const words of ['kv exists --keyspace orders a', 'meta get service', 'meta set service other', backup]) {
    const { code, stderr } = await skerry(`${words} --timeout 1s`);
    t.equal(code, exitCodes.unavailable, words);
    t.match(stderr, /put its data directory back or run skerry recover placement/);
  }
  await member.kill();
  rmSync(directory, { recursive: true });
  renameSync(`${directory}-unmounted`, directory);
  await member.start();
  t.equal(String((await skerry('meta get service')).stdout).trim(), 'web');
});
