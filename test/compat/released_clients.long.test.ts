import t from 'tap';
import { must } from '../../src/base/assert.js';
import { skipWithoutGo } from '../clients/go_toolchain.js';
import { MixedLoad } from '../clients/mixed_load.js';
import { skipWithoutPython } from '../clients/python_toolchain.js';
import { startWorkers } from '../clients/workers.js';
import { clusterFor } from '../cluster/support.js';
import { buildRelease, requiresRelease } from './support/releases.js';

const skip = requiresRelease('6c698baf').skip || skipWithoutGo || skipWithoutPython;

t.test('the Go and Python clients of 6c698baf work with the current servers', { skip }, async (t) => {
  const released = await buildRelease('6c698baf');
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
});
