import { startCluster } from '../../../src/testing/index.js';
import type { Kv } from '../../../src/client/index.js';

interface Owner {
  teardown(fn: () => Promise<void> | void): unknown;
}

/** Starts an empty cluster and connects `count` clients. Everything is stopped when the test ends. */
export async function kvsFor(t: Owner, count: number): Promise<Kv[]> {
  const cluster = await startCluster({ stores: 1 });
  t.teardown(() => cluster.stop());
  return Promise.all(Array.from({ length: count }, () => cluster.connect()));
}

export async function kvFor(t: Owner): Promise<Kv> {
  const [kv] = await kvsFor(t, 1);
  if (kv === undefined) throw new Error('no connection');
  return kv;
}
