import type { KnownCaller } from './call_guard.js';

/** A key that the caller may not read is empty, and marked as hidden. */
export interface RevealedKey {
  readonly key: Buffer;
  readonly keyHidden: boolean;
}

/** Hot keys and slow requests need only the cluster-read grant, but their keys need the read grant too. */
export function revealKey(
  { admission }: KnownCaller,
  { keyspaceId, key }: { readonly keyspaceId: number; readonly key: Uint8Array },
): RevealedKey {
  const bytes = Buffer.from(key);
  const { error, permissions } = admission;
  const mayRead = error === undefined && (permissions?.forKeyspace(keyspaceId).read.has(bytes) ?? true);
  return mayRead || bytes.length === 0 ? { key: bytes, keyHidden: false } : { key: Buffer.alloc(0), keyHidden: true };
}
