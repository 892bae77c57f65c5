import { sharedClass } from '../../base/shared_class.js';

/*
 * Remembers the view to which a key is relative, on the keys and entries that reads return. A string cannot
 * remember anything, which is why all keys of a subspace are returned as tuples.
 */

/** The part of a KeyCodec that every release has, because the origin may come from another copy of the package. */
interface KeyEncoder {
  encode(key: unknown): Buffer;
}

/** Its constructor returns the argument, so a subclass adds its private fields to that object. */
// eslint-disable-next-line @typescript-eslint/no-extraneous-class -- only a constructor can do this
class Existing {
  constructor(target: object) {
    return target;
  }
}

/** Unlike a property, a private field is invisible to comparisons and copies. A WeakMap is much slower. */
const Origin = sharedClass(
  'EntryOrigin',
  class extends Existing {
    readonly #keys: KeyEncoder;

    constructor(target: object, keys: KeyEncoder) {
      super(target);
      this.#keys = keys;
    }

    static find(target: object): KeyEncoder | null {
      return #keys in target ? target.#keys : null;
    }
  },
);

/** Records the view of a new key or entry. */
export function withOrigin<const T extends object>(keys: KeyEncoder, target: T): T {
  new Origin(target, keys);
  return target;
}

/** Returns the view of a key or entry, or null if no read has returned it. */
export function findOrigin(target: unknown): KeyEncoder | null {
  return typeof target === 'object' && target !== null ? Origin.find(target) : null;
}
