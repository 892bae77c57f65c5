import { ProcessCluster, type ProcessClusterOptions } from './process_cluster.js';
import { TestCluster, type TestClusterOptions } from './test_cluster.js';
import { CallAbort } from '../client/core/call_abort.js';
import type { AbortOptions } from '../client/core/arguments.js';
import { abortedError } from '../client/errors.js';

/**
 * Starts a complete cluster for the tests of an application. Import it from `skerry/testing`.
 *
 *     const cluster = await startCluster(); // call cluster.stop() at the end
 *     const kv = await cluster.connect();
 *     await kv.set('greeting', 'hello', { expireIn: 60_000 });
 *     cluster.partition([1], [2, 3]);          // isolates store 1
 *     await cluster.advance(60_000);           // the entry has expired
 *
 * By default, three stores and one placement member run in this process. They run the real server code. Only
 * the storage engine, the disk, the network and the clock are simulated, as in Skerry's own tests:
 *
 *     TestCluster        the public API
 *       LiveClock        simulated/: a clock that follows real time and can skip ahead, disks, networks
 *       MachineCluster   machines/: each has a disk and a process that can be killed, paused and restarted
 *
 * Clusters are independent of each other, in one process or in several. With `processes: true` the result is
 * a ProcessCluster, which runs each server in its own process. It has the same methods, except those that
 * need a simulated network or clock.
 *
 * If `signal` fires, the start still finishes. The call then stops the cluster and rejects with ABORTED.
 *
 * See docs/testing-your-app.md for a guide.
 */
export function startCluster(options?: TestClusterOptions & AbortOptions): Promise<TestCluster>;
export function startCluster(options: ProcessClusterOptions & AbortOptions): Promise<ProcessCluster>;
export async function startCluster({
  signal,
  ...options
}: (TestClusterOptions | ProcessClusterOptions) & AbortOptions = {}): Promise<TestCluster | ProcessCluster> {
  new CallAbort(signal).check();
  const cluster = await (options.processes === true ? ProcessCluster.start(options) : TestCluster.start(options));
  if (signal?.aborted !== true) return cluster;
  await cluster.stop();
  throw abortedError(signal.reason);
}

export type { Cluster, ClusterStore } from './cluster.js';
export type { ProcessCluster, ProcessClusterOptions } from './process_cluster.js';
export type { PartitionMember, TestCluster, TestClusterOptions } from './test_cluster.js';
export type { TestStoreOptions } from './store_labels.js';
