import { assert } from '../../../base/assert.js';
import { appendTo } from '../../../base/maps.js';
import { retainBytes } from '../../../base/retain_bytes.js';
import { isBelow, rangesOverlap } from '../../../model/encoded_key.js';
import { ReplicaRole, type Shard, type ShardRoute } from '../../../gen/skerry/v1/meta.js';
import { routeDisputeMs } from '../../limits.js';

/**
 * The route cache: a keyspace's shards as sorted, disjoint ranges of encoded keys, with their leaders.
 * Updates come from lookups, pushed changes and error responses in any order, so an older epoch or term never
 * replaces a newer one, unless lookups keep contradicting it. A key in a gap between the ranges needs a
 * lookup. In a large keyspace, the cache has only the routes that the client has used recently.
 */
export interface CachedReplica {
  readonly storeId: number;
  /** Learners do not lead. */
  readonly voter: boolean;
}

export interface CachedShard {
  readonly shardId: number;
  readonly startKey: Buffer;
  /** The exclusive end. An empty key means the end of the keyspace. */
  readonly endKey: Buffer;
  readonly confVer: number;
  readonly version: number;
  readonly replicas: readonly CachedReplica[];
  /** The leader's store, or 0 if it is unknown. */
  leaderStoreId: number;
  /** The highest known term of this shard. */
  term: number;
  /** The value of the cache's use counter when the route was added or last used. */
  lastUse: number;
}

/** Returns the first six bytes of a key as a number, so that the binary search mostly compares numbers. */
function numericPrefix(key: Buffer): number {
  if (key.length >= 6) return key.readUIntBE(0, 6);
  let value = 0;
  for (let i = 0; i < 6; i++) value = value * 256 + (key[i] ?? 0);
  return value;
}

export class ShardCache {
  /** The number of times that a leader was recorded. */
  leaderUpdates = 0;
  /** Each is called once, when the cache next learns the range of a shard. */
  readonly rangeListeners = new Set<() => void>();
  readonly #keyspaceId: number;
  /** Disjoint shards, sorted by startKey. */
  #shards: CachedShard[] = [];
  #prefixes: number[] = [];
  #uses = 0;
  readonly #byId = new Map<number, CachedShard>();
  /** When a lookup first contradicted a cached shard. */
  readonly #disputedAtMs = new WeakMap<CachedShard, number>();
  /** The number of stores that lead a cached shard, as of this value of `leaderUpdates`. */
  #leaderStores = { count: 0, updates: -1 };

  constructor(keyspaceId: number) {
    this.#keyspaceId = keyspaceId;
  }

  get shards(): readonly CachedShard[] {
    return this.#shards;
  }

  /** Returns the ids of the cached shards of these keys, except `ownId`. */
  findOtherIds(keys: readonly Buffer[], ownId: number): number[] {
    return keys.map((key) => this.find(key)?.shardId ?? 0).filter((shardId) => shardId !== 0 && shardId !== ownId);
  }

  countShards(): number {
    return this.shards.length;
  }

  countLeaderStores(): number {
    const updates = this.leaderUpdates;
    if (this.#leaderStores.updates !== updates) {
      this.#leaderStores = { count: new Set(this.shards.map(({ leaderStoreId }) => leaderStoreId)).size, updates };
    }
    return this.#leaderStores.count;
  }

  findLeaderStore(shardId: number): number {
    return this.byId(shardId)?.leaderStoreId ?? 0;
  }

  byId(shardId: number): CachedShard | null {
    return this.#byId.get(shardId) ?? null;
  }

  /** Returns the shard that contains an encoded key, or null if it is not cached. */
  find(key: Buffer): CachedShard | null {
    const shard = this.#shards[this.#lastAtOrBefore(key)];
    if (shard === undefined) return null;
    return shard.endKey.length === 0 || isBelow(key, shard.endKey) ? shard : null;
  }

  /** Groups the indexes of encoded keys by shard. Returns null if any key's shard is not cached. */
  group(keys: readonly Buffer[]): Map<CachedShard, number[]> | null {
    const groups = new Map<CachedShard, number[]>();
    for (const [at, key] of keys.entries()) {
      const shard = this.find(key);
      if (shard === null) return null;
      appendTo(groups, shard, at);
    }
    return groups;
  }

