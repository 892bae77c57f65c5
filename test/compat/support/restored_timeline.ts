import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { assertMatch, assertRejects } from '../../support/assertions.js';
import type { ClusterUser } from './cluster_user.js';
import { ReleasedCluster, tokenCluster } from './released_cluster.js';
import type { Release } from './releases.js';

/** Returns the first changes after a cursor. Without one, it returns the start of a new feed. */
async function readBatch(user: ClusterUser, after?: string): Promise<{ readonly cursor: string }> {
  for await (const batch of (await user.kv()).changes({}, after === undefined ? {} : { after })) {
    if (after === undefined || batch.changes.length > 0) return batch;
  }
  throw new Error('the feed has ended');
}

/** A restore starts a timeline in every shard, so this needs a cluster without the other fixtures. */
export async function checkRestoredTimeline(t: Test, release: Release): Promise<void> {
  let restoreFlags: string[] = [];
  const storeFlags = (): string[] => [...tokenCluster.storeFlags, ...restoreFlags];
  const source = await ReleasedCluster.start(t, release, { stores: 1, storeFlags });
  const { writer } = source;
  await writer.command.text('keyspace history set main --retain 24h');
  const beforeRestore = await readBatch(writer);
  restoreFlags = ['--accept-restore', 'first'];
  await must(source.cluster.stores[0], 'a store').restart();
  const kv = await writer.kv();
  await kv.atomic().set('a', 1).set('z', 1).commit();
  const afterRestore = await readBatch(writer);
  await kv.set('later', 2);
  restoreFlags = [];
  await source.restart('SIGKILL', packageRoot);

  const user = await source.openUser(t, packageRoot);
  assertMatch(t, await readBatch(user, afterRestore.cursor), { changes: [{ key: 'later' }] });
  await assertRejects(t, readBatch(user, beforeRestore.cursor), { details: { reason: 'CURSOR_EXPIRED' } });
}
