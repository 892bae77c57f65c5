import type { Test } from 'tap';
import { toCopyInfo } from '../../../src/client/admin/results.js';
import { plainRules } from '../../../placement/planning/rules/placement_rules.js';
import { must } from '../../../src/base/assert.js';
import { type AdminClient, SkerryClient, type CopyInfo } from '../../../src/client/index.js';
import { DashboardService, LookRequest } from '../../../src/gen/skerry/v1/dashboard.js';
import type { Moves } from '../../../src/model/dashboard_responses.js';
import { MachineCluster } from '../../../src/testing/machines/machine_cluster.js';
import { type VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { SimClock } from '../../sim/sim_clock.js';

const valueBytes = 64 * 1024;
export const shardBytes = 64 * valueBytes;
export const bytesPerS = 8 * valueBytes;
const pollMs = 200;
const pollsMax = 600;

/** Real stores and placement on virtual time, with a keyspace `orders` whose shards take 8 s to copy. */
export class CopyingCluster {
  readonly machines: MachineCluster;
  readonly clock: VirtualClock;
  readonly admin: AdminClient;

  constructor(machines: MachineCluster, admin: AdminClient) {
    this.machines = machines;
    this.clock = machines.clock;
    this.admin = admin;
  }

  static async start(t: Test, { shards = 1, stores = 4, placements = 1 } = {}): Promise<CopyingCluster> {
    const clock = new SimClock();
    const shape = { stores: stores + 1, placements, clockDrift: 0, syncMs: 1, diskBytes: 2 ** 30 };
    const machines = new MachineCluster(clock, shape, 1, {
      log: () => undefined,
      unexpected: (error) => t.error(error),
    });
    for (const machine of [...machines.placements, ...machines.stores.slice(0, stores)]) machine.boot();
    await clock.advance(5_000);
    const admin = await clock.resolve(machines.admin());
    const pauses = { 'pause.balancing': 'true', 'pause.splits': 'true', 'pause.merges': 'true' };
    await clock.resolve(admin.setSettings({ ...pauses, snapshot_bytes_per_second: String(bytesPerS) }));
    const prefixes = Array.from({ length: shards }, (_, at) => `${at}/`);
    await machines.createKeyspace('orders', { splitKeys: prefixes.slice(1) });
    const runtime = new VirtualRuntime(clock, 1);
    const connection = {
      placement: machines.environment.placementSeeds(),
      runtime,
      dial: machines.net.rpc.dial('client', runtime),
    };
    const client = await clock.resolve(SkerryClient.connect({ ...connection, keyspace: 'orders' }));
    for (const prefix of prefixes) {
      for (let n = 0; n < shardBytes / valueBytes; n++)
        await clock.resolve(client.set(`${prefix}${n}`, Buffer.alloc(valueBytes)));
    }
    client.close();
    // The stores measure the shards.
    await clock.advance(15_000);
    return new CopyingCluster(machines, admin);
  }

  run<T>(promise: Promise<T>): Promise<T> {
    return this.clock.resolve(promise);
  }

  async addStore(): Promise<void> {
    this.machines.stores.at(-1)?.boot();
    await this.clock.advance(3_000);
  }

  /** Replaces the placement leader by another member, which knows the leaders of the shards but not their sizes. */
  failOver(): void {
    const leader = this.machines.placements.find(({ member }) => (member?.leading ?? null) !== null);
    must(leader, 'a placement leader').kill();
    leader?.boot();
  }

  restartPlacement(): void {
    for (const machine of this.machines.placements) {
      machine.kill();
      machine.boot();
    }
  }

  /** Starts to move a follower of the first shard. */
  async move() {
    const { admin, machines } = this;
    const { view } = this.#work;
    const { shardId, replicas } = must([...view.state.shards.all()].at(-1), 'a shard');
    const holders = replicas.map(({ storeId }) => storeId);
    const sender = must(
      machines.stores.find(({ storeId }) => storeId === view.findLeader(shardId)?.leaderStoreId),
      'a leader',
    );
    const receiver = must(
      machines.stores.find(({ storeId }) => !holders.includes(storeId)),
      'a free store',
    );
    const fromStoreId = must(
      holders.find((storeId) => storeId !== sender.storeId),
      'a follower',
    );
    const { operatorId } = await this.run(
      admin.moveReplica({ shardId, fromStoreId, toStoreId: receiver.storeId, wait: false }),
    );
    const read = async () =>
      must(
        (await admin.listOperators({ history: true })).find((one) => one.operatorId === operatorId),
        'the operator',
      );
    return { sender, receiver, read, progress: async () => must((await read()).progress, 'progress') };
  }

  async setVoters(voters: number): Promise<void> {
    await this.run(this.admin.setKeyspacePolicy('orders', plainRules(voters)));
  }

  policyProgress(): Promise<CopyInfo> {
    const { monitor, view } = this.#work;
    const { keyspaceId } = must([...view.state.keyspaces.all()].at(-1), 'a keyspace');
    return Promise.resolve(must(toCopyInfo(monitor.copies.ofPolicy(keyspaceId)), 'progress'));
  }

  async movesPage(): Promise<Moves> {
    const { net, placements } = this.machines;
    const channel = net.rpc.dial('browser', new VirtualRuntime(this.clock, 1))(must(placements[0], 'a member').name);
    const { json } = await this.run(
      channel.unary(
        DashboardService.look,
        LookRequest.create({ page: 'moves', clusterId: this.#work.view.state.clusterId }),
        { timeoutMs: 5_000 },
      ),
    );
    return JSON.parse(json) as Moves;
  }

  async until<T>(read: () => Promise<T>, holds: (value: T) => boolean): Promise<T> {
    for (let polls = 0; ; polls++) {
      const value = await this.run(read());
      if (holds(value)) return value;
      if (polls === pollsMax) throw new Error(`${holds.toString()} does not hold for ${JSON.stringify(value)}`);
      await this.clock.advance(pollMs);
    }
  }

  /** Returns every reading until nothing is left to copy. */
  async record(read: () => Promise<CopyInfo>): Promise<CopyInfo[]> {
    const seen: CopyInfo[] = [];
    await this.until(read, (progress) => {
      seen.push(progress);
      return progress.state === 'done';
    });
    return seen;
  }

  get #work() {
    return must(this.machines.placements[0]?.member?.leading, 'a placement leader');
  }
}
