import assert from 'node:assert/strict';
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { clusterFor } from '../../cluster/support.js';
import { Actor, Cast } from '../cast.js';
import type { EntryPointName } from '../entry_points.js';
import { connectDriver, root, type Stage } from '../stage.js';

/** All addresses of the stores lead to a store of another cluster, which has the same CA and keyspaces. */
export async function checkOtherCluster(t: Test, stage: Stage, names: readonly EntryPointName[]): Promise<void> {
  const { tls, cluster } = stage;
  const cast = new Cast(t, stage, names);
  const dataDir = join(cluster.dataDir, 'other');
  if (tls) cpSync(cluster.certificates, join(dataDir, 'certs'), { recursive: true });
  const storeFlags = ['--deno-kv-address', '127.0.0.1:0'];
  const other = await clusterFor(t, { stores: 1, dataDir, tls: tls !== undefined, root: () => root, storeFlags });
  for (const keyspace of ['default', 'deno']) await other.createKeyspace(keyspace, { splitKeys: [] });
  const { address, denoKv = '' } = must(other.stores[0], 'a store').ready;
  const addresses = { native: address, deno: denoKv, redis: '' };
  const token = tls && (await other.withAdmin((admin) => admin.createToken('admin'))).token;
  const strangers = new Map<string, Actor>(
    (['native', 'deno'] as const).map((model) => {
      const driver = connectDriver(model, { address: addresses[model], keyspace: 'default', tls, token });
      t.teardown(() => driver.close());
      return [model, new Actor(driver)];
    }),
  );
  await cast.each('uses its own cluster', async ({ client, model, key }) => {
    await must(strangers.get(model), 'a client').insist({ op: 'put', key: key('read'), value: 'other' });
    await client.run({ op: 'put', key: key('read'), value: 'own' });
  });

  stage.setNetwork({
    reroute: (model) => (model === 'redis' ? null : { port: Number(addresses[model].split(':')[1]) }),
  });
  await cast.each('neither reads nor writes the other cluster', async ({ client, model, hasRecipes, key }) => {
    // The first attempts may only discover that their connection was closed.
    for (let round = 0; round < 3; round++) {
      const timeoutMs = 700;
      const responses = await Promise.all([
        client.attempt({ op: 'put', key: key('written'), value: 'v', timeoutMs }),
        client.attempt({ op: 'atomic', puts: [{ key: key('written'), value: 'v' }], timeoutMs }),
        client.attempt({ op: 'get', key: key('read'), timeoutMs }),
        client.attempt({ op: 'list', key: key('read'), timeoutMs }),
        ...(hasRecipes
          ? [
              client.attempt({ op: 'getMany', keys: [key('read')], timeoutMs }),
              client.attempt({ op: 'append', key: key('written'), value: 'v', timeoutMs }),
            ]
          : []),
        new Promise<null>((resolve) => setTimeout(resolve, timeoutMs, null)),
      ]);
      assert.deepEqual(
        responses.filter((response) => response !== null && response.error === undefined),
        [],
      );
    }
    assert.equal((await must(strangers.get(model), 'a client').run({ op: 'get', key: key('written') })).value, null);
  });

  stage.setNetwork({});
  await cast.each('returns to its own cluster', async ({ client, observer, key }) => {
    await client.insist({ op: 'atomic', puts: [{ key: key('later'), value: 'v' }] });
    assert.equal((await observer.run({ op: 'get', key: key('later') })).value, 'v');
  });
}
