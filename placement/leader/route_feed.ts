import type { Runtime } from '../../src/base/runtime.js';
import type { MemberList } from '../../src/net/gen/skerry/v1/members.js';
import type { WatchRoutesResponse } from '../../src/net/gen/skerry/v1/placement.js';
import type { LeaderTable } from '../view/leader_table.js';
import { routesPerFrameMax, watcherBacklogMax, watchersMax } from '../limits.js';
import { buildRoute, storeToWire } from '../services/convert.js';
import type { ClusterState } from '../state/cluster_state.js';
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
  /** The remainder of the initial listing, or null once it is complete. */
  listing: IterableIterator<number> | null;
  readonly dirtyShards: Set<number>;
  readonly dirtyStores: Set<number>;
  /** True until the watcher has been sent the current list of placement members. */
  membersDue: boolean;
  blocked: boolean;
  closed: boolean;
}

/**
 * Streams routes to watchers: first a full listing, then the changes, once per event-loop iteration. The
 * backlog of a slow watcher is a set of shard ids rather than a queue of frames, so several changes of one
 * shard are coalesced.
 */
export class RouteFeed {
  readonly #watchers = new Set<WatcherState>();
  #flushPending = false;
  readonly #runtime: Runtime;
  readonly #state: () => ClusterState;
  readonly #leaders: LeaderTable;
  readonly #memberList: () => MemberList;

  constructor(runtime: Runtime, state: () => ClusterState, leaders: LeaderTable, memberList: () => MemberList) {
    this.#runtime = runtime;
    this.#state = state;
    this.#leaders = leaders;
    this.#memberList = memberList;
  }

  get size(): number {
    return this.#watchers.size;
  }

  /** Returns null if there are too many watchers. */
  watch(keyspaceId: number, mirror: boolean, sink: WatchSink): Watcher | null {
    if (this.#watchers.size >= watchersMax) return null;
    const state = this.#state();
    const ids = [...state.shards.all()]
      .filter((s) => keyspaceId === 0 || s.keyspaceId === keyspaceId)
      .map((s) => s.shardId);
    const watcher: WatcherState = {
      keyspaceId,
      mirror,
      sink,
      listing: ids.values(),
      dirtyShards: new Set(),
      dirtyStores: new Set([...state.stores.all()].map((s) => s.storeId)),
      membersDue: true,
      blocked: false,
      closed: false,
    };
    this.#watchers.add(watcher);
    this.#pump(watcher);
    return {
      drained: () => {
        watcher.blocked = false;
        this.#pump(watcher);
      },
      close: () => this.#close(watcher),
    };
  }

  routeChanged(shardId: number): void {
    for (const watcher of this.#watchers) watcher.dirtyShards.add(shardId);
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
    for (const watcher of [...this.#watchers]) this.#end(watcher);
  }

  /** Closes the streams of mirrors when this member stops leading, so that they move to the new leader. */
  endMirrors(): void {
    for (const watcher of [...this.#watchers]) if (watcher.mirror) this.#end(watcher);
  }

  #scheduleFlush(): void {
    if (this.#flushPending || this.#watchers.size === 0) return;
    this.#flushPending = true;
    this.#runtime.nextTurn(() => {
      this.#flushPending = false;
      for (const watcher of [...this.#watchers]) this.#pump(watcher);
    });
  }

  #pump(watcher: WatcherState): void {
    const { keyspaceId } = watcher;
    if (!watcher.closed && this.#state().wasDropped(keyspaceId)) {
      const error = keyspaceNotFound('', keyspaceId);
      watcher.sink.write({ error, routes: [], stores: [], initialDone: false, memberList: undefined });
      this.#end(watcher);
      return;
    }
    if (watcher.dirtyShards.size > watcherBacklogMax) {
      this.#end(watcher);
      return;
    }
    while (!watcher.closed && !watcher.blocked) {
      const frame =
        watcher.listing === null ? this.#changes(watcher) : this.#buildListingFrame(watcher, watcher.listing);
      if (frame === null) return;
      watcher.blocked = !watcher.sink.write(frame);
    }
  }

  #buildListingFrame(watcher: WatcherState, rest: IterableIterator<number>): WatchRoutesResponse {
    const ids: number[] = [];
    let initialDone = false;
    while (ids.length < routesPerFrameMax) {
      const next = rest.next();
      if (next.done === true) {
        initialDone = true;
        watcher.listing = null;
        break;
      }
      // The listing contains the shard's current route, so an earlier change need not be sent.
      watcher.dirtyShards.delete(next.value);
      ids.push(next.value);
    }
    return this.#frame(watcher, ids, initialDone);
  }

  #changes(watcher: WatcherState): WatchRoutesResponse | null {
    if (watcher.dirtyShards.size === 0 && watcher.dirtyStores.size === 0 && !watcher.membersDue) return null;
    const ids: number[] = [];
    for (const shardId of watcher.dirtyShards) {
      if (ids.length === routesPerFrameMax) break;
      ids.push(shardId);
    }
    for (const shardId of ids) watcher.dirtyShards.delete(shardId);
    const frame = this.#frame(watcher, ids, false);
    // The frame is empty if none of the changes concerns this watcher's keyspace.
    const isEmpty = frame.routes.length === 0 && frame.stores.length === 0 && frame.memberList === undefined;
    return isEmpty ? this.#changes(watcher) : frame;
  }

  #frame(watcher: WatcherState, shardIds: readonly number[], initialDone: boolean): WatchRoutesResponse {
    const state = this.#state();
    const memberList = watcher.membersDue ? this.#memberList() : undefined;
    watcher.membersDue = false;
    const frame: WatchRoutesResponse = { error: undefined, routes: [], stores: [], initialDone, memberList };
    for (const shardId of shardIds) {
      const shard = state.shards.get(shardId);
      if (shard === undefined || (watcher.keyspaceId !== 0 && shard.keyspaceId !== watcher.keyspaceId)) continue;
      // Shards of a keyspace in planning are not visible yet.
      if (state.keyspaces.get(shard.keyspaceId)?.phase !== 'planning')
        frame.routes.push(buildRoute(shard, this.#leaders));
    }
    for (const storeId of watcher.dirtyStores) {
      const store = state.stores.get(storeId);
      if (store !== undefined) frame.stores.push(storeToWire(store, state, null));
    }
    watcher.dirtyStores.clear();
    return frame;
  }

  #end(watcher: WatcherState): void {
    this.#close(watcher);
    watcher.sink.end();
  }

  #close(watcher: WatcherState): void {
    watcher.closed = true;
    this.#watchers.delete(watcher);
  }
}
