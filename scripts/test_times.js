// Keeps the CPU time of each quick file, and selects the files of `npm test` by it.
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';

const timesFile = new URL('../test/cpu_seconds.json', import.meta.url);
const times = JSON.parse(readFileSync(timesFile, 'utf8'));

/** The recorded CPU time that `npm test` may select. */
const selectedSecondsMax = 170;
/** This file starts a cluster of real processes, and moves a replica. */
const alwaysSelected = 'cluster/kv';
/** A file without a record counts as the cheapest, so a new test always runs. */
const secondsMin = 0.01;

const keyOf = (file) => file.replace(/^(dist\/)?test\/|\.test\.[jt]s$/g, '');

export const findSeconds = (file) => times[keyOf(file)] ?? secondsMin;

/** Returns the cheapest file of each directory, and as many of the cheapest others as fit. */
export function selectCheapest(files) {
  const sorted = files.toSorted().sort((a, b) => findSeconds(a) - findSeconds(b));
  const isFirstOfDirectory = (file) => sorted.find((other) => dirname(other) === dirname(file)) === file;
  const selected = new Set(sorted.filter((file) => keyOf(file) === alwaysSelected || isFirstOfDirectory(file)));
  let seconds = [...selected].reduce((sum, file) => sum + findSeconds(file), 0);
  for (const file of sorted.filter((file) => !selected.has(file))) {
    seconds += findSeconds(file);
    if (seconds <= selectedSecondsMax) selected.add(file);
  }
  return files.filter((file) => selected.has(file));
}

export function recordTimes(results) {
  const rows = results.map(({ name, cpuSeconds }) => [keyOf(name), Math.max(secondsMin, +cpuSeconds.toFixed(2))]);
  writeFileSync(timesFile, `${JSON.stringify(Object.fromEntries(rows.sort()), null, 2)}\n`);
}
