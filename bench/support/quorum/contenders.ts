import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { must } from '../../../src/base/assert.js';
import type * as Client from '../../../src/client/index.js';
import type * as Local from '../../../src/tools/local_cluster/local_cluster.js';
import { pause } from '../bench_cluster.js';
import { EtcdClient } from '../peers/etcd_client.js';
import { startEtcdTarget } from '../peers/etcd_target.js';
import { sumCpuUs } from '../process_meters.js';
import { scrape } from '../prometheus_text.js';

export type FaultSignal = 'SIGKILL' | 'SIGSTOP';

export interface Calls {
  get(key: number): Promise<unknown>;
  put(key: number): Promise<unknown>;
}

/** A system whose leader is about to fail. */
export interface Victim extends Calls {
  fail(signal: FaultSignal): Promise<void>;
  recover(signal: FaultSignal): Promise<void>;
}

export interface Contender extends Calls, AsyncDisposable {
  readonly name: string;
  /** The CPU time of all its servers so far, in microseconds. */
  serverCpuUs(): number;
  /** Returns NaN for a system that does not say. */
  countElections(): Promise<number>;
  prepareFault(round: number): Promise<Victim>;
}

const value = 'x'.repeat(254);
/** etcd drops the requests that a follower has passed to a failed leader, so its caller must repeat them. */
const etcdAttemptMs = 100;

/** Starts the cluster and the client of a built checkout. */
export async function startSkerry(
  name: string,
  root: string,
  shards: number,
  storeFlags: string[],
): Promise<Contender> {
  const load = (file: string): Promise<unknown> => import(pathToFileURL(join(root, 'dist/src', file)).href);
  const { startLocalCluster } = (await load('tools/local_cluster/local_cluster.js')) as typeof Local;
  const { connect } = (await load('client/index.js')) as typeof Client;
  const cluster = await startLocalCluster({ storeFlags });
  await cluster.createKeyspace('default', { shards });
  const kv = await connect({ ...cluster.connection, timeoutMs: 30_000 });
  const calls: Calls = { get: (key) => kv.get(['key', key]), put: (key) => kv.set(['key', key], value) };
  return {
    name,
    ...calls,
    serverCpuUs: () => sumCpuUs([...cluster.stores, ...cluster.placements]),
    async countElections() {
      const pages = await Promise.all(cluster.stores.map(({ ready }) => scrape(ready.metrics ?? '')));
      return pages.reduce((sum, page) => sum + (page.get('skerry_elections_started_total') ?? 0), 0);
    },
    async prepareFault(round) {
      const store = must(cluster.stores[round % cluster.stores.length], 'a store');
      await cluster.withAdmin((admin) => restoreLeaders(admin, must(store.ready.storeId, 'its id')));
      return {
        ...calls,
        fail: (signal) => store.kill(signal),
        recover: (signal) => (signal === 'SIGKILL' ? store.start() : store.kill('SIGCONT')),
      };
    },
    async [Symbol.asyncDispose]() {
      kv.raw.close();
      cluster.killNow();
      await cluster.stop();
    },
  };
}

/** Gives a store its third of the leaders again, without waiting for placement's scheduler. */
async function restoreLeaders(admin: Client.AdminClient, storeId: number): Promise<void> {
  for (let attempt = 0; attempt < 100; attempt++) {
    const routes = (await Array.fromAsync(admin.listShards('default'))).flatMap(({ route }) => route ?? []);
    const others = routes.filter(({ leaderStoreId }) => leaderStoreId !== storeId);
    const missing = Math.floor(routes.length / 3) - (routes.length - others.length);
    if (missing <= 0) return;
    const moved = others.toSorted(() => Math.random() - 0.5).slice(0, missing);
    // Placement refuses a shard that another operator is changing, which the next attempt makes up for.
    await Promise.allSettled(
      moved.map(({ shard }) => admin.transferLeader({ shardId: shard?.shardId ?? 0, storeId, wait: false })),
    );
    await pause(250);
  }
  throw new Error(`store ${storeId} did not get its leaders back`);
}

export async function startEtcd(): Promise<Contender> {
  const etcd = await startEtcdTarget();
  return {
    name: etcd.name,
    get: (key) => etcd.get(`key${key}`),
    put: (key) => etcd.put(`key${key}`, Buffer.from(value)),
    serverCpuUs: () => sumCpuUs(etcd.members),
    countElections: () => Promise.resolve(NaN),
    prepareFault: prepareEtcdFault,
    [Symbol.asyncDispose]: () => etcd.stop(),
  };
}

/** Each fault gets a new cluster. The client uses a follower, so that it need not fail over itself. */
async function prepareEtcdFault(): Promise<Victim> {
  const etcd = await startEtcdTarget();
  const leader = must(
    etcd.members.find(({ address }) => address === etcd.leaderAddress),
    'the leader',
  );
  const client = new EtcdClient(
    must(etcd.members.find((member) => member.pid !== leader.pid)?.address, 'a follower'),
    1,
  );
  return {
    get: (key) => repeatUntilDone(() => client.get(`key${key}`)),
    put: (key) => repeatUntilDone(() => client.put(`key${key}`, Buffer.from(value))),
    fail: (signal) => Promise.resolve(void process.kill(leader.pid, signal)),
    async recover() {
      client.close();
      etcd.killNow();
      await etcd.stop();
    },
  };
}

/** Starts attempts at intervals until one succeeds. The failure of the others is expected. */
async function repeatUntilDone(attempt: () => Promise<unknown>): Promise<void> {
  const done = Promise.withResolvers<unknown>();
  const start = (): void => void attempt().then(done.resolve, () => undefined);
  const timer = setInterval(start, etcdAttemptMs);
  start();
  await done.promise;
  clearInterval(timer);
}
