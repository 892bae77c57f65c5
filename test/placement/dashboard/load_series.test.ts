import t from 'tap';
import { loadSampleMs, loadSamplesMax } from '../../../placement/limits.js';
import { type LoadPoint, LoadSeries, rangeMinutes } from '../../../placement/view/activity/load_series.js';
import { assertMatch } from '../../support/assertions.js';

function point(readsPerS: number, readBuckets: readonly number[]): LoadPoint {
  const unknown = {
    syncMs: null,
    lagMs: null,
    cpuCores: null,
    residentBytes: null,
    unavailableShards: null,
    underReplicatedShards: null,
  };
  return {
    readsPerS,
    writesPerS: 0,
    errorsPerS: 0,
    conflictsPerS: 0,
    lockWaitsPerS: 0,
    ...unknown,
    readBuckets,
    writeBuckets: [],
  };
}

t.test('each time range covers its length with a bounded number of samples', async (t) => {
  const series = new LoadSeries();
  for (let n = 1; n <= (25 * 3_600_000) / loadSampleMs; n++) {
    series.add(n % 2 === 0 ? point(10, [90]) : point(30, [0, 0, 0, 0, 10]), n * loadSampleMs);
    if (n === 12) t.equal(series.samples(1_440).length, 12, 'a short history is shown in full detail');
  }
  for (const minutes of rangeMinutes) {
    const samples = series.samples(minutes);
    t.equal(samples.length, loadSamplesMax);
    t.equal(((samples[1]?.atWallMs ?? 0) - (samples[0]?.atWallMs ?? 0)) * loadSamplesMax, minutes * 60_000);
  }
  assertMatch(t, series.samples(60).at(-1), {
    readsPerS: 20,
    readP50Ms: 0.25,
    readP99Ms: 1,
    writeP99Ms: null,
    syncMs: null,
  });
  series.add(null, 0);
  assertMatch(t, series.samples(15).at(-1), { readsPerS: null }, 'a silent store leaves a gap');
});
