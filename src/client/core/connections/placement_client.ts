import { type Runtime, sleep, type TimerHandle } from '../../../base/runtime.js';
import type { Keyspace, ShardRoute, Store } from '../../../net/gen/skerry/v1/meta.js';
import {
  type GetClusterInfoResponse,
  type ListRoutesResponse,
  PlacementService,
  type WatchRoutesResponse,
} from '../../../net/gen/skerry/v1/placement.js';
import type { Dial } from '../../../net/rpc/channel.js';
import { backoffMs } from '../../../base/backoff.js';
import { clusterMismatch } from '../../../model/wire_errors.js';
import { currentWireVersion, valuesWireVersion } from '../../../net/wire/wire_version.js';
import { SkerryError } from '../../errors.js';
import { routesPageMax, retryDelays } from '../../limits.js';
import { toSkerryError } from '../router/retry_table.js';
import { PlacementMembers } from './placement_members.js';

/** The client's calls to the placement service. All of them are safe to retry. */

type Routes = Pick<ListRoutesResponse, 'routes' | 'stores'>;

interface WatchHandlers {
  /** `initialDone` is true once all routes that existed when the watch began have arrived. */
  changed(routes: readonly ShardRoute[], stores: readonly Store[], initialDone: boolean): void;
  /** Called at every attempt to subscribe after the keyspace was dropped. */
  dropped(): void;
}

/** The addresses, transport and credentials for the placement service. */
export interface PlacementOptions {
  readonly addresses: readonly string[];
  readonly runtime: Runtime;
  readonly dial: Dial;
  readonly token?: string | undefined;
  readonly clusterId?: number | undefined;
}

export class PlacementClient {
  readonly members: PlacementMembers;
  readonly clusterId: number;
  readonly #runtime: Runtime;
  readonly #reportsVersion: boolean;
  #activeVersion: number;
  #closed = false;
  #cancelWatch: (() => void) | null = null;

  private constructor(members: PlacementMembers, info: GetClusterInfoResponse, runtime: Runtime) {
    this.members = members;
    this.clusterId = info.clusterId;
    this.#reportsVersion = info.clusterVersion !== undefined;
    this.#activeVersion = info.clusterVersion?.active ?? 1;
    this.#runtime = runtime;
  }

  /** Finds the cluster, and waits until the deadline if it is not bootstrapped yet. @throws SkerryError */
  static async connect(
    { addresses, runtime, dial, token, clusterId }: PlacementOptions,
    deadlineMs: number,
  ): Promise<PlacementClient> {
    const members = new PlacementMembers(addresses, runtime, dial, token);
    try {
      return new PlacementClient(members, await findCluster(members, runtime, deadlineMs, clusterId), runtime);
    } catch (error) {
      members.close();
      throw error;
    }
  }

