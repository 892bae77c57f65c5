import { getOrInsert } from '../../../src/base/maps.js';
import { Prng } from '../../../src/base/prng.js';
import { candidatesPerRoundMax } from '../../limits.js';
import type { KeyspaceTable } from '../../state/tables/keyspace_table.js';
import type { KeyspaceRecord } from '../../state/state_records.js';
import type { StoreLoad } from '../../view/store_loads.js';

/** The share of a round's budget that takeTurns() adds for the stores that the round did not reach. */
const extraTurnShare = 1 / 16;

interface Cursor<T> {
  readonly of: ReadonlySet<T>;
  at: IterableIterator<T>;
}

/** Measures for how long a condition has held for each of some ids. */
class Durations {
  #sinceMs = new Map<number, number>();

  /** Sets the ids for which the condition holds now. */
  keepOnly(ids: readonly number[], nowMs: number): void {
    this.#sinceMs = new Map(ids.map((id) => [id, this.#sinceMs.get(id) ?? nowMs]));
  }

  restart(id: number, nowMs: number): void {
    this.#sinceMs.set(id, nowMs);
  }

  ageMs(id: number, nowMs: number): number {
    return nowMs - (this.#sinceMs.get(id) ?? nowMs);
  }
}

/**
 * The order of a nested search. Once candidates that cannot move have used up a round's budget, each list starts at
 * a random position until something is found. Fixed rotations could stay in step, and never reach some pairs.
 */
class SearchOrder {
  readonly #random = new Prng(1);
  #isVaried = false;

  vary(): void {
    this.#isVaried = true;
  }

  restore(): void {
    this.#isVaried = false;
  }

  arrange<T>(items: readonly T[]): readonly T[] {
    if (!this.#isVaried || items.length < 2) return items;
    const first = this.#random.int(0, items.length - 1);
    return [...items.slice(first), ...items.slice(0, first)];
  }
}

/**
 * Remembers where scheduler rounds stopped in large sets of shards. A round examines a limited number of
 * shards, and the next round continues from there, so shards at the end of a set are not starved. The sets
 * may change between rounds.
 */
export class SchedulerCursors {
  /** The stores that are overloaded. */
  readonly overloads = new Durations();
  readonly scatterOrder = new SearchOrder();
  readonly #iterators = new Map<string, Cursor<unknown>>();
  /** The cursors of searches within one keyspace, which are deleted with it. */
  readonly #byKeyspace = new Map<number, Map<string, Cursor<unknown>>>();
  /** The last store that had an extra turn in vain, by the name of the search. */
  readonly #turns = new Map<string, number>();
  #left = candidatesPerRoundMax;
  #keyspaces: IterableIterator<KeyspaceRecord> | null = null;

  /** Begins a round with a new budget, or with a share of one. */
  refill(share = 1): void {
    this.#left = Math.ceil(share * candidatesPerRoundMax);
  }

  /** True if this round has used up its budget. */
  get isExhausted(): boolean {
    return this.#left <= 0;
  }

  /** Counts candidates that iterate() did not yield. Returns false if the budget is used up. */
  spend(candidates = 1): boolean {
    const hadBudget = this.#left > 0;
    this.#left -= candidates;
    return hadBudget;
  }

  /**
   * Yields the stores in order while the budget lasts. The others then share a small budget in rotation, so
   * that stores whose shards cannot move do not starve them.
   */
  *takeTurns(name: string, stores: readonly StoreLoad[]): Iterable<StoreLoad> {
    const others: StoreLoad[] = [];
    for (const load of stores) {
      if (this.isExhausted) others.push(load);
      else yield load;
    }
    if (others.length === 0) return;
    const last = this.#turns.get(name) ?? 0;
    const hadTurn = ({ store }: StoreLoad): number => Number(store.storeId <= last);
    this.refill(extraTurnShare);
    for (const load of others.sort((a, b) => hadTurn(a) - hadTurn(b) || a.store.storeId - b.store.storeId)) {
      if (this.isExhausted) return;
      yield load;
      this.#turns.set(name, load.store.storeId);
    }
  }

  /** Yields all keyspaces if there are at most `count`. Otherwise, each call yields the next `count`. */
  *nextKeyspaces(table: KeyspaceTable, count: number): IterableIterator<KeyspaceRecord> {
    if (table.size <= count || this.#keyspaces === null) {
      this.#keyspaces = table.all();
      for (const id of this.#byKeyspace.keys()) if (table.get(id) === undefined) this.#byKeyspace.delete(id);
    }
    for (let left = count; left > 0; left--) {
      const next = this.#keyspaces.next();
      if (next.done === true) {
        this.#keyspaces = null;
        return;
      }
      yield next.value;
    }
  }

  /**
   * Iterates over the set from where the last round with this name stopped, yielding each member at most
   * once. Each keyspace has its own names.
   */
  *iterate<T>(name: string, set: ReadonlySet<T>, keyspaceId?: number): IterableIterator<T> {
    const cursors =
      keyspaceId === undefined
        ? this.#iterators
        : getOrInsert(this.#byKeyspace, keyspaceId, () => new Map<string, Cursor<unknown>>());
    // A cursor of another set is replaced below.
    let cursor = cursors.get(name) as Cursor<T> | undefined;
    if (cursor?.of !== set) cursors.set(name, (cursor = { of: set, at: set.values() }));
    for (let seen = set.size; seen > 0 && this.#left > 0; seen--) {
      let next = cursor.at.next();
      if (next.done === true) {
        cursor.at = set.values();
        next = cursor.at.next();
        if (next.done === true) return;
      }
      this.#left--;
      yield next.value;
    }
  }
}
