// Keeps the latest result of each job in a committed file, and decides whether it still describes the code.
import { execFileSync, spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { jobs } from './job_table.js';
import { listChangedFiles } from './test_affected.js';

const resultsFile = '.ci/results.tsv';
const columns = ['job', 'verdict', 'commit', 'seed', 'seconds', 'ended'];
const coveredByAll = 'src/base test/support package-lock.json';

export function readResults() {
  const rows = readFileSync(resultsFile, 'utf8').trim().split('\n').slice(1);
  const parse = (row) => Object.fromEntries(row.split('\t').map((cell, at) => [columns[at], cell]));
  return Object.fromEntries(rows.map(parse).map((result) => [result.job, result]));
}

export function recordResult(result) {
  const results = { ...readResults(), [result.job]: result };
  const rows = Object.keys(jobs).flatMap((name) => (name in results ? [columns.map((key) => results[name][key])] : []));
  writeFileSync(resultsFile, [columns, ...rows].map((row) => `${row.join('\t')}\n`).join(''));
}

const listChanges = (commit) => listChangedFiles(commit).filter((file) => file !== resultsFile);

/** Returns the commit whose files the working tree has, or null if it has uncommitted changes. */
export const findCleanCommit = () =>
  listChanges('HEAD').length > 0 ? null : execFileSync('git', ['rev-parse', '--short=8', 'HEAD']).toString().trim();

/** Returns `failed`, `never run`, `stale` or `passed`. A failure lasts until the job passes. */
export function findState(name, result = readResults()[name]) {
  if (result?.verdict !== 'passed') return result === undefined ? 'never run' : 'failed';
  // A shallow clone or a rebase can lack the commit.
  if (spawnSync('git', ['cat-file', '-e', `${result.commit}^{commit}`]).status !== 0) return 'stale';
  const { covers, files = [] } = jobs[name];
  const ownTests = files.map((prefix) => `test/${prefix.split('/')[0]}/`);
  const prefixes = covers === undefined ? [''] : [...`${covers} ${coveredByAll}`.split(' '), ...ownTests];
  const isCovered = (file) => prefixes.some((prefix) => file.startsWith(prefix));
  return listChanges(result.commit).some(isCovered) ? 'stale' : 'passed';
}

/** Returns all jobs with their states and results: the failed ones first, and the oldest first within a state. */
export function listStalestFirst() {
  const results = readResults();
  const rank = ({ state }) => ['failed', 'never run', 'stale', 'passed'].indexOf(state);
  return Object.keys(jobs)
    .map((job) => ({ job, ended: '', ...results[job], state: findState(job, results[job]) }))
    .sort((a, b) => rank(a) - rank(b) || a.ended.localeCompare(b.ended));
}
