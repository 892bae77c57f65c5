import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync } from 'node:fs';
import { createServer, type Http2Server, type ServerHttp2Stream } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { prepareDataDirectory } from '../../../placement/group/member_directory.js';
import { bootstrapPosition, emptyConfState } from '../../../placement/group/placement_member.js';
import { writeState } from '../../../placement/group/placement_state_machine.js';
import { transportClusterId } from '../../../placement/placement_server.js';
import { ClusterState } from '../../../placement/state/cluster_state.js';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import { packageRoot } from '../../../src/base/package_root.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { DescribeStoreResponse } from '../../../src/gen/skerry/v1/placement_recovery.js';
import { frameMessage } from '../../../src/net/rpc/grpc_format.js';
import { openEngine } from '../../../src/storage/open_engine.js';
import { clusterId, Layout, type Shape } from './layout.js';
import type { LoopUse } from './loop_probe.js';
import { clusterVersion, ModelledStore } from './modelled_store.js';

export interface Member {
  readonly address: string;
  readonly child: ChildProcess;
  metrics: string;
}

/** Real placement processes with a prepared state and their usual timeouts, and modelled stores. */
export class LargeCluster implements Disposable {
  readonly members: Member[] = [];
  readonly stores: ModelledStore[] = [];
  /** The winner of each election. */
  readonly elected: Member[] = [];
  readonly #servers: Http2Server[] = [];

  get leader(): Member {
    return must(this.elected.at(-1), 'a leader');
  }

  async start(shape: Shape, memberCount: number): Promise<void> {
    const layout = new Layout(shape);
    const ports = await Promise.all(Array.from({ length: memberCount }, () => listen()));
    const list = ports.map(({ address }, at) => ({ memberId: at + 1, address }));
    const directory = mkdtempSync(join(tmpdir(), 'placement-'));
    const paths: string[] = [];
    for (const { memberId } of list) {
      const origin = { transportId: transportClusterId(list) };
      paths.push((await prepareDataDirectory(join(directory, `${memberId}`), memberId, origin)).enginePath);
    }
    const [first = '', ...others] = paths;
    const replicas = await writeRows(first, layout, await this.#buildState(shape), memberCount);
    for (const path of others) cpSync(first, path, { recursive: true });
    const addresses = list.map(({ address }) => address);
    this.stores.push(...replicas.map((held, at) => new ModelledStore(layout, at + 1, held, addresses)));
    for (const { server } of ports) server.close();
    const members = list.map(({ memberId, address }) => `${memberId}=${address}`).join();
    await Promise.all(
      list.map(({ memberId: id, address }) =>
        this.#spawn(address, ['--member-id', `${id}`, '--members', members, '--data-dir', join(directory, `${id}`)]),
      ),
    );
  }

  /** Returns the CPU time of all members and their longest stall since the last call. */
  async takeUse(): Promise<LoopUse> {
    const uses = await Promise.all(
      this.members.map(async ({ child }) => {
        child.send('take');
        return ((await once(child, 'message')) as [LoopUse])[0];
      }),
    );
    return {
      cpuMs: uses.reduce((sum, use) => sum + use.cpuMs, 0),
      stallMs: Math.max(...uses.map((use) => use.stallMs)),
      collectionMs: Math.max(...uses.map((use) => use.collectionMs)),
    };
  }

  killLeader(): void {
    for (const { child } of this.members.splice(this.members.indexOf(this.leader), 1)) child.kill('SIGKILL');
  }

  [Symbol.dispose](): void {
    for (const store of this.stores) store.stop();
    for (const { child } of this.members) child.kill('SIGKILL');
    for (const server of this.#servers) server.close();
  }

  async #buildState({ stores, shards, keyspaces, rateLimit }: Shape): Promise<ClusterState> {
    const state = new ClusterState();
    for (let storeId = 1; storeId <= stores; storeId++) {
      const { server, address } = await listen();
      this.#servers.push(server);
      const labels = Object.entries({ host: `h${storeId}`, zone: `z${storeId % 5}` }).map(([key, value]) => ({
        key,
        value,
      }));
      state.stores.put({ storeId, address, labels, state: 'up', version: '', engine: '', directoryId: `d${storeId}` });
    }
    const limits = rateLimit === 0 ? undefined : { storageBytes: 0, requestsPerSecond: rateLimit };
    const settings = { partitioning: Partitioning.RANGE, replicaCount: 3, initialShards: 1, limits };
    for (let keyspaceId = 1; keyspaceId <= keyspaces; keyspaceId++)
      state.keyspaces.put({ keyspaceId, name: `tenant-${keyspaceId}`, phase: 'ready', ...settings });
    const counters = { nextId: 4 * shards + 1, nextStoreId: stores + 1, nextKeyspaceId: keyspaces + 1 };
    state.restoreMeta({ ...state.metaRecord, clusterId, clusterVersion, ...counters });
    return state;
  }

  async #spawn(address: string, flags: readonly string[]): Promise<void> {
    const node = ['--import', new URL('loop_probe.js', import.meta.url).href];
    const args = [...node, join(packageRoot, 'bin', 'skerry-placement.js'), ...flags, '--exit-on-stdin-end'];
    const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'pipe', 'ipc'] });
    const member = { address, child, metrics: '' };
    this.members.push(member);
    createInterface({ input: must(child.stderr, 'a pipe') }).on('line', (line) => {
      if (line.includes('"leading the placement group"')) this.elected.push(member);
      if (/"fatal"|^[^{]/.test(line)) console.error(line);
    });
    const [ready] = (await once(createInterface({ input: must(child.stdout, 'a pipe') }), 'line')) as [string];
    member.metrics = (JSON.parse(ready) as { metrics: string }).metrics;
  }
}

/** A member asks a silent store for its generation, so each store has a port that responds. */
async function listen(): Promise<{ server: Http2Server; address: string }> {
  const reply = DescribeStoreResponse.encode(DescribeStoreResponse.fromPartial({ store: { clusterId } })).finish();
  const server = createServer().on('stream', (stream: ServerHttp2Stream) => {
    stream.on('error', () => stream.destroy()).respond({ ':status': 200 }, { waitForTrailers: true });
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': 0 })).resume();
    stream.end(frameMessage(Buffer.from(reply)));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { server, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

/** Writes the state and the shards, and returns the replicas of each store. */
async function writeRows(path: string, layout: Layout, state: ClusterState, members: number): Promise<number[][]> {
  const { stores, shards } = layout.shape;
  const replicas = Array.from({ length: stores }, (): number[] => []);
  const sizes = { cacheBytes: 2 ** 23, writeBufferBytes: 2 ** 25 };
  const engine = await openEngine({ binding: 'nxtedition', ...sizes, path, onFatal: console.error }, silentLogger);
  for (let from = 0; from < shards; from += 20_000) {
    const batch = engine.newBatch();
    for (let at = from; at < Math.min(shards, from + 20_000); at++) {
      // The key of a shard's row, as in placement/state/rows.ts.
      const key = Buffer.from('pd\0\0\0\0\0\0\0\0');
      key.writeUInt32BE(layout.shardId(at), 6);
      batch.put(key, layout.encodeShard(at));
      for (let n = 0; n < 3; n++) replicas[layout.storeOf(at, n) - 1]?.push(4 * at + n);
    }
    await engine.write(batch);
  }
  const voters = Array.from({ length: members }, (_, at) => at + 1);
  await writeState(engine, state, { ...bootstrapPosition, confState: { ...emptyConfState, voters } });
  await engine.close();
  return replicas;
}
