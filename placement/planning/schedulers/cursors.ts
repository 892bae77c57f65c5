import { candidatesPerRoundMax } from '../../limits.js';

/**
 * Where rounds stopped in large sets of shards. A round may look at a limited number of shards, and the next
 * one continues there. So shards at the end of a set get their turn. The sets may change in between.
 */
export class SchedulerCursors {
  private readonly iterators = new Map<string, { readonly of: ReadonlySet<number>; at: IterableIterator<number> }>();
  private left = candidatesPerRoundMax;

  /** Begins a round with a new budget. */
  refill(): void {
    this.left = candidatesPerRoundMax;
  }

  /** True when this round has looked at as many shards as it may. */
  get isSpent(): boolean {
    return this.left <= 0;
  }

  /** The members of the set, from where the last round with this name stopped. Each comes at most once. */
  *through(name: string, set: ReadonlySet<number>): IterableIterator<number> {
    let cursor = this.iterators.get(name);
    if (cursor?.of !== set) this.iterators.set(name, (cursor = { of: set, at: set.values() }));
    for (let seen = set.size; seen > 0 && this.left > 0; seen--) {
      let next = cursor.at.next();
      if (next.done === true) {
        cursor.at = set.values();
        next = cursor.at.next();
        if (next.done === true) return;
      }
      this.left--;
      yield next.value;
    }
  }
}
