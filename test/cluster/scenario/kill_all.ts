import { join } from 'node:path';
import type { Test } from 'tap';
import { z } from 'zod';
import { exitCodes } from '../../../src/tools/cli/command_errors.js';
import type { LocalCluster } from '../../../src/tools/local_cluster/local_cluster.js';
import { runHosted } from '../../tools/cli/support/run_hosted.js';
import { runSkerry } from '../../tools/cli/support/run_skerry.js';
import { KillLoad } from '../kill_load.js';
import { eventually, readKnob, shardsOf } from '../support.js';
import { hangMs } from './workers.js';

export const kills = readKnob('KILLS', 3, 1);
const writers = 128;
const registersPerWriter = 32;
/** Writes that must have been acknowledged since the last start before the next kill. */
const ackedBeforeKill = 3_000;

const inspected = z.object({
  identity: z.object({ storeId: z.number() }),
  raftLog: z.object({
    missing: z.null(),
    groups: z.array(z.object({ damaged: z.boolean() })),
    losses: z.array(z.unknown()),
  }),
});
const verified = z.array(z.object({ shardId: z.number(), outcome: z.string() }));

const countShards = (cluster: LocalCluster, keyspace: string): Promise<number> =>
  cluster.withAdmin(async (admin) => (await shardsOf(admin, keyspace)).length);

/** Repeatedly kills all three stores simultaneously, while the keyspace `default` is under full load. */
export async function killAllStores(t: Test, cluster: LocalCluster): Promise<void> {
  const shards = await countShards(cluster, 'default');
  const load = new KillLoad(cluster.connection, writers, registersPerWriter);
  for (let kill = 1; kill <= kills; kill++) {
    await load.start();
    const target = load.acked + ackedBeforeKill;
    await eventually('there are acknowledged writes', () => load.acked >= target || null, hangMs);
    await Promise.all([...cluster.stores.map((store) => store.kill('SIGKILL')), load.stop()]);
    if (kill === kills) await inspectDirectories(t, cluster, shards);
    await Promise.all(cluster.stores.map((store) => store.start()));
    const title = `kill ${kill}: all ${writers * registersPerWriter} registers hold what was acknowledged`;
    t.strictSame((await load.violations()).slice(0, 10), [], title);
  }
  t.comment(`${kills} kills, ${load.acked} acknowledged writes`);
}

async function inspectDirectories(t: Test, cluster: LocalCluster, shards: number): Promise<void> {
  const inspections = cluster.stores.map(async ({ name, ready }) => {
    const run = await runSkerry(['store', 'inspect', join(cluster.dataDir, name), '--output', 'json']);
    t.equal(run.code, 0, `skerry store inspect reads ${name} ${run.stderr}`);
    const { identity, raftLog } = inspected.parse(JSON.parse(run.stdout.toString()));
    t.equal(identity.storeId, ready.storeId);
    t.ok(raftLog.groups.length >= shards, `${raftLog.groups.length} shards`);
    t.strictSame(raftLog.losses, []);
    t.notOk(raftLog.groups.some((group) => group.damaged));
  });
  await Promise.all(inspections);
}

/** Compares all replicas of a keyspace with `skerry shard verify`. */
export async function compareReplicas(t: Test, cluster: LocalCluster, keyspace: string): Promise<void> {
  const args = ['shard', 'verify', '--keyspace', keyspace, '--output', 'json'];
  const consistent = await eventually(
    'every replica is there and was compared',
    async () => {
      const run = await runHosted(args, { env: cluster.environment });
      // The command prints nothing if placement does not respond in time.
      if (run.stdout.length === 0 && run.code === exitCodes.unavailable) return null;
      const views = verified.parse(JSON.parse(run.stdout.toString()));
      const different = views.filter((view) => view.outcome === 'inconsistent');
      t.strictSame(different, [], `no replica of ${keyspace} differs`);
      return run.code === 0 || different.length > 0 ? views : null;
    },
    hangMs,
  );
  t.equal(consistent.length, await countShards(cluster, keyspace));
}
