import { Registry } from '@prometheus-io/client';
import type { BucketCounts } from '../src/base/bucket_counts.js';
import { realNowMs } from '../src/base/real_time.js';
import { cacheOf } from '../src/storage/cached_engine.js';
import type { RaftLog } from '../src/consensus/log/raft_log.js';
import {
  type AddMetric,
  type HistogramCounts,
  type LabelledValues,
  type Meter,
  createMeter,
} from '../src/net/transport/port/metrics.js';
import type { StreamTransport } from '../src/net/transport/stream_transport.js';
import type { CallCounts } from './activity/call_counts.js';
import { EventLoopLag } from './event_loop_lag.js';
import { lagWindowMs } from './limits.js';
import type { Store } from './store.js';

/** The store's Prometheus metrics. They are per store or per peer, never per shard, and are read on scrape. */
export function storeMetrics(
  store: Store,
  raftLog: RaftLog,
  transport: StreamTransport,
  gatewayCalls: CallCounts,
): Registry {
  const registry = new Registry();
  const meter = createMeter(registry);
  hostMetrics(meter, store);
  logMetrics(meter, raftLog);
  serviceMetrics(meter, store);
  requestMetrics(meter, store);
  meter.counter(
    'gateway_calls_total',
    'Finished calls of the gateway, with OK or the code of their error.',
    () => gatewayCalls.list(),
    ['method', 'outcome'],
  );
  diskMetrics(meter, store);
  memoryMetrics(meter, store);
  limitMetrics(meter, store);
  clockMetrics(meter, store);
  historyMetrics(meter, store);
  eventLoopLag(meter);
  peerMetrics(meter, transport);
  return registry;
}

function hostMetrics({ counter, gauge }: Meter, store: Store): void {
  const host = (): ReturnType<Store['multi']['stats']> => store.multi.stats();
  gauge('groups', 'Raft groups with a replica on this store.', () => host().groups);
  gauge('leaders', 'Raft groups that this store leads.', () => store.multi.leaderCount);
  gauge(
    'quarantined_replicas',
    'Replicas that lost data to corruption and are waiting to be replaced.',
    () => store.replicas.quarantinedCount,
  );
  const checksums = (): Store['checksums']['stats'] => store.checksums.stats;
  gauge('checksums_running', 'Checksums of replicas that are being computed.', () => checksums().running);
  counter('checksums_total', 'Checksums of replicas computed.', () => checksums().finished);
  counter('checksums_failed_total', 'Requested checksums that could not be computed.', () => checksums().failed);
  counter('checksum_read_bytes_total', 'Bytes read for checksums.', () => checksums().bytesRead);
  counter('turns_total', 'Iterations of the Multi-Raft loop.', () => host().turns);
  counter('proposals_total', 'Commands proposed on this store.', () => host().proposals);
  counter('entries_proposed_total', 'Raft entries into which proposals were batched.', () => host().entriesProposed);
  counter('entries_committed_total', 'Committed Raft entries queued for apply.', () => host().entriesCommitted);
  counter('entries_applied_total', 'Raft entries applied.', () => host().entriesApplied);
  counter('apply_batches_total', 'Engine batches of applied entries.', () => host().applyBatches);
  counter('read_rounds_total', 'ReadIndex rounds.', () => host().readRounds);
  counter('read_points_total', 'Read index requests.', () => host().reads);
  counter('read_points_by_lease_total', 'Read index requests served by a lease.', () => host().readsByLease);
  counter('read_points_by_round_total', 'Read index requests that needed a quorum round.', () => host().readsByRound);
  counter(
    'lease_stalls_total',
    'Times that leases were dropped because the event loop stalled or the clock jumped.',
    () => host().leaseStalls,
  );
  gauge('shards_hibernating', 'Hibernating replicas, which do not tick.', () => host().hibernating);
  gauge('shards_awake', 'Replicas that tick.', () => host().groups - host().hibernating);
  counter('hibernations_total', 'Times that a replica entered hibernation.', () => host().hibernations);
  counter('wakes_total', 'Times that a hibernating replica woke.', () => host().wakes);
  counter('elections_started_total', 'Elections started on this store.', () => host().electionsStarted);
  counter('snapshots_sent_total', 'Snapshots sent.', () => host().snapshotsSent);
  counter('snapshots_received_total', 'Snapshots received.', () => host().snapshotsReceived);
  counter(
    'snapshots_staged_as_tables_total',
    'Received snapshots whose rows were written only once, as table files.',
    () => host().snapshotsWithAttachments,
  );
  gauge(
    'disk_sync_age_seconds',
    'How long the oldest unsynced write of the Raft log has waited.',
    () => host().syncAgeMs / 1_000,
  );
  gauge('disk_stalled', '1 while the disk is too slow for this store to lead.', () => (host().diskStalled ? 1 : 0));
  counter('disk_stalls_total', 'Times that the disk stalled.', () => host().diskStalls);
  counter('disk_stall_handovers_total', 'Leader transfers caused by a stalled disk.', () => host().handovers);
  counter('beats_sent_total', 'Store heartbeats sent.', () => host().beatsSent);
  counter(
    'raft_messages_dropped_total',
    'Raft messages dropped because of an unknown store, a missing connection, a full queue or a full disk.',
    () => host().messagesDropped,
  );
  counter('log_compactions_total', 'Raft log compactions.', () => host().compactions);
}

