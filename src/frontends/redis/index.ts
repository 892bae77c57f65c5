/**
 * The Redis frontend, which serves the Redis protocol on a port of every store. Writes are as durable as all
 * other writes in the cluster, and reads are linearizable.
 *
 *     socket ─▶ Connection ─▶ SlotQueues ─▶ command ─▶ Keys ─▶ RowTransaction ─▶ KeyspaceClient
 *               protocol/     one queue     commands/  types   one attempt of    sends to the
 *               order of      for each slot                    a transaction     shard leaders
 *               the replies
 *
 * The frontend is an ordinary client of the cluster. It maps Redis types to rows and has no storage of its
 * own. Commands run as transactions of the client, which retries them after a conflict. Any store serves any
 * key, and is fastest for the slots whose shards it leads.
 *
 * Most commands touch one row and take a fast path if their slot is idle. GET and similar commands reply
 * immediately if the store has the row in memory, and are plain reads otherwise. Concurrent SETs are batched
 * into one write per shard.
 *
 * - protocol/: parses requests and encodes replies in RESP2 and RESP3.
 * - data/: the row layout (rows.ts) and the data types that commands use.
 * - commands/: one file per type, with functions on Keys. session.ts lists the commands that are not on keys.
 * - dump/: the serialization format of DUMP and RESTORE.
 * - algorithms/: computations without I/O, for bitmaps, HyperLogLog, geo commands, LCS and SORT.
 * - scripts/: runs Lua on the main thread or in worker threads. Scripts call the same commands.
 * - channels.ts, peers.ts: Pub/Sub, and the forwarding of messages to other stores.
 * - notifications/: keyspace notifications. settings.ts: the settings that CONFIG SET changes.
 * - monitoring/: the figures of INFO and SLOWLOG.
 * - index_builds.ts: adds rank indexes to the sorted sets of earlier cluster versions.
 * - pipeline_queue.ts: runs the commands of a pipeline in order.
 * - whole_pipelines.ts: runs a pipeline of GETs or SETs as one call.
 * - bulk_gate.ts: lets the bulk writes of several connections share a commit.
 * - parked_tasks.ts: keeps the commands for an unavailable shard out of the slot queues.
 * - shared_rows.ts: predicts the keys for which the runs of a script compete.
 * - waiters.ts: clients that are blocked until a collection has elements.
 *
 * Guarantees:
 * - A command is applied atomically and at most once, even across slots. FLUSHDB and FLUSHALL are atomic only
 *   within each shard.
 * - A reply is sent only after a majority has synced the data that it reflects.
 * - The replies of a connection are in request order, and other clients see the effects of its commands in
 *   that order too (pipeline_order.ts).
 */
export { RedisServer } from './redis_server.js';
export type { RedisServerOptions } from './redis_server.js';
