import type { Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { type AdminClient, type CreateKeyspaceOptions, SkerryClient } from '../../../src/client/index.js';
import { VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimCluster } from '../../sim/cluster.js';
import { keyspaceName } from '../../sim/workload.js';
import { SimClock } from '../../sim/sim_clock.js';

/** Starts a simulated cluster of real stores and placement members. A process that exits fails the test. */
export async function startWholeCluster(
  t: Test,
  shape: { readonly stores: number; readonly placements: number; readonly labels?: readonly Record<string, string>[] },
  keyspace: CreateKeyspaceOptions = { splitKeys: ['m'] },
) {
  const clock = new SimClock();
  const hooks = { log: () => undefined, unexpected: (error: Error) => void t.error(error, 'no process exits') };
  const cluster = new SimCluster(clock, { ...shape, clockDrift: 0, syncMs: 1 }, 1, hooks);
  for (const [at, machine] of cluster.stores.entries())
    machine.labels = Object.entries(shape.labels?.[at] ?? {}).map(([key, value]) => ({ key, value }));
  await cluster.begin(keyspace);
  const runtime = new VirtualRuntime(clock, 2);
  const dial = cluster.net.rpc.dial('client', runtime);
  return {
    clock,
    cluster,
    runtime,
    dial,
    store: (at: number) => must(cluster.stores[at], 'a store'),
    member: (at: number) => must(cluster.placements[at], 'a placement member'),
    connect: (name = keyspaceName) =>
      clock.resolve(
        SkerryClient.connect({ placement: cluster.environment.placementSeeds(), keyspace: name, runtime, dial }),
      ),
    admin: async <T>(use: (admin: AdminClient) => Promise<T>): Promise<T> => {
      const admin = await clock.resolve(cluster.admin());
      return clock.resolve(use(admin)).finally(() => admin.close());
    },
  };
}

export type WholeCluster = Awaited<ReturnType<typeof startWholeCluster>>;
