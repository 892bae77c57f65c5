import { must } from '../../../base/assert.js';
import { placementCallTimeoutMs } from '../../../base/limits.js';
import { keyAfter, type KeySpan } from '../../../model/encoded_key.js';
import type { Runtime, TimerHandle } from '../../../base/runtime.js';
import type { Keyspace } from '../../../gen/skerry/v1/meta.js';
import {
  type GetClusterInfoResponse,
  type GetKeyspaceRequest,
  type ListRoutesResponse,
  PlacementService,
  type WatchRoutesResponse,
} from '../../../gen/skerry/v1/placement.js';
import type { Dial } from '../../../net/rpc/channel.js';
import { backoffMs } from '../../../base/backoff.js';
import { supportedVersions } from '../../../model/cluster_version.js';
import { clusterMismatch } from '../../../model/wire_errors.js';
import { hasErrorCode, SkerryError } from '../../errors.js';
import { confirmedLookupMs, lookupKeysMax, memberConnectMs, routesPageMax, retryDelays } from '../../limits.js';
import { toSkerryError } from '../router/retry_table.js';
import { PlacementMembers } from './placement_members.js';
import { CallAbort } from '../call_abort.js';
import { ClusterTime } from '../cluster_time.js';

/** The client's calls to the placement service. All of them are safe to retry. */

export type Routes = Pick<ListRoutesResponse, 'routes' | 'stores'>;

interface WatchHandlers {
  changed(frame: WatchRoutesResponse): void;
  /** Called when a member has no capacity for the subscription. */
  rejected(): void;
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
  readonly time: ClusterTime;
  readonly #runtime: Runtime;
  #closed = false;
  #cancelWatch: (() => void) | null = null;

  private constructor(members: PlacementMembers, info: GetClusterInfoResponse, runtime: Runtime) {
    this.members = members;
    this.clusterId = info.clusterId;
    this.time = new ClusterTime(runtime);
    if (info.timeMs !== undefined) this.time.startAt(info.timeMs);
    this.#runtime = runtime;
  }

  /** Finds the cluster, and waits until the deadline if it is not bootstrapped yet. @throws SkerryError */
  static async connect(
    { addresses, runtime, dial, token, clusterId }: PlacementOptions,
    deadlineMs: number,
    abort = new CallAbort(),
  ): Promise<PlacementClient> {
    const members = new PlacementMembers(addresses, runtime, dial, token);
    try {
      return new PlacementClient(members, await findCluster(members, runtime, deadlineMs, abort, clusterId), runtime);
    } catch (error) {
      members.close();
      throw error;
    }
  }

  /** A member that lags may still know a dropped keyspace, so its response counts only if no quorum is found. */
  async keyspace(name: string, deadlineMs: number, isRestore?: boolean, abort?: CallAbort): Promise<Keyspace> {
    const request = { clusterId: this.clusterId, name, isRestore };
    const unconfirmed = await this.#getKeyspace(request, deadlineMs, abort);
    const responder = this.members.current;
    const nowMs = this.#runtime.nowMs();
    try {
      const soonMs = nowMs + Math.min(confirmedLookupMs, (deadlineMs - nowMs) / 2);
      return await this.#getKeyspace({ ...request, linearizable: true }, soonMs, abort);
    } catch (error) {
      if (!hasErrorCode(error, 'PLACEMENT_UNAVAILABLE')) throw error;
      this.members.redirect(responder);
      return unconfirmed;
    }
  }

