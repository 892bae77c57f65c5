import type { Counters, LoadOutcome } from '../drive.js';
import type { OptionsOf } from '../workload.js';

/** A key-value service to benchmark. It has three members and syncs writes on a majority before replying. */
export interface Target {
  readonly name: string;
  /** The data directory. */
  readonly dataDir: string;
  put(key: string, value: Buffer): Promise<unknown>;
  /** Performs a linearizable read. */
  get(key: string): Promise<Uint8Array | null>;
  /** Writes an entry with its own TTL of ttlSeconds. */
  putWithTtl(key: string, value: Buffer): Promise<unknown>;
  /** Atomically writes all `keys` unless the key `absent` exists. Returns whether they were written. */
  putUnless(absent: string, keys: readonly string[], value: Buffer): Promise<boolean>;
  /** Returns the CPU seconds of each process and any target-specific counters. */
  counters(): Promise<Counters>;
  /** Derives target-specific figures from the counters before and after a run. */
  figures(before: Counters, after: Counters, driven: LoadOutcome): Record<string, number>;
  stop(): Promise<void>;
}

/** The TTL is longer than a comparison takes, so that no target spends time on expiry. */
export const ttlSeconds = 3_600;

/** A target that supports watches. */
export interface WatchedTarget extends Target, AsyncDisposable {
  /**
   * Calls `onChange` with the value of each later change to a key or prefix. Resolves with a function that
   * stops the watch.
   */
  watch(key: string, isPrefix: boolean, onChange: (value: string) => void): Promise<() => void>;
}

export const keyValueOptions = {
  clients: { kind: 'integers', about: 'numbers of operations in flight', default: '256', max: 65_536 },
  shards: { kind: 'integer', about: 'shards', default: 64, min: 1, max: 16_384 },
  value: { kind: 'integer', about: 'bytes per value', default: 256, min: 0, max: 1_048_576 },
  keys: { kind: 'integer', about: 'distinct keys', default: 100_000, min: 1, max: 100_000_000 },
  seconds: { kind: 'number', about: 'seconds per run', default: 1.25, min: 0.1, max: 86_400 },
  warmup: { kind: 'number', about: 'seconds before the first run of each target', default: 6, min: 0, max: 3_600 },
  runs: { kind: 'integer', about: 'runs of each target and load', default: 12, min: 1, max: 1_000 },
  peer: {
    kind: 'text',
    about: 'also measure etcd with a Node.js client, or Skerry with TLS',
    default: '',
    among: ['', 'etcd', 'tls'],
  },
  against: { kind: 'text', about: 'also measure this git revision or built checkout', default: '' },
} as const;

export type KeyValueOptions = OptionsOf<typeof keyValueOptions>;