function logMetrics({ counter, gauge, histogram }: Meter, raftLog: RaftLog): void {
  const log = (): ReturnType<RaftLog['stats']> => raftLog.stats();
  counter('raftlog_syncs_total', 'Syncs of the Raft log, one for each batch.', () => log().syncs);
  counter('raftlog_entries_total', 'Entries written to the Raft log.', () => log().entries);
  counter('raftlog_written_bytes_total', 'Bytes written to the Raft log.', () => log().bytesWritten);
  gauge('raftlog_disk_bytes', 'Bytes of the Raft log on disk.', () => log().diskBytes);
  gauge('raftlog_disk_max_bytes', 'Size limit of the Raft log on disk.', () => log().diskBytesMax);
  gauge('raftlog_live_bytes', 'Bytes of the entries that shards still need.', () => log().liveBytes);
  gauge('raftlog_cache_bytes', 'Bytes of recent entries in memory.', () => log().cacheBytes);
  gauge('raftlog_under_pressure', '1 while the Raft log is so full that shards must compact.', () =>
    log().underPressure ? 1 : 0,
  );
  histogram(
    'raftlog_sync_seconds',
    'How long writing and syncing a batch of the Raft log took.',
    () => log().syncSeconds,
  );
  histogram('raftlog_batch_bytes', 'Bytes of the batches written to the Raft log.', () => log().batchBytes);
}

function diskMetrics({ gauge }: Meter, { diskWatch, kv }: Store): void {
  gauge('disk_total_bytes', 'Size of the disk that holds the data directory.', () => diskWatch.totalBytes);
  gauge('disk_free_bytes', 'Free space on the disk of the data directory.', () => diskWatch.freeBytes);
  gauge('disk_used_bytes', 'Bytes that this store uses.', () => diskWatch.usedBytes);
  gauge('disk_live_bytes', 'Used bytes that hold current data or the Raft log.', () => diskWatch.space.liveBytes);
  gauge('disk_dead_bytes', 'Used bytes that collection can free.', () => diskWatch.space.deadBytes);
  gauge('disk_pinned_bytes', 'Used bytes that only open snapshots keep.', () => diskWatch.space.pinnedBytes);
  gauge('disk_reserved_bytes', "Free bytes set aside for the store's own work.", () => diskWatch.space.reservedBytes);
  gauge('disk_full', '1 while writes are refused because the disk is nearly full.', () => (kv.diskFull ? 1 : 0));
}

function memoryMetrics({ counter, gauge }: Meter, { memory }: Store): void {
  const byAccount = (field: 'bytes' | 'bytesMax') => (): LabelledValues =>
    Object.entries(memory).map(([account, counted]) => [{ account }, counted[field]]);
  gauge('memory_account_bytes', 'Bytes that are charged to a memory account.', byAccount('bytes'), ['account']);
  gauge('memory_account_max_bytes', 'Limit of a memory account.', byAccount('bytesMax'), ['account']);
  counter(
    'memory_refusals_total',
    'Requests of gRPC and Redis that were refused on arrival for lack of memory.',
    () => memory.incoming.refusals + memory.grpc_requests.refusals,
  );
}

