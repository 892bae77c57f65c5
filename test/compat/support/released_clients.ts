import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { skipWithoutGo } from '../../clients/go_toolchain.js';
import { MixedLoad } from '../../clients/mixed_load.js';
import { skipWithoutPython } from '../../clients/python_toolchain.js';
import { startWorkers } from '../../clients/workers.js';
import { clusterFor } from '../../cluster/support.js';
import { buildRelease, type Release, requiresRelease } from './releases.js';

export function requiresClients(release: Release): { readonly skip: string | false } {
  return { skip: requiresRelease(release).skip || skipWithoutGo || skipWithoutPython };
}

/** The Go and Python clients of a release share keys and a lock on the current servers. */
export async function checkClients(t: Test, release: Release): Promise<void> {
  const released = await buildRelease(release);
  const cluster = await clusterFor(t);
  await cluster.createKeyspace('default', { shards: 3 });
  const workers = await startWorkers(cluster, released);
  const load = new MixedLoad(workers);
  try {
    await load.advance(t, 'in a healthy cluster');
    await load.during(() => must(cluster.stores[0], 'a store').kill());
    await load.advance(t, 'while a store is dead');
    await load.finish(t);
  } finally {
    await load.stop();
    await Promise.all(workers.map((worker) => worker.close()));
  }
}
