import { Prng } from '../../src/base/prng.js';
import { zeroCounts } from '../../src/model/request_counts.js';
import type { RequestCounts, ScopedCounts } from '../../src/gen/skerry/v1/activity.js';
import { decodeNextKey, type ScanOp } from '../../src/net/wire/kv_codec.js';
import type { SplitSample } from '../shard/load_split_key.js';
import type { ShardStateMachine } from '../shard/shard_state_machine.js';
import type { ShardWrite } from '../shard/shard_write.js';
import { contendedKeysMax, keySamplesMin, keySamplesPerInterval, sampledIntervalsKept } from './limits.js';

/** The shard fields that key sampling uses. */
export type MeasuredShard = Pick<ShardStateMachine, 'shardId' | 'shard' | 'shardKeys'>;

const smallWriteKeysMax = 32;

export type SampledWrite = Pick<ShardWrite, 'keys' | 'checkKeys'>;

interface TrackedKey {
  readonly machine: MeasuredShard;
  readonly counts: RequestCounts;
  samples: number;
}

/**
 * Finds the hottest keys of an interval by sampling one key in `period`, and counting each sample `period`
 * times. The period follows the load, so a light load is counted exactly, and the cost per interval is
 * nearly constant. A request that is not sampled costs one subtraction.
 *
 * The gaps between samples are random, so that a periodic access pattern cannot hide a key. The generator is
 * the sampler's own, which leaves the random choices of a simulation unaffected.
 */
export class KeySampler {
  readonly #prng = new Prng(1);
  /** By engine key, which includes the keyspace. */
  #keys = new Map<string, TrackedKey>();
  #period = 1;
  /** The number of keys to skip before the next sample. */
  #skip = 0;
  #samples = 0;
  #estimatedKeys = 0;
  /** The samples in the order of their requests, of this interval and of the earlier ones. */
  #sampled: SplitSample[] = [];
  #earlier: SplitSample[][] = [];

  /** `rows` may cover only the first keys. */
  read(machine: MeasuredShard, engineKeys: readonly Buffer[], rows: readonly (Buffer | null)[]): void {
    while (this.#skip < rows.length) {
      const bytes = rows[this.#skip]?.length ?? 0;
      const period = this.#period;
      const counts = this.#sample(machine, engineKeys);
      counts.reads += period;
      counts.readBytes += period * bytes;
    }
    this.#skip -= rows.length;
  }

  /** Counts `writes` writes to each of the keys, which have `bytes` in total. */
  write(machine: MeasuredShard, write: SampledWrite, writes: number, bytes: number): void {
    const accesses = write.keys.length * writes;
    let span: SplitSample | undefined;
    while (this.#skip < accesses) {
      const period = this.#period;
      span ??= findWriteSpan(write);
      const counts = this.#sample(machine, write.keys, span);
      counts.writes += period;
      counts.writtenBytes += Math.round((period * bytes) / accesses);
    }
    this.#skip -= accesses;
  }

  /** Samples the range that an encoded page covers. It counts for splits, but is not a request for a key. */
  scan(
    { shardKeys }: MeasuredShard,
    scan: Pick<ScanOp, 'startKey' | 'endKey' | 'prefix' | 'reverse'>,
    page: Buffer,
  ): void {
    if (this.#skip === 0) {
      const nextKey = decodeNextKey(page);
      const bound = nextKey.length === 0 ? {} : scan.reverse ? { startKey: nextKey } : { endKey: nextKey };
      const { start, end } = shardKeys.scanRange({ ...scan, ...bound });
      this.#advance({ start: start.toString('latin1'), end: end.toString('latin1') });
    }
    this.#skip--;
  }

  /** The samples of the last intervals, oldest first. */
  recentSamples(): readonly (readonly SplitSample[])[] {
    return [...this.#earlier, this.#sampled];
  }

  /** Returns the counts to which a lock wait or conflict is added, or null if too many keys are tracked. */
  contended(machine: MeasuredShard, engineKey: Buffer): RequestCounts | null {
    const name = engineKey.toString('latin1');
    const isFull = this.#keys.size - this.#samples >= contendedKeysMax;
    return isFull ? (this.#keys.get(name)?.counts ?? null) : this.#track(machine, name).counts;
  }

  /** Ends the interval, and returns the keys that stand out from the sampling noise. */
  take(): ScopedCounts[] {
    const found: ScopedCounts[] = [];
    for (const [name, { machine, counts, samples }] of this.#keys) {
      const isReliable = samples >= keySamplesMin || samples === counts.reads + counts.writes;
      if (!isReliable && counts.lockWaits + counts.conflicts === 0) continue;
      const key = Buffer.from(name.slice(machine.shardKeys.userKeyAt), 'latin1');
      // A range that begins at the start of a keyspace or slot has no key.
      if (key.length > 0) found.push({ keyspaceId: machine.shard.keyspaceId, shardId: machine.shardId, key, counts });
    }
    this.#period = Math.max(1, Math.ceil(this.#estimatedKeys / keySamplesPerInterval));
    this.#skip = Math.min(this.#skip, 2 * (this.#period - 1));
    this.#keys = new Map();
    this.#earlier = [...this.#earlier, this.#sampled].slice(-sampledIntervalsKept);
    this.#sampled = [];
    this.#samples = 0;
    this.#estimatedKeys = 0;
    return found;
  }

  /** Samples the key at the current position, and chooses the next position. */
  #sample(machine: MeasuredShard, engineKeys: readonly Buffer[], span?: SplitSample): RequestCounts {
    const name = engineKeys[this.#skip % engineKeys.length]?.toString('latin1') ?? '';
    const tracked = this.#track(machine, name);
    tracked.samples++;
    this.#advance(span ?? name);
    return tracked.counts;
  }

  #advance(sample: SplitSample): void {
    this.#sampled.push(sample);
    this.#estimatedKeys += this.#period;
    if (++this.#samples % keySamplesPerInterval === 0) this.#period *= 2;
    this.#skip += this.#period === 1 ? 1 : this.#prng.int(1, 2 * this.#period - 1);
  }

  #track(machine: MeasuredShard, name: string): TrackedKey {
    let tracked = this.#keys.get(name);
    if (tracked === undefined) this.#keys.set(name, (tracked = { machine, counts: zeroCounts(), samples: 0 }));
    return tracked;
  }
}

/** Returns the range of the keys of a small write. A large one shares the cost of crossing shards among many keys. */
function findWriteSpan({ keys, checkKeys }: SampledWrite): SplitSample | undefined {
  const count = keys.length + checkKeys.length;
  if (count < 2 || count > smallWriteKeysMax) return undefined;
  const all = [...keys, ...checkKeys];
  const first = all.reduce((a, b) => (a.compare(b) <= 0 ? a : b));
  const last = all.reduce((a, b) => (a.compare(b) >= 0 ? a : b));
  return { start: first.toString('latin1'), end: `${last.toString('latin1')}\0`, isWrite: true };
}
