import type { ShardRoute } from '../../src/gen/skerry/v1/meta.js';
import { PlacementService, type WatchRoutesResponse } from '../../src/gen/skerry/v1/placement.js';
import { routesPerFrameMax } from '../limits.js';
import type { ShardTable } from '../state/tables/shard_table.js';
import type { ShardRecord } from '../state/state_records.js';

/** The encoding of each page's frame, or null until the frame is first sent. */
const encodedFrames = new WeakMap<WatchRoutesResponse, Buffer | null>();

/** Serializes a frame of WatchRoutes. The frame of a page is encoded once for all watchers. */
export function encodeRouteFrame(frame: WatchRoutesResponse): Buffer {
  const known = encodedFrames.get(frame);
  const bytes = known ?? PlacementService.watchRoutes.responseSerialize(frame);
  if (known === null) encodedFrames.set(frame, bytes);
  return bytes;
}

/** Returns the shards of the next page. */
type PageSource = () => { readonly shards: readonly ShardRecord[]; readonly isLast: boolean };

/**
 * One frame of a listing of routes, which is built when the first watcher needs it. A page refers only to the
 * next one, so the pages that every watcher has passed are garbage.
 */
export class ListingPage {
  readonly #source: PageSource;
  #frame: WatchRoutesResponse | null = null;
  /** The following page. It is null for the last page, and until this one has been read. */
  next: ListingPage | null = null;

  /** Starts a listing of one keyspace, or of all keyspaces if the id is 0. */
  static first(table: ShardTable, keyspaceId: number): ListingPage {
    return new ListingPage(keyspaceId === 0 ? pagesOfAll(table) : pagesInKeyOrder(table, keyspaceId));
  }

  private constructor(source: PageSource) {
    this.#source = source;
  }

  get isBuilt(): boolean {
    return this.#frame !== null;
  }

  /** The result must not be modified. */
  read(toRoutes: (shards: readonly ShardRecord[]) => ShardRoute[]): WatchRoutesResponse {
    if (this.#frame !== null) return this.#frame;
    const { shards, isLast } = this.#source();
    if (!isLast) this.next = new ListingPage(this.#source);
    const routes = toRoutes(shards);
    this.#frame = { error: undefined, routes, stores: [], initialDone: isLast, memberList: undefined };
    encodedFrames.set(this.#frame, null);
    return this.#frame;
  }
}

/** In key order, a client appends each route to its sorted cache. Each page seeks, because shards change. */
function pagesInKeyOrder(table: ShardTable, keyspaceId: number): PageSource {
  let from: Uint8Array = Buffer.alloc(0);
  return () => {
    const shards: ShardRecord[] = [];
    for (const shard of table.in(keyspaceId, from)) {
      if (shards.length === routesPerFrameMax) {
        from = shard.startKey;
        return { shards, isLast: false };
      }
      shards.push(shard);
    }
    return { shards, isLast: true };
  };
}

/** The iterator of a Map stays valid while entries are added and deleted. */
function pagesOfAll(table: ShardTable): PageSource {
  const rest = table.all();
  return () => {
    const shards: ShardRecord[] = [];
    while (shards.length < routesPerFrameMax) {
      const next = rest.next();
      if (next.done === true) return { shards, isLast: true };
      shards.push(next.value);
    }
    return { shards, isLast: false };
  };
}
