import { isLockRecord } from '../../../net/wire/client_rows.js';
import { codecs } from '../../kv/codecs.js';
import { KeyCodec } from '../../kv/key_codec.js';
import type { KeyEntry } from '../../core/raw_types.js';

/**
 * Whether an entry is a lock or an entry in a lock's wait queue. Such entries end with their holders and must
 * not be written back. Other programs may use keys with the same first byte, so the expiry, tag and value
 * must match too.
 */
export function isLock({ key, value, tag, expiresAtMs }: Omit<KeyEntry, 'revision'>): boolean {
  if (KeyCodec.whole.has(key) || expiresAtMs === 0 || tag !== codecs.json.tag) return false;
  return isLockRecord(value);
}
