export interface Timer {
  readonly atMs: number;
  readonly sequence: number;
  readonly fn: () => void;
  /** The process that has set the timer, if any. */
  readonly owner: { readonly isAlive: boolean } | null;
  cancelled: boolean;
}

function isEarlier(a: Timer, b: Timer): boolean {
  return a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence);
}

/** A binary heap of timers, ordered by due time and then by creation. */
export class TimerHeap {
  readonly #heap: Timer[] = [];

  first(): Timer | undefined {
    return this.#heap[0];
  }

  add(timer: Timer): void {
    const heap = this.#heap;
    let at = heap.length;
    while (at > 0) {
      const parentAt = (at - 1) >> 1;
      const parent = heap[parentAt] ?? timer;
      if (!isEarlier(timer, parent)) break;
      heap[at] = parent;
      at = parentAt;
    }
    heap[at] = timer;
  }

  /** Removes the timers that can no longer have an effect. */
  removeObsolete(): void {
    for (const timer of this.#heap.splice(0)) if (!timer.cancelled && timer.owner?.isAlive !== false) this.add(timer);
  }

  removeFirst(): void {
    const heap = this.#heap;
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return;
    let at = 0;
    while (2 * at + 1 < heap.length) {
      const leftAt = 2 * at + 1;
      const isRightEarlier = leftAt + 1 < heap.length && isEarlier(heap[leftAt + 1] ?? last, heap[leftAt] ?? last);
      const childAt = isRightEarlier ? leftAt + 1 : leftAt;
      const child = heap[childAt] ?? last;
      if (!isEarlier(child, last)) break;
      heap[at] = child;
      at = childAt;
    }
    heap[at] = last;
  }
}
