import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { must } from '../../src/base/assert.js';
import { packageRoot } from '../../src/base/package_root.js';
import { AdminClient, connect, type ShardInfo } from '../../src/client/index.js';
import { endOfPrefix, rangesOverlap } from '../../src/model/encoded_key.js';
import { parseKey, parseKeyPrefix } from '../../src/model/text_form/keys.js';
import { collect, SkerryCommand } from '../compat/support/command.js';
import { assertMatch } from '../support/assertions.js';
import { changeShard, clusterFor, eventually, isSettled, leaderOf, shardId, shardsOf, storesOf } from './support.js';
import { listedIssuesMax, rangesMax } from '../../placement/limits.js';

const zones = ['us-1', 'us-2', 'us-3', 'eu-1', 'eu-2', 'eu-3', 'eu-3'];
const prefix = Buffer.from(parseKeyPrefix('["tenant", "acme"]'));

function holdsPrefix({ route }: ShardInfo): boolean {
  const { startKey, endKey } = must(route?.shard, 'a shard');
  return rangesOverlap(startKey, endKey, prefix, endOfPrefix(prefix));
}

t.test("the manual's prefix moves under load, and stays through splits, a drain and a failover", async (t) => {
  const cluster = await clusterFor(t, {
    stores: zones.length,
    placements: 3,
    storeFlags: (number) => [
      '--labels',
      `region=${zones[number - 1]?.slice(0, 2) ?? ''},zone=${zones[number - 1] ?? ''}`,
    ],
  });
  const command = new SkerryCommand(packageRoot, cluster.environment);
  const show = async (line: string): Promise<string> => {
    const output = await command.text(line);
    t.comment(`$ skerry ${line}\n${output}`);
    return output;
  };
  const admin = await AdminClient.connect({ ...cluster.connection, timeoutMs: 60_000 });
  t.teardown(() => admin.close());
  const stores = await admin.listStores();
  const zoneOf = (storeId: number): string =>
    stores.find((store) => store.storeId === storeId)?.labels.find(({ key }) => key === 'zone')?.value ?? '';

  const file = join(cluster.dataDir, 'policy.yaml');
  writeFileSync(file, 'voters: 3\non: { region: us }\n');
  await command.text(`keyspace create orders --policy ${file}`);
  const kv = await connect({ ...cluster.connection, keyspace: 'orders', timeoutMs: 60_000 });
  t.teardown(() => kv.close());
  const tenants = ['abc', 'acme', 'zed'];
  const value = 'x'.repeat(1_000);
  for (const tenant of tenants)
    await Promise.all(Array.from({ length: 500 }, (_, at) => kv.set(['tenant', tenant, 'old', at], value)));

  let isLoading = true;
  t.teardown(() => void (isLoading = false));
  const failures: unknown[] = [];
  const lanes = tenants.map(async (tenant) => {
    let written = 0;
    try {
      for (; isLoading; written++) {
        await kv.set(['tenant', tenant, 'new', written], written);
        const read = (await kv.get(['tenant', tenant, 'new', written])).value;
        if (read !== written) failures.push(`read ${String(read)} after writing ${written}`);
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    } catch (error) {
      failures.push(error);
    }
    return written;
  });

  /** The prefix is in the three zones of eu and led in eu-1, and all other keys except billing/ are in us. */
  const isPlaced = (shards: readonly ShardInfo[]): boolean =>
    shards.length >= 5 &&
    shards.every((shard) => {
      if (!isSettled(shard)) return false;
      const found = storesOf(shard).map(zoneOf).sort().join();
      if (holdsPrefix(shard)) return found === 'eu-1,eu-2,eu-3' && zoneOf(leaderOf(shard)) === 'eu-1';
      const isBilling = Buffer.from(shard.route?.shard?.startKey ?? []).toString() === 'billing/';
      return isBilling ? storesOf(shard).length === 5 : found === 'us-1,us-2,us-3';
    });
  const untilPlaced = (what: string): Promise<true> =>
    eventually(what, async () => (isPlaced(await shardsOf(admin, 'orders')) ? true : null), 120_000);

  const manual = readFileSync(join(packageRoot, 'docs/ranges.md'), 'utf8');
  writeFileSync(file, must(/```yaml\n([^`]*)```/.exec(manual)?.[1], 'the policy in the manual'));
  const plan = `keyspace policy set orders --file ${file} --plan`;
  await eventually('the size is known', async () =>
    (await shardsOf(admin, 'orders'))[0]?.approximateBytes ? true : null,
  );
  assertMatch(t, await show(plan), /is split at billing\/[^]*at most \S+ [KM]iB to copy/);
  await command.text(`keyspace policy set orders --file ${file}`);
  await untilPlaced('the prefix has moved');
  await show('shard list --keyspace orders');
  const moved = must((await shardsOf(admin, 'orders')).find(holdsPrefix), 'a shard');
  assertMatch(t, await show(`shard why ${shardId(moved)}`), /prefix \["tenant", "acme"\] of keyspace orders/);

  const strays = new Set<string>();
  const watch = (async (): Promise<void> => {
    await eventually(
      'the load ends',
      async () => {
        const replicas = (await shardsOf(admin, 'orders')).filter(holdsPrefix).flatMap(storesOf);
        for (const zone of replicas.map(zoneOf)) if (!zone.startsWith('eu')) strays.add(zone);
        return isLoading ? null : true;
      },
      600_000,
    );
  })();
  const split = (text: string): Promise<unknown> => {
    const splitKey = Buffer.from(parseKey(text));
    const select = (shards: readonly ShardInfo[]): ShardInfo | undefined =>
      shards.find(
        ({ route }) =>
          route?.shard && rangesOverlap(route.shard.startKey, route.shard.endKey, splitKey, endOfPrefix(splitKey)),
      );
    return changeShard(admin, 'orders', select, (shard) =>
      admin.splitShard({ shardId: shardId(shard), splitKey, wait: true }),
    );
  };
  await split('["tenant", "acme", "old", 250]');
  await split('["tenant", "acme", "old", 100]');

  const drained = must(
    storesOf(moved).find((storeId) => zoneOf(storeId) === 'eu-3'),
    'a store in eu-3',
  );
  await admin.drainStore(drained);
  const { leaderId } = await admin.clusterStatus();
  await must(cluster.placements[leaderId - 1], 'the placement leader').kill();
  await eventually(
    'the store is empty',
    async () => ((await collect(admin.listShards({ storeId: drained }))).length === 0 ? true : null),
    120_000,
  );
  await untilPlaced('the prefix is in place after the drain and the failover');
  t.ok((await shardsOf(admin, 'orders')).filter(holdsPrefix).length >= 3);

  isLoading = false;
  const written = await Promise.all(lanes);
  await watch;
  t.strictSame(failures, [], `no call failed in ${written.join(', ')} rounds`);
  t.strictSame([...strays], [], 'no replica of the prefix was seen outside its region');
  for (const [at, tenant] of tenants.entries())
    t.equal((await collect(kv.list({ prefix: ['tenant', tenant] }))).length, 500 + (written[at] ?? 0));

  const billing = (shards: readonly ShardInfo[]) => shards.find((shard) => storesOf(shard).length === 5);
  await changeShard(admin, 'orders', billing, (shard) => {
    const storeId = must(
      storesOf(shard).find((id) => id !== leaderOf(shard)),
      'a follower',
    );
    return admin.removeReplica({ shardId: shardId(shard), storeId, wait: true });
  });
  assertMatch(t, await show('keyspace overrides list orders'), /billing\/ to billing0 +4/);
  assertMatch(t, await show('keyspace overrides remove orders --all'), /^1 override removed/);
  assertMatch(t, await show('keyspace policy get orders'), /prefix: billing\/\n +voters: 5/);

  // A list of this length takes another path through the gRPC server.
  const ranges = Array.from({ length: rangesMax }, (_, at) => ({ prefix: ['id', at], voters: 5 }));
  const changes = await admin.setKeyspacePolicy(
    'orders',
    { ...(await admin.getKeyspacePolicy('orders')), ranges },
    { dryRun: true },
  );
  t.ok(changes.includes(`${2 * rangesMax - listedIssuesMax} more splits`));
});
