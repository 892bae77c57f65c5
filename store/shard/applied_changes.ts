import type { EngineBatch } from '../../src/storage/engine.js';

/** The write to which a change belongs. */
interface Origin {
  readonly revision: number;
  /** The number of ranges that the same write has deleted before this change. */
  readonly rangesBefore: number;
}

/** A change to the rows of one replica. Keys are engine keys. Buffers are valid only during the call. */
export type AppliedChange =
  /** If only the expiry changed, the header has an older revision than the write. */
  | (Origin & {
      readonly kind: 'set';
      readonly key: Buffer;
      readonly head: Buffer;
      readonly value: Buffer;
      /** The previous expiry of the entry, or 0 if it is unknown or there was none. */
      readonly previousExpiryMs: number;
    })
  /** Also published if the entry did not exist. */
  | (Origin & {
      readonly kind: 'delete';
      readonly key: Buffer;
      /** Present if an expiry is the cause. It is `gone` if this replica had already removed the row. */
      readonly expiry?: 'due' | 'gone';
    })
  | (Origin & { readonly kind: 'deleteRange'; readonly start: Buffer; readonly end: Buffer })
  /** A replica without a change log removes the row of an expired entry on its own, outside the Raft log. */
  | { readonly kind: 'expire'; readonly key: Buffer; readonly revision: number }
  /** A replicated row that is not an entry: a session, a lock or a logged change. A null value deletes it. */
  | { readonly kind: 'internal'; readonly key: Buffer; readonly head?: Buffer; readonly value: Buffer | null };

export interface ChangeListener {
  /** Rows that the listener adds to `batch` are written atomically with the change. */
  changed(change: AppliedChange, batch: EngineBatch): void;
  /** Called between two commands, if the next one may change the range of the shard. */
  beforeAdminCommand?(): void;
}

const noListeners: readonly ChangeListener[] = [];

/**
 * The stream of changes to one replica's rows. Every change goes through apply(), which writes it and passes
 * it to the listeners: the change log, read snapshots, watches, the TTL index, the expiry sweeper and
 * checksums. The code that applies commands does not know any of them.
 */
export class AppliedChanges {
  /** Replaced on each change, so that a listener may unsubscribe while it is being called. */
  #listeners = noListeners;

  get listenerCount(): number {
    return this.#listeners.length;
  }

  subscribe(listener: ChangeListener): void {
    this.#listeners = this.#listeners.concat(listener);
  }

  unsubscribe(listener: ChangeListener): void {
    this.#listeners = this.#listeners.filter((other) => other !== listener);
  }

  announceAdminCommand(): void {
    for (const listener of this.#listeners) listener.beforeAdminCommand?.();
  }

  apply(change: AppliedChange, batch: EngineBatch): void {
    if (change.kind === 'set') batch.put(change.key, change.value, change.head);
    else if (change.kind === 'deleteRange') batch.deleteRange(change.start, change.end);
    else if (change.kind === 'internal' && change.value !== null) batch.put(change.key, change.value, change.head);
    else batch.delete(change.key);
    for (const listener of this.#listeners) listener.changed(change, batch);
  }
}