  /**
   * Rejects a cluster whose stores use wire version 1. They announce no version, would ignore the checks of a
   * write, and return values that this client would misread. Among the releases that report no cluster
   * version, only theirs has ListStoreAddresses.
   * @throws SkerryError FAILED_PRECONDITION
   */
  async checkWireVersion(deadlineMs: number): Promise<void> {
    if (this.#reportsVersion) return;
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- its presence identifies the release
    const probe = PlacementService.listStoreAddresses;
    if ((await this.members.tryCall(probe, { clusterId: this.clusterId }, deadlineMs)) === null) return;
    const versions = `the cluster uses wire version ${valuesWireVersion}, this client version ${currentWireVersion}`;
    throw new SkerryError('FAILED_PRECONDITION', `${versions}: upgrade the cluster (docs/upgrading.md)`, {
      details: { reason: 'VERSION_UNSUPPORTED' },
    });
  }

  /**
   * Returns the active cluster version. It never decreases, so a known version of `requested` or more
   * suffices.
   */
  async activeVersion(requested: number, deadlineMs: number): Promise<number> {
    if (this.#activeVersion >= requested) return this.#activeVersion;
    const info = await this.members.call(PlacementService.getClusterInfo, {}, { deadlineMs, repeatable: true });
    if (info.clusterId === this.clusterId)
      this.#activeVersion = Math.max(this.#activeVersion, info.clusterVersion?.active ?? 1);
    return this.#activeVersion;
  }

  async keyspace(name: string, deadlineMs: number, isRestore?: boolean): Promise<Keyspace> {
    const { keyspace } = await this.members.call(
      PlacementService.getKeyspace,
      { clusterId: this.clusterId, name, isRestore },
      { deadlineMs, repeatable: true },
    );
    if (keyspace === undefined) throw new SkerryError('INTERNAL', 'the placement service returned no keyspace');
    return keyspace;
  }

  /** Fetches all pages of the routes for [startKey, endKey). An empty bound means unbounded. */
  async listRoutes(keyspaceId: number, startKey: Buffer, endKey: Buffer, deadlineMs: number): Promise<Routes> {
    const all: Routes = { routes: [], stores: [] };
    let from: Uint8Array = startKey;
    for (;;) {
      const page = await this.members.call(
        PlacementService.listRoutes,
        { clusterId: this.clusterId, keyspaceId, startKey: from, endKey, limit: routesPageMax },
        { deadlineMs, repeatable: true },
      );
      all.routes.push(...page.routes);
      all.stores.push(...page.stores);
      const next = page.routes.at(-1)?.shard?.endKey;
      if (!page.more || next === undefined || next.length === 0) return all;
      from = next;
    }
  }

  /** Allocates a unique session id. If the response is lost, that id is simply never used. */
  async newSessionId(deadlineMs: number): Promise<number> {
    const { firstId } = await this.members.call(
      PlacementService.allocateIds,
      { clusterId: this.clusterId, count: 1, session: true },
      { deadlineMs, repeatable: true },
    );
    return firstId;
  }

  /** Subscribes to a keyspace's routes until close(). If a member fails, it resubscribes at the next one. */
  watchRoutes(keyspaceId: number, handlers: WatchHandlers): void {
    let failures = 0;
    let timer: TimerHandle | null = null;
    let cancelStream: (() => void) | null = null;
    let member = '';
    this.#cancelWatch = () => {
      timer?.cancel();
      cancelStream?.();
    };
    const resubscribe = (): void => {
      cancelStream = null;
      if (this.#closed) return;
      this.members.rotate(member);
      timer = this.#runtime.after(backoffMs(failures++, retryDelays, this.#runtime.random()), subscribe);
    };
    const subscribe = (): void => {
      member = this.members.current;
      const request = { clusterId: this.clusterId, keyspaceId };
      // An error response ends the stream, just like a lost connection.
      let rejected: (() => void) | null = null;
      const frame = (response: WatchRoutesResponse): void => {
        if (response.error !== undefined) {
          if (response.error.detail?.$case === 'keyspaceNotFound') handlers.dropped();
          rejected?.();
          return;
        }
        failures = 0;
        this.members.learn(response.memberList);
        handlers.changed(response.routes, response.stores, response.initialDone);
      };
      void this.members.stream(PlacementService.watchRoutes, request, { frame, closed: resubscribe }).then((stream) => {
        if (stream === null) {
          resubscribe();
          return;
        }
        cancelStream = () => stream.cancel();
        rejected = () => {
          stream.cancel();
          resubscribe();
        };
      });
    };
    subscribe();
  }

  close(): void {
    this.#closed = true;
    this.#cancelWatch?.();
    this.members.close();
  }
}

/** Discovers the cluster's id and members. If `expectedId` is set, members of other clusters are skipped. */
async function findCluster(
  members: PlacementMembers,
  runtime: Runtime,
  deadlineMs: number,
  expectedId?: number,
): Promise<GetClusterInfoResponse> {
  for (let attempt = 0; ; attempt++) {
    const info = await members.call(PlacementService.getClusterInfo, {}, { deadlineMs, repeatable: true });
    const isOther = expectedId !== undefined && info.clusterId !== expectedId;
    if (isOther) members.rotate(members.current);
    else members.learn(info.memberList);
    if (info.clusterId !== 0 && !isOther) return info;
    const pauseMs = backoffMs(attempt, retryDelays, runtime.random());
    if (runtime.nowMs() + pauseMs >= deadlineMs) {
      if (isOther) throw toSkerryError(clusterMismatch(expectedId, info.clusterId));
      throw new SkerryError('FAILED_PRECONDITION', 'the cluster is not bootstrapped yet: start its stores', {
        retryable: true,
        details: { reason: 'NOT_BOOTSTRAPPED' },
      });
    }
    await sleep(runtime, pauseMs);
  }
}