function limitMetrics({ counter }: Meter, { kv }: Store): void {
  counter(
    'keyspace_limit_rejections_total',
    'Requests that were rejected by the storage quota or the rate limit of their keyspace.',
    () =>
      kv.limiters
        .all()
        .flatMap(({ name, rejections }) =>
          Object.entries(rejections).map(([limit, count]) => [{ keyspace: name, limit }, count] as const),
        ),
    ['keyspace', 'limit'],
  );
}

function historyMetrics({ counter, gauge }: Meter, { logRetention, kv }: Store): void {
  gauge('change_log_bytes', 'Approximate size of the change log before compression.', () => logRetention.bytes);
  gauge('change_log_replicas', 'Replicas that keep a change log.', () => logRetention.loggingReplicas);
  counter('changes_sent_total', 'Changes sent to feeds and backups.', () => kv.history.changesSent);
  gauge('read_snapshots', 'Open read snapshots of clients.', () => kv.readSnapshots.count);
}

function clockMetrics({ counter, gauge }: Meter, { clock, timeRepair }: Store): void {
  counter('clock_jumps_total', 'Jumps of the wall clock against the monotonic clock.', () => clock.trusted.jumps);
  gauge(
    'clock_error_seconds',
    'How far the wall clock is ahead of the cluster time (negative if it is behind).',
    () => clock.wallErrorMs / 1000,
  );
  gauge('clock_verified', '1 while a majority of the stores confirms the cluster time.', () =>
    clock.isVerified ? 1 : 0,
  );
  gauge(
    'shards_time_ahead',
    'Shards led here whose time is ahead of the cluster time.',
    () => timeRepair.report().shardsAhead,
  );
}

/** Converts to seconds and keeps every second bucket, which is enough for a graph. */
function inSeconds({ bounds, cumulative, sum }: BucketCounts): HistogramCounts {
  const isKept = (_: number, n: number): boolean => n % 2 === 0 || n >= bounds.length;
  return {
    bounds: bounds.filter(isKept).map((ms) => ms / 1_000),
    cumulative: cumulative.filter(isKept),
    sum: sum / 1_000,
  };
}

function serviceMetrics({ counter, gauge, histogram }: Meter, store: Store): void {
  const kv = store.kv.counters;
  histogram('write_seconds', 'Write latency on this store, from proposal to apply.', () =>
    inSeconds(store.kv.load.writes),
  );
  counter('writes_total', 'Writes accepted.', () => kv.writes);
  counter('reads_total', 'Reads by key accepted.', () => kv.reads);
  counter(
    'follower_reads_total',
    'Reads accepted that any replica may serve with a read index.',
    () => kv.followerReads,
  );
  counter('bounded_reads_total', 'Reads with a staleness bound that needed no read index.', () => kv.boundedReads);
  counter('stale_reads_total', 'Reads served without a read index.', () => kv.staleReads);
  counter('scans_total', 'Scans accepted.', () => kv.scans);
  counter('forwards_total', 'Operations forwarded to the leader.', () => kv.forwards);
  counter('busy_rejections_total', 'Operations refused with ServerIsBusy.', () => kv.busy);
  counter(
    'admission_refusals_total',
    'Operations rejected by admission control, by limit. Included in skerry_busy_rejections_total.',
    () => Object.entries(store.kv.admission.rejections).map(([limit, count]) => [{ limit }, count]),
    ['limit'],
  );
  counter(
    'expired_entries_total',
    'Expired entries that were removed from the shards that this store leads.',
    () => store.expiry.removed,
  );
  counter('deadlines_expired_total', 'Operations whose deadline passed.', () => kv.expired);
  gauge('watches', 'Open watches of clients.', () => store.kv.watches.count);
  gauge('operations_in_flight', 'Operations accepted but not yet completed.', () => store.kv.admission.store.count);
  gauge('operations_in_flight_bytes', 'Bytes of the operations in flight.', () => store.kv.admission.store.bytes);
  const { writes } = store.kv.admission;
  gauge('writes_under_way', 'Writes proposed that have no outcome yet.', () => writes.ops);
  gauge(
    'write_window',
    'Adaptive limit on writes in flight. It shrinks while write latency stays above its target.',
    () => writes.opsMax,
  );
  gauge('session_archive_bytes', 'Bytes of archived client sessions.', () => store.kv.sessionQuota.recount());
  const { engine } = store.replicas;
  gauge('engine_write_backlog_bytes', 'Bytes waiting to be written to the engine.', () => engine.writeBacklogBytes);
  gauge(
    'engine_compaction_debt_bytes',
    'Estimated bytes that RocksDB still has to compact.',
    () => engine.stats.debtBytes,
  );
  gauge('engine_level0_files', 'Table files in level 0 of RocksDB.', () => engine.stats.level0Files);
  gauge(
    'engine_reader_threads',
    'Threads that read concurrently because the disk is slow.',
    () => engine.stats.readerThreads,
  );
  gauge('engine_accelerated', '1 if the engine uses the native accelerator.', () => Number(engine.stats.isAccelerated));
  const cache = cacheOf(engine);
  counter('value_cache_hits_total', 'Values read from the in-process cache.', () => cache.cacheStats.hits);
  counter('value_cache_misses_total', 'Values read from the engine.', () => cache.cacheStats.misses);
  gauge('value_cache_bytes', 'Bytes used by the value cache.', () => cache.cacheStats.bytes);
  gauge('value_cache_entries', 'Values in the cache.', () => cache.cacheStats.entries);
  gauge('placement_session_up', '1 while a session with placement is open.', () => (store.session.connected ? 1 : 0));
}