  /**
   * Returns the shard with the keys just below `bound`, or null if it is not cached. An empty bound means the
   * end of the keyspace.
   */
  findBelow(bound: Buffer): CachedShard | null {
    if (bound.length === 0) {
      const last = this.#shards.at(-1);
      return last !== undefined && last.endKey.length === 0 ? last : null;
    }
    let at = this.#lastAtOrBefore(bound);
    if (at >= 0 && this.#shards[at]?.startKey.equals(bound)) at--;
    const shard = this.#shards[at];
    if (shard === undefined) return null;
    return shard.endKey.length === 0 || bound.compare(shard.endKey) <= 0 ? shard : null;
  }

  /** Returns the start of the first cached shard above a key, or an empty key if there is none. */
  nextStart(key: Buffer): Buffer {
    return this.#shards[this.#lastAtOrBefore(key) + 1]?.startKey ?? Buffer.alloc(0);
  }

  /** Returns the index of the last shard whose startKey <= key, or -1. */
  #lastAtOrBefore(key: Buffer): number {
    const prefix = numericPrefix(key);
    const prefixes = this.#prefixes;
    let low = 0;
    let high = prefixes.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = prefixes[middle] ?? 0;
      const atOrBefore = other === prefix ? this.#startsAtOrBefore(middle, key) : other < prefix;
      if (atOrBefore) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  #startsAtOrBefore(index: number, key: Buffer): boolean {
    const start = this.#shards[index]?.startKey;
    return start !== undefined && !isBelow(key, start);
  }

