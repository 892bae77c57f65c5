import { ProcessCluster, type ProcessClusterOptions } from './process_cluster.js';
import { TestCluster, type TestClusterOptions } from './test_cluster.js';

/**
 * A whole cluster for the tests of an application: `skerry/testing`.
 *
 *     const cluster = await startCluster(); // call cluster.stop() at the end
 *     const kv = await cluster.connect();
 *     await kv.set('greeting', 'hello', { expireIn: 60_000 });
 *     cluster.partition([1], [2, 3]);          // store 1 is alone
 *     await cluster.advance(60_000);           // the entry has expired
 *
 * Three stores and a placement member run in this process. They are the real servers with all of their code,
 * down to the engine, the disk, the network and the clock. These four are simulated, as in our own tests:
 *
 *     TestCluster        what users see
 *       LiveClock        simulated/: time that goes on by itself and can jump, disks, networks
 *       MachineCluster   machines/: a disk and a process each, which can be killed, stalled and started
 *
 * Several clusters in one process or in many know nothing of each other. ProcessCluster has the same methods
 * for servers in processes of their own, but for those that need a simulated world.
 *
 * docs/testing-your-app.md is for users.
 */
export function startCluster(options?: TestClusterOptions): Promise<TestCluster>;
export function startCluster(options: ProcessClusterOptions): Promise<ProcessCluster>;
export function startCluster(
  options: TestClusterOptions | ProcessClusterOptions = {},
): Promise<TestCluster | ProcessCluster> {
  return options.processes === true ? ProcessCluster.start(options) : TestCluster.start(options);
}

export type { Cluster, ClusterStore } from './cluster.js';
export type { ProcessCluster, ProcessClusterOptions } from './process_cluster.js';
export type { PartitionMember, TestCluster, TestClusterOptions } from './test_cluster.js';
