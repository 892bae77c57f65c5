import { addDelays, delayAtQuantile } from '../../../src/model/delay_buckets.js';
import { loadSampleMs, loadSamplesMax, samplesPerSave } from '../../limits.js';

/** The time ranges of the charts in minutes. Each has loadSamplesMax samples. */
export const rangeMinutes = [15, 60, 360, 1_440] as const;
export type RangeMinutes = (typeof rangeMinutes)[number];

const averagedNames = [
  'readsPerS',
  'writesPerS',
  'errorsPerS',
  'conflictsPerS',
  'lockWaitsPerS',
  'syncMs',
  'lagMs',
  'cpuCores',
  'residentBytes',
  'unavailableShards',
  'underReplicatedShards',
] as const;
type Averages = Readonly<Record<(typeof averagedNames)[number], number | null>>;

/** The load of a store or of the cluster during one sampling interval. An unknown value is null. */
export interface LoadPoint extends Averages {
  readonly readBuckets: readonly number[];
  readonly writeBuckets: readonly number[];
}

/** The load during one step of a chart. Latencies are in milliseconds, and null without requests. */
export interface LoadSample extends Averages {
  readonly atWallMs: number;
  readonly readP50Ms: number | null;
  readonly readP99Ms: number | null;
  readonly writeP50Ms: number | null;
  readonly writeP99Ms: number | null;
}

const sampleNames = ['atWallMs', 'readP50Ms', 'readP99Ms', 'writeP50Ms', 'writeP99Ms', ...averagedNames] as const;

/** The saved samples of a time range, by column. A later release may add columns. */
export type SavedSamples = Readonly<Record<string, readonly (number | null)[]>>;

/** The samples of one time range, and the points of its next sample. */
class Resolution {
  /** Oldest first. */
  readonly samples: LoadSample[] = [];
  /** The number of samples since the last save. */
  unsaved = 0;
  readonly #pointsPerSample: number;
  #points = 0;
  #sums = new Map<string, { readonly sum: number; readonly count: number }>();
  #readBuckets: number[] = [];
  #writeBuckets: number[] = [];

  constructor(minutes: number) {
    this.#pointsPerSample = (minutes * 60_000) / loadSamplesMax / loadSampleMs;
  }

  add(point: LoadPoint | null, atWallMs: number): void {
    for (const name of averagedNames) {
      const value = point?.[name] ?? null;
      const { sum = 0, count = 0 } = this.#sums.get(name) ?? {};
      if (value !== null) this.#sums.set(name, { sum: sum + value, count: count + 1 });
    }
    addDelays(this.#readBuckets, point?.readBuckets ?? []);
    addDelays(this.#writeBuckets, point?.writeBuckets ?? []);
    if (++this.#points >= this.#pointsPerSample) this.#finishSample(atWallMs);
  }

  #finishSample(atWallMs: number): void {
    const averages = averagedNames.map((name) => {
      const known = this.#sums.get(name);
      return [name, known === undefined ? null : Number((known.sum / known.count).toPrecision(4))];
    });
    this.samples.push({
      ...(Object.fromEntries(averages) as Averages),
      atWallMs,
      readP50Ms: delayAtQuantile(this.#readBuckets, 0.5),
      readP99Ms: delayAtQuantile(this.#readBuckets, 0.99),
      writeP50Ms: delayAtQuantile(this.#writeBuckets, 0.5),
      writeP99Ms: delayAtQuantile(this.#writeBuckets, 0.99),
    });
    if (this.samples.length > loadSamplesMax) this.samples.shift();
    this.unsaved++;
    this.#points = 0;
    this.#sums = new Map();
    this.#readBuckets = [];
    this.#writeBuckets = [];
  }
}

/** The load of the last day, with older data at a lower resolution. Its size is bounded. */
export class LoadSeries {
  readonly #resolutions = rangeMinutes.map((minutes) => ({ minutes, resolution: new Resolution(minutes) }));

  /** Call it every loadSampleMs. A null point leaves a gap. */
  add(point: LoadPoint | null, atWallMs: number): void {
    for (const { resolution } of this.#resolutions) resolution.add(point, atWallMs);
  }

  /** Returns the ranges that have enough new samples to be saved. */
  takeUnsaved(): [RangeMinutes, SavedSamples][] {
    const due = this.#resolutions.filter(({ resolution }) => resolution.unsaved >= samplesPerSave);
    return due.map(({ minutes, resolution }) => {
      resolution.unsaved = 0;
      const columns = sampleNames.map((name) => [name, resolution.samples.map((sample) => sample[name])] as const);
      return [minutes, Object.fromEntries(columns)];
    });
  }

  /** Continues from saved samples, after a gap. */
  restore(findSaved: (range: RangeMinutes) => SavedSamples | undefined): void {
    for (const { minutes, resolution } of this.#resolutions) {
      const saved = findSaved(minutes) ?? {};
      const toSample = (atWallMs: number, at: number): LoadSample => {
        const values = Object.fromEntries(sampleNames.map((name) => [name, saved[name]?.[at] ?? null]));
        return { ...(values as Omit<LoadSample, 'atWallMs'>), atWallMs };
      };
      const samples = (saved['atWallMs'] ?? []).map((atWallMs, at) => toSample(atWallMs ?? 0, at));
      const last = samples.at(-1);
      if (last !== undefined) samples.push(toSample(last.atWallMs + 1_000, -1));
      resolution.samples.push(...samples.slice(-loadSamplesMax));
    }
  }

  /** Returns the samples of a range. A finer resolution is used as long as it still has the whole history. */
  samples(range: RangeMinutes): readonly LoadSample[] {
    const found = this.#resolutions.find(
      ({ minutes, resolution }) => minutes === range || resolution.samples.length < loadSamplesMax,
    );
    return found?.resolution.samples ?? [];
  }
}
