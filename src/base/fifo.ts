/** Above this many removed items, the array is compacted once they make up half of it. */
const removedItemsMax = 1_024;

/** A first-in, first-out queue. Array.shift() would copy a long array each time. */
export class Fifo<T> {
  /** The slots before `#head` are cleared, so that they retain nothing. */
  #items: (T | undefined)[] = [];
  #head = 0;

  get length(): number {
    return this.#items.length - this.#head;
  }

  get first(): T | undefined {
    return this.#items[this.#head];
  }

  push(item: T): void {
    this.#items.push(item);
  }

  shift(): T | undefined {
    const item = this.#items[this.#head];
    if (item === undefined) return undefined;
    this.#items[this.#head++] = undefined;
    if (this.#head >= removedItemsMax && this.#head * 2 >= this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }
}
