/**
 * The gRPC service that needs no routing (gateway.proto). Every store serves it on its main port, for all
 * keys of all keyspaces.
 *
 *     any gRPC client ─▶ gateway.ts ─▶ gateway_call.ts ─▶ reads, writes, ─▶ KeyspaceClient ─▶ all shards
 *                        (handlers)    (caller, deadline)  feeds, lock_stream  (keyspace_pool.ts)
 *
 * Transactions and queue consumers are those of the client. Their callbacks relay to the caller over a stream
 * (transaction_stream.ts, consumer_stream.ts), so commit, contention and retries have one implementation.
 *
 * The calls of all users share one client for each keyspace, which has the store's identity. The gateway
 * therefore authorizes each call itself, as all frontends do (../shared/index.ts). Quotas and rate limits
 * belong to keyspaces, so the shard leaders apply them as for any other client.
 *
 * The gateway keeps no state that a caller would miss at another store. Idempotency records, locks and
 * messages are entries of the keyspace. Page tokens, cursors and receipts are self-contained. A transaction
 * whose store fails begins again. See docs/grpc.md for the user guide.
 */
export { Gateway } from './gateway.js';
export type { GatewayOptions } from './gateway_call.js';
export type { ConnectOptions } from '../../client/core/connect_options.js';
