// Decides when each test file starts. Many files mostly wait for timeouts and elections, and others keep
// every core busy, so the number of files that run at once follows the measured CPU use.
import { cpus } from 'node:os';

/** This many files always run. */
const jobsMin = 2;
/** A waiting file can become busy at any time, so this bounds the overload that its neighbours can cause. */
const jobsMax = 4;
/** One more file starts after each interval in which at least this many cores were idle on average. */
const idleCoresMin = 0.5;
const sampleIntervalMs = 2_000;

/** The slowest files start first, so that none of them runs alone at the end. */
const slowFiles = [
  'packages/',
  'cluster/network_',
  'harper_binding',
  'compatibility/',
  'cluster/client_exit',
  'cli/playground',
  'cli/readme',
  'cluster/rolling_upgrade',
  'sim/',
  'cluster/',
  'cli/',
];

/** Of the files that match one of these patterns, only one runs at a time. */
const exclusiveGroups = [
  // These listen on the playground's default ports.
  /\/test\/(cli\/(playground|readme)|packages\/(packages|git_install)|examples\/)/,
  // The first of these builds a release, and the others reuse it.
  /\/test\/(compatibility\/.*\.long|cluster\/rolling_upgrade)/,
  // The first of these installs the binding, and the other reuses it.
  /\/harper_binding\./,
];

function startRank(file) {
  const index = slowFiles.findIndex((part) => file.includes(part));
  return index === -1 ? slowFiles.length : index;
}

const conflicts = (a, b) => exclusiveGroups.some((group) => group.test(a) && group.test(b));

/** Returns a function that measures the average number of idle cores since its previous call. */
export function idleCoreMeter() {
  const read = () => ({ idleMs: cpus().reduce((sum, { times }) => sum + times.idle, 0), atMs: performance.now() });
  let last = read();
  return () => {
    const previous = last;
    last = read();
    return (last.idleMs - previous.idleMs) / (last.atMs - previous.atMs);
  };
}

/** Calls `run` for each file, and resolves when all calls have. `jobs` sets a fixed number of files. */
export function runFiles(files, run, { jobs, measureIdleCores = idleCoreMeter(), intervalMs = sampleIntervalMs } = {}) {
  const waiting = files.toSorted((a, b) => startRank(a) - startRank(b));
  const running = new Set();
  return new Promise((resolve, reject) => {
    const timer = setInterval(() => {
      if (measureIdleCores() >= idleCoresMin && running.size < (jobs ?? jobsMax)) startNext();
    }, intervalMs);

    /** Returns false if no file can start now. */
    function startNext() {
      const index = waiting.findIndex((file) => ![...running].some((other) => conflicts(file, other)));
      if (index === -1) return false;
      const [file] = waiting.splice(index, 1);
      running.add(file);
      run(file).then(() => {
        running.delete(file);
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
