import { toMapKey } from '../../model/encoded_key.js';
import { isInRange, type Key, type KeyCodec } from './key_codec.js';

/** A key as the caller passed it, the view to which it is relative, and its full form. */
export interface NamedKey {
  readonly named: Key;
  readonly keys: KeyCodec;
  readonly key: Buffer;
}

/**
 * Finds the mutations of an atomic write that were given the key of a checked entry from another view, and maps
 * their encoded keys to that of the entry. `check(entry).set(entry.key, ...)` thus writes what it checks.
 *
 * A key stays relative if the write is a copy or a move: if the mutation's view does not contain the entry, if the
 * write also checks the relative key, or if it changes the entry through another view.
 */
export function findCheckedTargets(
  checks: readonly Omit<NamedKey, 'keys'>[],
  entries: readonly Omit<NamedKey, 'keys'>[],
  written: readonly NamedKey[],
): Map<Buffer, Buffer> {
  const checked = new Set(checks.map(({ key }) => toMapKey(key)));
  const changed = new Set(written.map(({ key }) => toMapKey(key)));
  // Null stands for a key that entries of several views share, and which therefore names none of them.
  const fullKeys = new Map<Key, Buffer | null>();
  for (const { named, key } of entries) {
    fullKeys.set(named, !fullKeys.has(named) || fullKeys.get(named)?.equals(key) === true ? key : null);
  }
  const targets = new Map<Buffer, Buffer>();
  for (const { named, keys, key } of written) {
    const full = fullKeys.get(named) ?? null;
    if (full === null || checked.has(toMapKey(key)) || changed.has(toMapKey(full))) continue;
    if (keys.has(full) && isInRange(full, keys.encodeRange({}))) targets.set(key, full);
  }
  return targets;
}
