import { toMapKey } from '../../../model/encoded_key.js';
import type { EngineBatch } from '../../../storage/engine.js';
import type { ApplyContext } from '../host.js';
import type { ProposalCompletion } from '../replica/proposals.js';
import { noStamp } from '../../../net/wire/entry_codec.js';

/** The values of the keys that the state machines declared, updated by the entries evaluated so far. */
export type Overlay = Map<string, Buffer | null>;

/** One evaluation of committed entries of many groups into one engine batch. */
export class ApplyPass implements ApplyContext {
  readonly batch: EngineBatch;
  stamp = noStamp;
  readonly completions: ProposalCompletion[] = [];
  readonly #overlay: Overlay | null;
  readonly #effects: (() => void)[] = [];

  constructor(batch: EngineBatch, overlay: Overlay | null) {
    this.batch = overlay === null ? batch : new OverlayBatch(batch, overlay);
    this.#overlay = overlay;
  }

  read(key: Buffer): Buffer | null {
    const value = this.#overlay?.get(toMapKey(key));
    if (value === undefined) throw new Error('the state machine read a key that it did not declare');
    return value;
  }

  after(effect: () => void): void {
    this.#effects.push(effect);
  }

  runEffects(): void {
    for (const effect of this.#effects) effect();
  }
}

/** Forwards writes to the engine batch and also applies them to the overlay. */
class OverlayBatch implements EngineBatch {
  readonly #inner: EngineBatch;
  readonly #overlay: Overlay;

  constructor(inner: EngineBatch, overlay: Overlay) {
    this.#inner = inner;
    this.#overlay = overlay;
  }

  get keep(): boolean {
    return this.#inner.keep;
  }

  set keep(keep: boolean) {
    this.#inner.keep = keep;
  }

  get count(): number {
    return this.#inner.count;
  }

  get bytes(): number {
    return this.#inner.bytes;
  }

  put(key: Buffer, value: Buffer, head?: Buffer): void {
    const name = toMapKey(key);
    if (this.#overlay.has(name)) this.#overlay.set(name, head === undefined ? value : Buffer.concat([head, value]));
    this.#inner.put(key, value, head);
  }

  delete(key: Buffer): void {
    const name = toMapKey(key);
    if (this.#overlay.has(name)) this.#overlay.set(name, null);
    this.#inner.delete(key);
  }

  deleteRange(start: Buffer, end: Buffer): void {
    for (const name of this.#overlay.keys()) {
      const key = Buffer.from(name, 'latin1');
      if (key.compare(start) >= 0 && (end.length === 0 || key.compare(end) < 0)) this.#overlay.set(name, null);
    }
    this.#inner.deleteRange(start, end);
  }
}
