import type { Runtime, TimerHandle } from '../../src/base/runtime.js';
import type { MemberList } from '../../src/gen/skerry/v1/members.js';
import type { ShardRoute } from '../../src/gen/skerry/v1/meta.js';
import type { WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import type { LeaderTable } from '../view/leader_table.js';
import * as limits from '../limits.js';
import type { PacedWork, Steps } from '../paced_work.js';
import { buildRoute, storeToWire } from '../calls/convert.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { ShardRecord } from '../state/state_records.js';
import { ListingPage } from './route_listing.js';
import { keyspaceNotFound } from '../../src/model/wire_errors.js';

/** The output stream of a watcher. */
export interface WatchSink {
  /** Returns false to apply backpressure: no more frames are written until the watcher's drained(). */
  write(frame: WatchRoutesResponse): boolean;
  end(): void;
  /** Whether the watcher is still authorized after the access rules changed. The default is true. */
  isStillAuthorized?(): boolean;
}

export interface Watcher {
  drained(): void;
  close(): void;
}

interface WatcherState {
  /** The keyspace to watch, or 0 for all keyspaces. */
  readonly keyspaceId: number;
  /** True for another member's mirror, which only the leader serves. */
  readonly mirror: boolean;
  readonly sink: WatchSink;
  /** While the keyspace has more shards than this, the watcher gets no routes. */
  readonly shardsMax: number;
  isOnDemand: boolean;
  /** True until the watcher has been told of a change of `isOnDemand`. */
  modeDue: boolean;
  /** The next page of the listing, or null once the listing is complete. */
  page: ListingPage | null;
  readonly dirtyShards: Set<number>;
  readonly dirtyStores: Set<number>;
  /** True until the watcher has been sent the current list of placement members. */
  membersDue: boolean;
  isQueued: boolean;
  blocked: boolean;
  closed: boolean;
}

/** A listing that the watchers of a keyspace share if they subscribe at about the same time. */
interface SharedListing {
  readonly first: ListingPage;
  /** The shards that have changed since it began. A watcher gets their routes after the listing. */
  readonly changed: Set<number>;
  readonly expiry: TimerHandle;
}

interface RouteFeedOptions {
  readonly runtime: Runtime;
  readonly paced: PacedWork;
  readonly state: () => ClusterState;
  readonly leaders: LeaderTable;
  readonly memberList: () => MemberList;
  readonly hasSpareCapacity?: (() => boolean) | undefined;
}

/**
 * Streams routes to watchers: first a full listing, then the changes, once per event-loop iteration. The
 * backlog of a slow watcher is a set of shard ids rather than a queue of frames, so several changes of one
 * shard are coalesced. A watcher that fetches the routes of a large keyspace on demand gets only the stores
 * and the members.
 */
export class RouteFeed {
  readonly #watchers = new Set<WatcherState>();
  /** The watchers that get routes, by keyspace. */
  readonly #subscribers = new Map<number, Set<WatcherState>>();
  readonly #listings = new Map<number, SharedListing>();
  #isFlushScheduled = false;
  /** When the watcher that was rejected last should retry. */
  #lastRetryMs = 0;
  readonly #options: RouteFeedOptions;

  constructor(options: RouteFeedOptions) {
    this.#options = options;
  }

  get size(): number {
    return this.#watchers.size;
  }

  /** Returns null if there are too many watchers. Mirrors need no spare capacity. */
  watch(keyspaceId: number, mirror: boolean, sink: WatchSink, shardsMax = Infinity): Watcher | null {
    const { size } = this.#watchers;
    if (
      size >= limits.watchersMax ||
      (size >= limits.watchersMin && !mirror && this.#options.hasSpareCapacity?.() !== true)
    )
      return null;
    const watcher: WatcherState = {
      keyspaceId,
      mirror,
      sink,
      shardsMax,
      isOnDemand: false,
      modeDue: false,
      page: null,
      dirtyShards: new Set(),
      dirtyStores: new Set([...this.#options.state().stores.all()].map((s) => s.storeId)),
      membersDue: true,
      isQueued: false,
      blocked: false,
      closed: false,
    };
    this.#watchers.add(watcher);
    this.#review(watcher);
    if (!watcher.closed && !watcher.isOnDemand) this.#beginListing(watcher);
    this.#enqueue(watcher);
    return {
      drained: () => {
        watcher.blocked = false;
        this.#review(watcher);
        this.#enqueue(watcher);
      },
      close: () => this.#close(watcher),
    };
  }

  /** Returns when a rejected watcher should retry, in milliseconds. It grows with the number of them. */
  nextRetryDelayMs(): number {
    const { firstMs, stepMs, maxMs } = limits.watcherRetryDelays;
    const nowMs = this.#options.runtime.nowMs();
    const delayMs = Math.min(maxMs, Math.max(firstMs, this.#lastRetryMs + stepMs - nowMs));
    this.#lastRetryMs = nowMs + delayMs;
    return Math.round(delayMs);
  }

  routeChanged(shardId: number): void {
    for (const watcher of this.#subscribers.get(0) ?? []) watcher.dirtyShards.add(shardId);
    // The route of a shard that was merged away is replaced by that of its neighbor.
    const keyspaceId = this.#options.state().shards.get(shardId)?.keyspaceId;
    if (keyspaceId !== undefined) {
      for (const watcher of this.#subscribers.get(keyspaceId) ?? []) watcher.dirtyShards.add(shardId);
      const changes = this.#listings.get(keyspaceId)?.changed.add(shardId).size ?? 0;
      if (changes > limits.sharedListingChangesMax) this.#stopSharing(keyspaceId);
    }
    this.#scheduleFlush();
  }

  storeChanged(storeId: number): void {
    for (const watcher of this.#watchers) watcher.dirtyStores.add(storeId);
    this.#scheduleFlush();
  }

  membersChanged(): void {
    for (const watcher of this.#watchers) watcher.membersDue = true;
    this.#scheduleFlush();
  }

  accessChanged(): void {
    for (const watcher of [...this.#watchers]) if (watcher.sink.isStillAuthorized?.() === false) this.#end(watcher);
  }

  /** Closes all streams. The watchers must subscribe again, because any route may have changed. */
  endAll(): void {
    for (const keyspaceId of [...this.#listings.keys()]) this.#stopSharing(keyspaceId);
    for (const watcher of [...this.#watchers]) this.#end(watcher);
  }

  /** Closes the streams of mirrors when this member stops leading, so that they move to the new leader. */
  endMemberSubscriptions(): void {
    for (const watcher of [...this.#watchers]) if (watcher.mirror) this.#end(watcher);
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled || this.#watchers.size === 0) return;
    this.#isFlushScheduled = true;
    this.#options.runtime.nextTurn(() => {
      this.#isFlushScheduled = false;
      for (const watcher of this.#watchers) {
        this.#review(watcher);
        this.#enqueue(watcher);
      }
    });
  }

  /** Ends a watcher that cannot continue, or adapts it to the size of its keyspace. */
  #review(watcher: WatcherState): void {
    if (watcher.closed) return;
    const { keyspaceId, shardsMax } = watcher;
    const state = this.#options.state();
    if (state.wasDropped(keyspaceId)) {
      const error = keyspaceNotFound('', keyspaceId);
      watcher.sink.write({ error, routes: [], stores: [], initialDone: false, memberList: undefined });
      this.#end(watcher);
      return;
    }
    if (watcher.dirtyShards.size > limits.watcherBacklogMax) {
      this.#end(watcher);
      return;
    }
    // The two thresholds differ, so that splits and merges around one of them do not repeat the listing.
    const isLarge = state.shards.countShards(keyspaceId) > (watcher.isOnDemand ? shardsMax / 2 : shardsMax);
    if (isLarge !== watcher.isOnDemand) {
      watcher.isOnDemand = isLarge;
      watcher.modeDue = true;
      if (isLarge) this.#unsubscribe(watcher);
      else this.#beginListing(watcher);
    }
  }

  #beginListing(watcher: WatcherState): void {
    const { keyspaceId } = watcher;
    const { shards } = this.#options.state();
    this.#subscribers.set(keyspaceId, (this.#subscribers.get(keyspaceId) ?? new Set<WatcherState>()).add(watcher));
    let shared = this.#listings.get(keyspaceId);
    if (shared === undefined && shards.countShards(keyspaceId) > limits.routesPerFrameMax) {
      const expiry = this.#options.runtime.after(limits.sharedListingMs, () => this.#stopSharing(keyspaceId));
      shared = { first: ListingPage.first(shards, keyspaceId), changed: new Set(), expiry };
      this.#listings.set(keyspaceId, shared);
    }
    watcher.page = shared?.first ?? ListingPage.first(shards, keyspaceId);
    for (const shardId of shared?.changed ?? []) watcher.dirtyShards.add(shardId);
  }

  #stopSharing(keyspaceId: number): void {
    this.#listings.get(keyspaceId)?.expiry.cancel();
    this.#listings.delete(keyspaceId);
  }

  #unsubscribe(watcher: WatcherState): void {
    const subscribers = this.#subscribers.get(watcher.keyspaceId);
    subscribers?.delete(watcher);
    if (subscribers?.size === 0) this.#subscribers.delete(watcher.keyspaceId);
    watcher.page = null;
    watcher.dirtyShards.clear();
  }

  #enqueue(watcher: WatcherState): void {
    if (watcher.isQueued || watcher.blocked || !hasPending(watcher)) return;
    watcher.isQueued = true;
    this.#options.paced.start('routes', this.#sendFrame(watcher));
  }

  /** A watcher queues again for each frame, so that a long listing does not delay the other watchers. */
  *#sendFrame(watcher: WatcherState): Steps {
    if (watcher.closed) return;
    const stores = watcher.dirtyStores.size;
    const isShared = watcher.page?.isBuilt === true && !watcher.membersDue && stores === 0;
    const frame = this.#nextFrame(watcher);
    if (frame !== null) watcher.blocked = !watcher.sink.write(frame);
    watcher.isQueued = false;
    this.#enqueue(watcher);
    yield limits.frameCostRoutes + stores + (frame?.routes.length ?? 0) * (isShared ? limits.sharedRouteCost : 1);
  }

  /** Returns null if none of the pending changes is visible to the watcher. */
  #nextFrame(watcher: WatcherState): WatchRoutesResponse | null {
    const frame = watcher.page === null ? this.#takeChanges(watcher) : this.#takePage(watcher, watcher.page);
    if (watcher.dirtyStores.size === 0 && !watcher.membersDue && !watcher.modeDue) {
      return frame.routes.length > 0 || frame.initialDone ? frame : null;
    }
    const state = this.#options.state();
    const stores = [...watcher.dirtyStores].flatMap((storeId) => state.stores.get(storeId) ?? []);
    const own = { ...frame, stores: stores.map((store) => storeToWire(store, state, null)) };
    if (watcher.membersDue) own.memberList = this.#options.memberList();
    if (watcher.modeDue) {
      own.onDemand = watcher.isOnDemand;
      own.initialDone ||= watcher.isOnDemand;
    }
    watcher.dirtyStores.clear();
    watcher.membersDue = watcher.modeDue = false;
    return own;
  }

  #takePage(watcher: WatcherState, page: ListingPage): WatchRoutesResponse {
    const frame = page.read((shards) => this.#toRoutes(shards));
    watcher.page = page.next;
    return frame;
  }

  #takeChanges({ dirtyShards }: WatcherState): WatchRoutesResponse {
    const table = this.#options.state().shards;
    const shards: ShardRecord[] = [];
    for (const shardId of dirtyShards) {
      if (shards.length === limits.routesPerFrameMax) break;
      dirtyShards.delete(shardId);
      const shard = table.get(shardId);
      if (shard !== undefined) shards.push(shard);
    }
    return { error: undefined, routes: this.#toRoutes(shards), stores: [], initialDone: false, memberList: undefined };
  }

  /** The shards of a keyspace in planning are not visible yet. */
  #toRoutes(shards: readonly ShardRecord[]): ShardRoute[] {
    const { keyspaces } = this.#options.state();
    return shards
      .filter(({ keyspaceId }) => keyspaces.get(keyspaceId)?.phase !== 'planning')
      .map((shard) => buildRoute(shard, this.#options.leaders));
  }

  #end(watcher: WatcherState): void {
    this.#close(watcher);
    watcher.sink.end();
  }

  #close(watcher: WatcherState): void {
    watcher.closed = true;
    this.#watchers.delete(watcher);
    this.#unsubscribe(watcher);
  }
}

function hasPending({ page, dirtyShards, dirtyStores, membersDue, modeDue }: WatcherState): boolean {
  return page !== null || dirtyShards.size > 0 || dirtyStores.size > 0 || membersDue || modeDue;
}
