/**
 * Deno's `Kv` API for Node.js, including queues.
 *
 *     import { openKv } from 'skerry/adapters/deno-kv';
 *
 *     const kv = await openKv('127.0.0.1:4000');
 *     await kv.atomic().check(entry).set(entry.key, next).enqueue('changed').commit();
 *
 * It accesses the same database that stores serve to Deno at `deno_kv_address`. See docs/deno_kv.md.
 */
export { KvU64 } from './kv/value_codec.js';
export { Kv, openKv } from './kv/kv.js';
export { AtomicOperation } from './kv/atomic_operation.js';
export type { KvKey, KvKeyPart } from './kv/key_codec.js';
export type * from './kv/types.js';
