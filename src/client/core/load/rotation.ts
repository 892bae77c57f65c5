import { Fifo } from '../../../base/fifo.js';

/** Distinct items that take turns. */
export class Rotation<T> {
  readonly #order = new Fifo<T>();
  readonly #members = new Set<T>();

  get size(): number {
    return this.#order.length;
  }

  get current(): T | undefined {
    return this.#order.first;
  }

  add(item: T): void {
    if (this.#members.has(item)) return;
    this.#members.add(item);
    this.#order.push(item);
  }

  /** Makes the current item the last. */
  rotate(): void {
    const item = this.size > 1 ? this.#order.shift() : undefined;
    if (item !== undefined) this.#order.push(item);
  }

  dropCurrent(): void {
    const item = this.#order.shift();
    if (item !== undefined) this.#members.delete(item);
  }
}
