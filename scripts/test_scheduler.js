// Decides which test files share a process, and when each process starts. Many files mostly wait for timeouts
// and elections, and others keep every core busy, so the number of processes follows the measured CPU use.
import { cpus } from 'node:os';
import { isLong } from './job_table.js';
import { findSeconds } from './test_times.js';

/** This many processes always run. */
const jobsMin = 2;
/** A waiting file can become busy at any time, so this bounds the overload that its neighbours can cause. */
const jobsMax = 4;
/** One more process starts after each interval in which at least this many cores were idle on average. */
const idleCoresMin = 0.5;
const sampleIntervalMs = 2_000;

/** The slowest files start first, so that none of them runs alone at the end. */
const slowFiles = [
  'packages/',
  'cluster/network_',
  'harper_binding',
  'compat/',
  'cluster/client_exit',
  'cli/playground',
  'cli/readme',
  'cluster/rolling_upgrade',
  'sim/',
  'cluster/',
  'cli/',
];

/** Of the files that match one of these patterns, only one runs at a time. */
const exclusiveFiles = [
  // The first of these installs the binding, and the other reuses it.
  /\/harper_binding\./,
  // Each of these keeps two cores busy at times, and checks guarantees that have time limits.
  /\/contract\/(plain|tls)\./,
];

/** The maximum average number of files in one process. More would save little, and leave a core idle at the end. */
const groupFilesMax = 150;
/** These quick files get a process of their own, as all long files do. */
const isolatedFiles = [
  // It checks which modules its process has loaded.
  '/store/startup_modules.',
];

/**
 * The lower layers come first, and so share a process. Their large buffers cause many major collections, which are
 * expensive in a heap that still holds the clusters of earlier files.
 */
const lowerLayers = /\/test\/(base|consensus|fuzz|linearizability|model|net|raft|storage)\//;

/**
 * Divides the files into groups of equal recorded time, which each run in one process. The same files always
 * give the same groups, so a failure that depends on an earlier file can be repeated.
 */
export function groupFiles(files) {
  const isIsolated = (file) => isLong(file) || isolatedFiles.some((part) => file.includes(part));
  const shared = files.filter((file) => !isIsolated(file)).sort();
  shared.sort((a, b) => lowerLayers.test(b) - lowerLayers.test(a));
  const count = jobsMin * Math.ceil(shared.length / groupFilesMax / jobsMin);
  const groupSeconds = shared.reduce((sum, file) => sum + findSeconds(file), 0) / count;
  const groups = Array.from({ length: count }, () => []);
  let seconds = 0;
  for (const file of shared) {
    groups[Math.floor((seconds + findSeconds(file) / 2) / groupSeconds)].push(file);
    seconds += findSeconds(file);
  }
  return [...groups.filter((group) => group.length > 0), ...files.filter(isIsolated).map((file) => [file])];
}

function startRank(group) {
  const index = slowFiles.findIndex((part) => group.some((file) => file.includes(part)));
  return index === -1 ? slowFiles.length : index;
}

const conflicts = (a, b) =>
  exclusiveFiles.some((pattern) => [a, b].every((group) => group.some((file) => pattern.test(file))));

/**
 * Returns a function that measures the average number of idle cores since its previous call. Work of a low
 * priority counts as idle time, because it yields to the tests.
 */
export function idleCoreMeter() {
  const read = () => ({
    idleMs: cpus().reduce((sum, { times }) => sum + times.idle + times.nice, 0),
    atMs: performance.now(),
  });
  let last = read();
  return () => {
    const previous = last;
    last = read();
    return (last.idleMs - previous.idleMs) / (last.atMs - previous.atMs);
  };
}

/** Calls `run` for each group, and resolves when all calls have. `jobs` sets a fixed number of groups. */
export function runGroups(
  groups,
  run,
  { jobs, measureIdleCores = idleCoreMeter(), intervalMs = sampleIntervalMs } = {},
) {
  const waiting = groups.toSorted((a, b) => startRank(a) - startRank(b));
  const running = new Set();
  return new Promise((resolve, reject) => {
    const timer = setInterval(() => {
      if (measureIdleCores() >= idleCoresMin && running.size < (jobs ?? jobsMax)) startNext();
    }, intervalMs);

    /** Returns false if no group can start now. */
    function startNext() {
      const index = waiting.findIndex((group) => ![...running].some((other) => conflicts(group, other)));
      if (index === -1) return false;
      const [group] = waiting.splice(index, 1);
      running.add(group);
      run(group).then(() => {
        running.delete(group);
        fill();
      }, reject);
      return true;
    }

    function fill() {
      while (running.size < (jobs ?? jobsMin)) if (!startNext()) break;
      if (running.size > 0) return;
      clearInterval(timer);
      resolve();
    }

    fill();
  });
}
