/**
 * Deno KV on a Skerry cluster: a store's listener for the KV Connect protocol, and the same API for Node.js.
 *
 *     Deno, @deno/kv ─ HTTP ─▶ deno_kv_server ─▶ deno_kv_calls ─┐
 *                               (one per store) (messages)      ├─▶ data/ ─▶ KeyspaceClient ─▶ all shards
 *     Node.js ───── openKv() ─▶ kv/ ────────────────────────────┘
 *
 * A database is an ordered keyspace. Keys use Deno's own encoding, versionstamps are revisions, and values
 * carry the tags of Skerry's codecs, so other clients can read them. data/ implements what stores lack: sums
 * of Deno's numeric types, several mutations of one entry, snapshot reads across shards, and the queue.
 *
 * Clients retry a request after any 5xx and after a broken connection. http_error.ts explains how that
 * determines the status codes. See docs/deno_kv.md for the user guide.
 */
export { DenoKvServer } from './deno_kv_server.js';
export type { DenoKvServerOptions } from './deno_kv_server.js';
