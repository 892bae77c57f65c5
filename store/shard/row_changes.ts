import { inRange } from '../../src/model/encoded_key.js';
import type { RowRange } from '../../src/storage/keys.js';
import type { AppliedChange, ChangeListener } from './applied_changes.js';

/** One row that a batch writes; null deletes it. */
interface RowChange {
  readonly key: Buffer;
  readonly value: Buffer | null;
}

/**
 * The changes that one engine batch has made to a shard's rows and sessions up to a given entry. A checksum
 * covers the state right after its entry, which no engine view shows. A view from before the batch lacks the
 * earlier entries, and one from after it includes the later ones. The checksum therefore overlays these
 * changes on the view from before the batch.
 */
export class RowChanges implements ChangeListener {
  /** The shard's applied index before the batch. */
  readonly baseIndex: number;
  readonly #byKey: Map<string, RowChange>;
  /** Deleted ranges. The changes in byKey came later. */
  readonly #cleared: RowRange[];

  constructor(baseIndex: number, byKey = new Map<string, RowChange>(), cleared: RowRange[] = []) {
    this.baseIndex = baseIndex;
    this.#byKey = byKey;
    this.#cleared = cleared;
  }

  changed(change: AppliedChange): void {
    if (change.kind === 'deleteRange') this.noteRange(change.start, change.end);
    else if (change.kind === 'delete' || change.kind === 'expire' || change.value === null) this.note(change.key, null);
    else this.note(change.key, change.head === undefined ? change.value : Buffer.concat([change.head, change.value]));
  }

  note(key: Buffer, value: Buffer | null): void {
    // latin1 maps distinct byte strings to distinct JavaScript strings.
    this.#byKey.set(key.toString('latin1'), { key, value });
  }

  /** Records that [start, end) was deleted. */
  noteRange(start: Buffer, end: Buffer): void {
    for (const [name, { key }] of this.#byKey) if (inRange(key, start, end)) this.#byKey.delete(name);
    this.#cleared.push({ start, end });
  }

  /** True when the view's row with this key was deleted with a range. */
  hides(key: Buffer): boolean {
    return this.#cleared.some(({ start, end }) => inRange(key, start, end));
  }

  /** Returns a copy that later changes do not affect. */
  copy(): RowChanges {
    return new RowChanges(this.baseIndex, new Map(this.#byKey), [...this.#cleared]);
  }

  /** The changes in [start, end), in ascending order. */
  within(start: Buffer, end: Buffer): RowChange[] {
    const found = [...this.#byKey.values()].filter(({ key }) => inRange(key, start, end));
    return found.sort((a, b) => Buffer.compare(a.key, b.key));
  }
}
