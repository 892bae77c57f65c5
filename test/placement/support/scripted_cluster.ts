import { assert, must } from '../../../src/base/assert.js';
import type { TypedError } from '../../../src/model/wire_errors.js';
import type { CreateKeyspaceRequest, CreateKeyspaceResponse, ShardStatus } from '../../../src/gen/skerry/v1/admin.js';
import { AdminService } from '../../../src/gen/skerry/v1/admin.js';
import type { Label } from '../../../src/gen/skerry/v1/meta.js';
import { Partitioning } from '../../../src/gen/skerry/v1/meta.js';
import { PlacementService } from '../../../src/gen/skerry/v1/placement.js';
import type { RpcChannel, RpcMethod } from '../../../src/net/rpc/channel.js';
import type { LeaderWorkSettings } from '../../../placement/leader/leader_work.js';
import type { PlacementMachine } from '../../../src/testing/machines/placement_machine.js';
import { PlacementGroup } from './placement_group.js';
import type { World } from './scripted_stores.js';
import { ScriptedStore } from './scripted_stores.js';
import { supportedVersions } from '../../../src/model/cluster_version.js';

interface Method<Request, Reply> extends RpcMethod<Request, Reply> {
  readonly requestDeserialize: (bytes: Buffer) => Request;
}

type Settings = Partial<LeaderWorkSettings>;

export const withoutBalance: Settings = { balanceBlocker: () => ({ kind: 'switchedOff' }) };

const pollMs = 50;
const pollsMax = 10_000;

/** Real placement members and scripted stores, on a virtual clock. */
export class ScriptedCluster {
  readonly group: PlacementGroup;
  readonly world: World;
  readonly stores: ScriptedStore[] = [];
  readonly #channels = new Map<string, RpcChannel>();

  constructor(group: PlacementGroup) {
    this.group = group;
    const { runtime } = group.clientOptions();
    const { clusterId } = group.memberOf(group.leader).state;
    this.world = { clusterId, runtime, shards: new Map(), stores: new Map() };
  }

  static async start(storeCount: number, settings: Settings = {}, members = 1): Promise<ScriptedCluster> {
    const cluster = new ScriptedCluster(await PlacementGroup.startEmpty(members, settings));
    // As for real stores, this call waits until the new cluster has its version.
    await cluster.call(PlacementService.bootstrap, {});
    for (let i = 1; i <= storeCount; i++) await cluster.addStore(`store-${i}`);
    return cluster;
  }

  get clusterId(): number {
    return this.world.clusterId;
  }

  /** Registers a store under this name and connects it. */
  async addStore(name: string, labels: Label[] = []): Promise<ScriptedStore> {
    const address = `${name}:1`;
    const request = { address, labels, engine: 'script', directoryId: name, supportedVersions };
    const { error, storeId } = await this.call(PlacementService.registerStore, request);
    assert(error === undefined, () => `refused: ${error?.message}`);
    const store = new ScriptedStore(this.world, storeId, address);
    store.connect(this.channel());
    this.stores.push(store);
    return store;
  }

  store(storeId: number): ScriptedStore {
    return must(this.world.stores.get(storeId), 'the store');
  }

  channel(machine: PlacementMachine = this.group.leader): RpcChannel {
    const { name } = machine;
    const channel = this.#channels.get(name) ?? this.group.clientOptions().dial(name);
    this.#channels.set(name, channel);
    return channel;
  }

  /** Calls a member, by default the leader. Omitted request fields have their default values. */
  call<Request extends object, Reply>(
    method: Method<Request, Reply>,
    part: Partial<Request>,
    machine?: PlacementMachine,
  ): Promise<Reply> {
    return this.group.clock.resolve(this.begin(method, part, machine));
  }

  /** Like call(), but does not advance the clock. */
  begin<Request extends object, Reply>(
    method: Method<Request, Reply>,
    part: Partial<Request>,
    machine?: PlacementMachine,
  ): Promise<Reply> {
    const request = { ...method.requestDeserialize(Buffer.alloc(0)), clusterId: this.clusterId, ...part };
    return this.channel(machine).unary(method, request, { timeoutMs: 30_000 });
  }

  /** Advances the clock until the condition holds. */
  async until(what: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    for (let polls = 0; !(await holds()); polls++) {
      if (polls === pollsMax) throw new Error(`never: ${what}`);
      await this.group.clock.advance(pollMs);
    }
  }

  /** A hash keyspace, unless the request says otherwise. Waits for all leaders. */
  createKeyspace(name: string, part: Partial<CreateKeyspaceRequest> = {}): Promise<CreateKeyspaceResponse> {
    const request = { name, partitioning: Partitioning.HASH, shards: 4, wait: true };
    return this.call(AdminService.createKeyspace, { ...request, ...part });
  }

  async shards(keyspace: string): Promise<ShardStatus[]> {
    return (await this.call(AdminService.listShards, { keyspace, limit: 10_000 })).shards;
  }
}

/** Returns the kind of an error, followed by its reason if it has one. */
export function reasonOf(error: TypedError | undefined): string {
  const detail = error?.detail;
  if (detail === undefined) return 'none';
  return 'reason' in detail.value ? `${detail.$case} ${detail.value.reason}` : detail.$case;
}
