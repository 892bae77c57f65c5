import type { LogAuthor } from './log_author.js';
import { MixedLoad } from './mixed_load.js';

export interface Scenario {
  /** The name of its log, which ends with its cluster versions. */
  readonly name: string;
  readonly write: (log: LogAuthor) => void;
}

const allVersions = Array.from({ length: 13 }, (_, at) => at + 1);

/** The last raise converts whatever the earlier versions have left. */
function writeMixed(log: LogAuthor, versions: readonly number[]): void {
  const load = new MixedLoad(log, versions.length * 100 + (versions[0] ?? 0));
  for (const [at, version] of versions.entries()) {
    log.raise(version);
    load.run(versions.length > 2 ? 10 : 20);
    if (at > 0) continue;
    load.removeStore();
    load.run(20);
  }
}

/** Exceeds the number and the bytes of the records that version 12 keeps, and retries the oldest request. */
function writeRequests(log: LogAuthor, versions: readonly number[]): void {
  for (const version of versions) {
    log.raise(version);
    const claim = log.claim(`first-${version} ann`);
    log.add({ kind: 'allocateIds', count: 1, claim });
    const count = version === versions[0] ? 4_100 : 10;
    for (let at = 0; at < count; at++) log.add({ kind: 'recordRequest', claim: log.claim(`${version}-${at} bob`) });
    log.add({ kind: 'allocateIds', count: 1, claim });
    log.checkpoint();
  }
}

function writeResponses(log: LogAuthor, versions: readonly number[]): void {
  const response = 'A'.repeat(32 * 1024);
  for (const version of versions) log.raise(version);
  for (let at = 0; at < 260; at++) log.add({ kind: 'recordRequest', claim: log.claim(`${at} ann`, { response }) });
  log.checkpoint();
}

/** More names connect than can be expected, and some of them then become users. */
function writeUsers(log: LogAuthor, versions: readonly number[]): void {
  const connect = (user: string): number => log.add({ kind: 'allocateUserSession', user, wallMs: log.wallMs++ });
  for (const version of versions) {
    log.raise(version);
    log.putUser(`known-${version}`);
    const names = Array.from({ length: version === versions[0] ? 1_030 : 5 }, (_, at) => `name-${version}-${at}`);
    for (const name of names) connect(name);
    log.checkpoint();
    for (const name of [...names.slice(0, 2), ...names.slice(-2)]) {
      log.putUser(name);
      connect(name);
    }
    log.checkpoint();
  }
}

function vary(kind: string, write: typeof writeMixed, histories: readonly (readonly number[])[]): Scenario[] {
  return histories.map((versions) => ({ name: [kind, ...versions].join('_'), write: (log) => write(log, versions) }));
}

export const scenarios: readonly Scenario[] = [
  ...vary('mixed', writeMixed, [...allVersions.slice(0, -1).map((version) => [version, 13]), [13]]),
  { name: 'mixed_all', write: (log) => writeMixed(log, allVersions) },
  ...vary('requests', writeRequests, [[12, 13], [13]]),
  ...vary('responses', writeResponses, [[12], [13]]),
  ...vary('users', writeUsers, [[11, 12], [12, 13], [13]]),
];