function requestMetrics({ counter, histogram }: Meter, { kv: { meter }, activity: { total } }: Store): void {
  histogram('read_seconds', 'Latency of reads and scans on this store, from request to response.', () =>
    inSeconds(meter.reads),
  );
  histogram('lock_wait_seconds', 'How long requests waited for transactions, if they had to.', () =>
    inSeconds(meter.lockWaits),
  );
  counter(
    'conflicts_total',
    'Writes whose checks failed, and transaction steps that met another transaction.',
    () => total.conflicts,
  );
  counter('read_bytes_total', 'Bytes that clients read.', () => total.readBytes);
  counter('written_bytes_total', 'Bytes of the writes of clients.', () => total.writtenBytes);
  counter('slow_requests_total', 'Requests that took at least slow_request_ms.', () => meter.slowLog.count);
  counter(
    'request_errors_total',
    'Failed requests by the kind of the error, without conflicts and redirections.',
    () => [...meter.errors].map(([error, count]) => [{ error }, count]),
    ['error'],
  );
}

/** A scrape covers the current window and the previous one, so that every Prometheus server sees a pause. */
function eventLoopLag({ gauge }: Meter): void {
  const lag = new EventLoopLag();
  const percentiles = [50, 99, 100];
  let previous = { endMs: realNowMs(), values: [0, 0, 0] };
  const read = (): LabelledValues => {
    const values = percentiles.map((of) => lag.percentileUs(of) / 1e6);
    const found = percentiles.map(
      (of, i) => [{ quantile: `${of / 100}` }, Math.max(values[i] ?? 0, previous.values[i] ?? 0)] as const,
    );
    if (realNowMs() - previous.endMs >= lagWindowMs) {
      previous = { endMs: realNowMs(), values };
      lag.reset();
    }
    return found;
  };
  // It stays a gauge despite the label `quantile`, because collectors derive the names of series from the
  // type.
  gauge('event_loop_lag_seconds', 'Event loop delay during the last one or two minutes.', read, ['quantile']);
}

function peerMetrics({ counter, gauge }: Meter, transport: StreamTransport): void {
  type Peer = ReturnType<StreamTransport['stats']>[number];
  const add = (to: AddMetric, name: string, help: string, read: (peer: Peer) => number): void => {
    to(`transport_${name}`, help, () => transport.stats().map((p) => [{ peer: `${p.hostId}` }, read(p)]), ['peer']);
  };
  add(counter, 'frames_sent_total', 'Frames sent to a peer store.', (p) => p.framesSent);
  add(counter, 'frames_received_total', 'Frames received from a peer store.', (p) => p.framesReceived);
  add(counter, 'sent_bytes_total', 'Bytes sent to a peer store.', (p) => p.bytesSent);
  add(counter, 'received_bytes_total', 'Bytes received from a peer store.', (p) => p.bytesReceived);
  add(counter, 'messages_sent_total', 'Raft messages sent to a peer store.', (p) => p.messagesSent);
  add(counter, 'messages_dropped_total', 'Raft messages to a peer store that were dropped.', (p) => p.messagesDropped);
  add(gauge, 'connected', '1 while a peer store is connected.', (p) => (p.connected ? 1 : 0));
}