  async #getKeyspace(request: GetKeyspaceRequest, deadlineMs: number, abort?: CallAbort): Promise<Keyspace> {
    const { keyspace } = await this.members
      .call(PlacementService.getKeyspace, request, { deadlineMs, repeatable: true, abort })
      .catch((error: unknown) => {
        throw request.name === 'default' ? explainFirstUse(error) : error;
      });
    if (keyspace === undefined) throw new SkerryError('INTERNAL', 'the placement service returned no keyspace');
    return keyspace;
  }

  /** Fetches the first page of the routes of a span. With `keys`, it asks only for their routes. */
  listRoutes(keyspaceId: number, span: KeySpan, deadlineMs: number, keys: Buffer[] = []): Promise<ListRoutesResponse> {
    const { startKey, endKey } = span;
    return this.members.call(
      PlacementService.listRoutes,
      { clusterId: this.clusterId, keyspaceId, startKey, endKey, limit: routesPageMax, keys, partialLimit: 0 },
      { deadlineMs, repeatable: true },
    );
  }

  /** Yields the routes of encoded keys, which are in ascending order. A page may end before the last key. */
  async *findRoutes(keyspaceId: number, sortedKeys: readonly Buffer[]): AsyncGenerator<Routes, void, undefined> {
    for (let at = 0; at < sortedKeys.length;) {
      const keys = sortedKeys.slice(at, at + lookupKeysMax);
      const span = { startKey: must(keys[0], 'a key'), endKey: keyAfter(must(keys.at(-1), 'a key')) };
      const page = await this.listRoutes(keyspaceId, span, this.#runtime.nowMs() + placementCallTimeoutMs, keys);
      yield page;
      const end = page.routes.at(-1)?.shard?.endKey;
      if (end?.length === 0) return;
      at += page.more ? 1 : keys.length;
      while (end !== undefined && (sortedKeys[at]?.compare(end) ?? 0) < 0) at++;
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

  /**
   * Subscribes to a keyspace's routes until close(). If a member fails, it resubscribes at the next one. No
   * routes arrive while the keyspace has more than `shardsMax` shards.
   */
  watchRoutes(keyspaceId: number, shardsMax: number | undefined, handlers: WatchHandlers): void {
    let failures = 0;
    let timer: TimerHandle | null = null;
    let cancelStream: (() => void) | null = null;
    let member = '';
    this.#cancelWatch = () => {
      timer?.cancel();
      cancelStream?.();
    };
    const resubscribe = (retryAfterMs = 0): void => {
      cancelStream = null;
      if (this.#closed) return;
      this.members.advancePast(member);
      const random = this.#runtime.random();
      const pauseMs = Math.max(backoffMs(failures++, retryDelays, random), retryAfterMs * (1 + random / 4));
      timer = this.#runtime.after(pauseMs, subscribe);
    };
    const subscribe = (): void => {
      member = this.members.current;
      const request = { clusterId: this.clusterId, keyspaceId, shardsMax };
      // An error response ends the stream, just like a lost connection.
      let rejected: (() => void) | null = null;
      let retryAfterMs = 0;
      const closed = (): void => resubscribe(retryAfterMs);
      const frame = (response: WatchRoutesResponse): void => {
        if (response.error !== undefined) {
          const { detail } = response.error;
          if (detail?.$case === 'keyspaceNotFound') handlers.dropped();
          if (detail?.$case === 'serverIsBusy') {
            retryAfterMs = detail.value.retryAfterMs;
            handlers.rejected();
          }
          rejected?.();
          return;
        }
        failures = 0;
        this.members.learn(response.memberList);
        handlers.changed(response);
      };
      void this.members.stream(PlacementService.watchRoutes, request, { frame, closed }).then((stream) => {
        if (stream === null) {
          resubscribe();
          return;
        }
        cancelStream = () => stream.cancel();
        rejected = () => {
          stream.cancel();
          closed();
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
  abort: CallAbort,
  expectedId?: number,
): Promise<GetClusterInfoResponse> {
  let reason: SkerryError | null = null;
  for (let attempt = 0; ; attempt++) {
    const isLate = deadlineMs - runtime.nowMs() < memberConnectMs;
    let info: GetClusterInfoResponse;
    try {
      info = await members.call(PlacementService.getClusterInfo, {}, { deadlineMs, repeatable: true, abort });
    } catch (error) {
      // An attempt that the deadline cuts short must not hide what placement has already said.
      throw reason !== null && isLate && hasErrorCode(error, 'PLACEMENT_UNAVAILABLE') ? reason : error;
    }
    const isOther = expectedId !== undefined && info.clusterId !== expectedId;
    if (isOther) members.advancePast(members.current);
    else members.learn(info.memberList);
    if (isOther) reason = toSkerryError(clusterMismatch(expectedId, info.clusterId));
    else if (info.clusterId === 0) reason = notBootstrappedError();
    else if ((info.clusterVersion?.active ?? 0) >= supportedVersions.min) return info;
    else {
      reason = oldClusterError(info);
      // A member that supports the version may be about to reach it, or may lag behind the others.
      if ((info.supportedVersions?.max ?? 0) < supportedVersions.min) throw reason;
      members.advancePast(members.current);
    }
    const pauseMs = backoffMs(attempt, retryDelays, runtime.random());
    if (runtime.nowMs() + pauseMs >= deadlineMs) throw reason;
    await abort.sleep(runtime, pauseMs);
  }
}

function oldClusterError({ clusterVersion }: GetClusterInfoResponse): SkerryError {
  const version = clusterVersion?.active ?? 1;
  const problem = `the cluster has version ${version}, but this client needs ${supportedVersions.min}`;
  return new SkerryError('FAILED_PRECONDITION', `${problem}: upgrade the servers first (docs/upgrading.md)`, {
    details: { reason: 'VERSION_UNSUPPORTED' },
  });
}

function notBootstrappedError(): SkerryError {
  return new SkerryError('FAILED_PRECONDITION', 'the cluster is not bootstrapped yet: start its stores', {
    retryable: true,
    details: { reason: 'NOT_BOOTSTRAPPED' },
  });
}

/** Placement does not respond while it waits for the stores on which to create the keyspace `default`. */
function explainFirstUse(error: unknown): unknown {
  if (!(error instanceof SkerryError) || error.code !== 'PLACEMENT_UNAVAILABLE') return error;
  const cause = 'if they are, placement may be waiting for enough stores to create the keyspace default';
  const remedy = 'start three stores, or run `skerry keyspace create default --replicas 1`';
  const { code, message, retryable, details } = error;
  return new SkerryError(code, `${message}; ${cause}: ${remedy}`, { cause: error, retryable, details });
}