  /** Caches a shard. Returns the previous entries whose range changed, or null if the update is stale. */
  applyShard(shard: Shard): CachedShard[] | null {
    const epoch = shard.epoch;
    if (epoch === undefined || shard.keyspaceId !== this.#keyspaceId) return null;
    const known = this.#byId.get(shard.shardId);
    if (known !== undefined && !isNewer(epoch.version, epoch.confVer, known)) return null;
    const { from, to } = this.#overlapping(shard.startKey, shard.endKey);
    const displaced: CachedShard[] = [];
    for (const other of this.#shards.slice(from, to)) {
      if (other === known) continue;
      // A split or merge increases the version of every shard involved.
      if (other.version >= epoch.version) return null;
      displaced.push(other);
    }
    // After a split, the leader is most likely on the same store. A wrong guess costs one redirect.
    const fresh = toCachedShard(shard, known, known ?? displaced[0], known?.lastUse ?? ++this.#uses);
    if (known !== undefined && !sameRange(known, fresh)) displaced.push(known);
    this.#replace(known, displaced, fresh);
    return displaced;
  }

  /**
   * Takes the result of a lookup that has been applied, and evicts and returns the shards that have kept it
   * out for too long. The cluster was then restored, and will never reach their epochs.
   */
  evictDisputed(shard: Shard, nowMs: number): CachedShard[] {
    const known = this.#byId.get(shard.shardId);
    if (known !== undefined && isSameShard(known, toCachedShard(shard, known, known, 0))) {
      this.#disputedAtMs.delete(known);
      return [];
    }
    const { from, to } = this.#overlapping(shard.startKey, shard.endKey);
    const rivals = [...new Set(this.#shards.slice(from, to).concat(known ?? []))];
    for (const rival of rivals) if (!this.#disputedAtMs.has(rival)) this.#disputedAtMs.set(rival, nowMs);
    if (rivals.every((rival) => nowMs - (this.#disputedAtMs.get(rival) ?? nowMs) < routeDisputeMs)) return [];
    for (const rival of rivals) this.#take(rival);
    return rivals;
  }

  /** The indexes [from, to) of the shards that overlap a range. */
  #overlapping(startKey: Uint8Array, endKey: Uint8Array): { from: number; to: number } {
    const overlaps = (shard: CachedShard | undefined): boolean =>
      shard !== undefined && rangesOverlap(shard.startKey, shard.endKey, startKey, endKey);
    let from = Math.max(0, this.#lastAtOrBefore(Buffer.from(startKey)));
    if (!overlaps(this.#shards[from])) from++;
    let to = from;
    while (overlaps(this.#shards[to])) to++;
    return { from, to };
  }

  #replace(known: CachedShard | undefined, displaced: readonly CachedShard[], fresh: CachedShard): void {
    if (known !== undefined && displaced.length === 0) this.#shards[this.#indexOf(known)] = fresh;
    else {
      for (const removed of displaced) this.#take(removed);
      const at = this.#lastAtOrBefore(fresh.startKey) + 1;
      this.#shards.splice(at, 0, fresh);
      this.#prefixes.splice(at, 0, numericPrefix(fresh.startKey));
      for (const listener of this.rangeListeners) listener();
      this.rangeListeners.clear();
    }
    this.#byId.set(fresh.shardId, fresh);
  }

  #indexOf(shard: CachedShard): number {
    const at = this.#lastAtOrBefore(shard.startKey);
    assert(this.#shards[at] === shard, 'a shard known by id is in the sorted list');
    return at;
  }

  #take(shard: CachedShard): void {
    const at = this.#indexOf(shard);
    this.#shards.splice(at, 1);
    this.#prefixes.splice(at, 1);
    this.#byId.delete(shard.shardId);
  }

  /** Like applyShard(), but also records the leader. A change of leader alone displaces no shard. */
  applyRoute(route: ShardRoute): CachedShard[] | null {
    if (route.shard === undefined) return null;
    const displaced = this.applyShard(route.shard);
    this.applyLeader(route.shard.shardId, route.leaderStoreId, route.term);
    return displaced;
  }

  /**
   * Records a leader. A term has only one leader, so an update for the known term only fills in a missing
   * one.
   */
  applyLeader(shardId: number, leaderStoreId: number, term: number): boolean {
    const shard = this.#byId.get(shardId);
    if (shard === undefined || term < shard.term) return false;
    if (term === shard.term && shard.leaderStoreId !== 0) return false;
    if (leaderStoreId === 0) {
      // The leader of an earlier term must not be taken for that of this one.
      shard.term = term;
      shard.leaderStoreId = 0;
      return false;
    }
    if (!shard.replicas.some((r) => r.storeId === leaderStoreId)) return false;
    shard.term = term;
    shard.leaderStoreId = leaderStoreId;
    this.leaderUpdates++;
    return true;
  }

  /** Clears the cached leader if it is this store, which has denied being the leader or is unreachable. */
  invalidateLeader(shardId: number, storeId: number): void {
    const shard = this.#byId.get(shardId);
    if (shard !== undefined && shard.leaderStoreId === storeId) shard.leaderStoreId = 0;
  }

  /** Evicts and returns a shard, so that its next use triggers a lookup. */
  forget(shardId: number): CachedShard | null {
    const shard = this.#byId.get(shardId);
    if (shard === undefined) return null;
    this.#take(shard);
    return shard;
  }

  recordUse(shard: CachedShard): void {
    shard.lastUse = ++this.#uses;
  }

  /** Evicts and returns the least recently used shards, until `size` are left or all others are `kept`. */
  shrink(size: number, kept: ReadonlySet<CachedShard | null>): CachedShard[] {
    const candidates = this.#shards.filter((shard) => !kept.has(shard));
    const count = Math.min(candidates.length, this.#shards.length - size);
    const newest = Float64Array.from(candidates, ({ lastUse }) => lastUse).sort()[count - 1] ?? -1;
    const evicted = candidates.filter(({ lastUse }) => lastUse <= newest);
    for (const { shardId } of evicted) this.#byId.delete(shardId);
    const stays = this.#shards.map(({ shardId }) => this.#byId.has(shardId));
    this.#shards = this.#shards.filter((_, at) => stays[at]);
    this.#prefixes = this.#prefixes.filter((_, at) => stays[at]);
    return evicted;
  }

  /** Asserts that the cache is sorted, disjoint and consistent. Tests call it after every step. */
  checkInvariants(): void {
    assert(this.#shards.length === this.#byId.size, 'as many shards by range as by id');
    assert(this.#prefixes.length === this.#shards.length, 'one prefix for each shard');
    this.#shards.forEach((shard, i) => {
      assert(this.#byId.get(shard.shardId) === shard, 'ranges and ids hold the same shards');
      assert(this.#prefixes[i] === numericPrefix(shard.startKey), 'prefixes belong to start keys');
      const next = this.#shards[i + 1];
      if (next === undefined) return;
      assert(shard.startKey.compare(next.startKey) < 0, 'shards are sorted');
      assert(shard.endKey.length > 0 && shard.endKey.compare(next.startKey) <= 0, 'shards are disjoint');
    });
  }
}

function isNewer(version: number, confVer: number, than: CachedShard): boolean {
  return version > than.version || (version === than.version && confVer > than.confVer);
}

function sameRange(a: CachedShard, b: CachedShard): boolean {
  return a.startKey.equals(b.startKey) && a.endKey.equals(b.endKey);
}

function isSameShard(a: CachedShard, b: CachedShard): boolean {
  const listStores = ({ replicas }: CachedShard): string => replicas.map(({ storeId }) => storeId).join();
  return a.version === b.version && a.confVer === b.confVer && sameRange(a, b) && listStores(a) === listStores(b);
}

function toCachedShard(
  shard: Shard,
  known: CachedShard | undefined,
  parent: CachedShard | undefined,
  lastUse: number,
): CachedShard {
  const replicas = shard.replicas.map(({ storeId, role }) => ({ storeId, voter: role !== ReplicaRole.LEARNER }));
  const leader = parent?.leaderStoreId ?? 0;
  return {
    shardId: shard.shardId,
    // The keys are copied, because a view would keep the whole frame in memory while the route is cached.
    startKey: retainBytes(shard.startKey),
    endKey: retainBytes(shard.endKey),
    confVer: shard.epoch?.confVer ?? 0,
    version: shard.epoch?.version ?? 0,
    replicas,
    leaderStoreId: replicas.some((r) => r.storeId === leader) ? leader : 0,
    term: known?.term ?? 0,
    lastUse,
  };
}
