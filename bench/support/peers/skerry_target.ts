import type { SkerryClient } from '../../../src/client/index.js';
import { BenchCluster } from '../bench_cluster.js';
import { type Counters, type LoadOutcome, growth } from '../drive.js';
import { ttlSeconds, type Target } from './target.js';

const syncs = 'skerry_raftlog_syncs_total';
const frames = 'skerry_transport_frames_sent_total';
const leaseReads = 'skerry_read_points_by_lease_total';
const turns = 'skerry_turns_total';
const entries = 'skerry_entries_proposed_total';
const applyBatches = 'skerry_apply_batches_total';
const roundReads = 'skerry_read_points_by_round_total';

/**
 * Starts a Skerry cluster and a client that allows `clients` operations in flight. Later revisions call this
 * function for `--against`.
 */
export async function startSkerryTarget(
  options: { readonly shards: number; readonly clients: number },
  tls = false,
): Promise<Target> {
  const cluster = await BenchCluster.start({ tls });
  try {
    await cluster.createKeyspace({ shards: options.shards });
    return createTarget(
      tls ? 'skerry with TLS' : 'skerry',
      cluster,
      await cluster.connect({ inFlightOps: Math.max(4_096, options.clients) }),
    );
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

function createTarget(name: string, cluster: BenchCluster, client: SkerryClient): Target {
  return {
    name,
    dataDir: cluster.local.dataDir,
    put: (key, value) => client.set(key, value),
    get: (key) => client.get(key),
    putWithTtl: (key, value) => client.set(key, value, { expireInMs: ttlSeconds * 1_000 }),
    putUnless: async (absent, keys, value) => {
      const mutations = keys.map((key) => ({ type: 'set', key, value }) as const);
      return (await client.write({ checks: [{ key: absent, revision: 0 }], mutations })).ok;
    },
    counters: () => cluster.counters(syncs, frames, turns, entries, applyBatches, leaseReads, roundReads),
    figures: (before, after, driven) => computeRates(before, after, driven),
    stop: () => cluster.stop(),
  };
}

function computeRates(before: Counters, after: Counters, { seconds, done }: LoadOutcome): Record<string, number> {
  const grown = growth(before, after);
  return {
    'syncs/s per store': grown(syncs) / 3 / seconds,
    'turns/s per store': grown(turns) / 3 / seconds,
    'engine batches/s per store': grown(applyBatches) / 3 / seconds,
    'Raft entries per operation': grown(entries) / done,
    'frames/s per store': grown(frames) / 3 / seconds,
    'syncs of a store per operation': grown(syncs) / 3 / done,
    'read points by lease/s': grown(leaseReads) / seconds,
    'read points by round/s': grown(roundReads) / seconds,
  };
}
