import type { MirrorState } from '../../client/core/history/mirror_access.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import { SkerryError } from '../../client/index.js';
import { describePeer, incompleteReason, isStandby } from '../../model/mirror_state.js';
import { type LineageFork, type MirrorPeer, type MirrorRecord, MirrorRole } from '../../gen/skerry/v1/mirror.js';
import { revisionText } from '../../net/wire/row_codec.js';
import { readFork } from './lineage.js';
import type { MirrorSource } from './source.js';

/** Decides whether two keyspaces may be a source and its standby. A failed check has changed nothing. */

type RefusalReason =
  | 'SAME_KEYSPACE'
  | 'SWAPPED'
  | 'PARTITIONING_DIFFERS'
  | 'HISTORY_OFF'
  | 'NOT_EMPTY'
  | 'OTHER_SOURCE'
  | 'CURSOR_EXPIRED'
  | 'STANDBY_DAMAGED'
  | 'PROMOTED'
  | 'FROZEN'
  | 'NOT_A_STANDBY'
  | 'COPY_INCOMPLETE'
  | 'HANDED_OVER'
  | 'SWITCHOVER_CANCELLED'
  | 'SOURCE_READ_ONLY'
  | 'SOURCE_DROPPED'
  | 'POLICY_NOT_MET'
  | 'FORKED';

/** A failure that only an administrator can resolve. */
export class MirrorRefusal extends SkerryError {
  readonly reason: RefusalReason;

  constructor(reason: RefusalReason, message: string) {
    // The manual lists the failures by their reason, and the message is all that logs and reports keep.
    super('FAILED_PRECONDITION', `${message} (${reason})`, { details: { reason } });
    this.reason = reason;
  }
}

export const resetRemedy = 'to delete its entries and copy the source again, run `skerry mirror reset`';

const keepRemedy = 'to keep its entries, run `skerry mirror promote --force`';

export type KeyspaceIdentity = Pick<MirrorPeer, 'clusterId' | 'keyspaceId'>;

export function isSameKeyspace(peer: MirrorPeer | undefined, other: KeyspaceIdentity): boolean {
  return peer?.clusterId === other.clusterId && peer.keyspaceId === other.keyspaceId;
}

export function formatTime(timeMs: number): string {
  return new Date(timeMs).toISOString();
}

export function describeRevision(revision: number): string {
  return `${formatTime(revision / 1000)} (revision ${revisionText(revision)})`;
}

export function describeFork({ after, upTo }: LineageFork): string {
  const start = after === 0 ? '' : `after ${describeRevision(after)} and `;
  return `their histories part ${start}no later than ${describeRevision(upTo)}`;
}

export function forkRefusal(fork: LineageFork, name: string): MirrorRefusal {
  const problem = `standby ${name} has followed another history than its source has now, as after a rollback`;
  return new MirrorRefusal('FORKED', `${problem}: ${describeFork(fork)}; ${keepRemedy}; ${resetRemedy}`);
}

export function possibleForkRefusal(name: string): MirrorRefusal {
  const problem = `a shard of the source went back to an older copy, so standby ${name} may have forked`;
  return new MirrorRefusal('FORKED', `${problem}: start \`skerry mirror run\`, which compares their histories`);
}

export function damagedRefusal(name: string): MirrorRefusal {
  const problem = `standby ${name} may have lost entries in an unsafe recovery or a restore`;
  return new MirrorRefusal('STANDBY_DAMAGED', `${problem}: ${resetRemedy}`);
}

function lostWritesRefusal(name: string): MirrorRefusal {
  const cause = 'the source went through a shard recovery or a restore';
  const problem = `${cause}, so standby ${name} may have the only copy of some writes, and cannot continue`;
  return new MirrorRefusal('FORKED', `${problem}: ${keepRemedy}; ${resetRemedy}`);
}

export function droppedSourceRefusal({ peer, role }: MirrorRecord, name: string): MirrorRefusal {
  const problem = `the source of standby ${name}, ${describePeer(peer)}, was dropped`;
  const remedy = role === MirrorRole.STANDBY ? keepRemedy : 'drop the standby, whose copy is not complete';
  return new MirrorRefusal('SOURCE_DROPPED', `${problem}: remove this mirror; ${remedy}`);
}

export function checkHistory({ state, peer: { name } }: MirrorSource): void {
  if (state.retainMs > 0 && state.availableAfter !== null) return;
  const remedy = `run \`skerry keyspace history set ${name} --retain 24h\` on the source cluster`;
  throw new MirrorRefusal('HISTORY_OFF', `the source keyspace ${name} keeps no history: ${remedy}`);
}

/** The checks that do not depend on what the standby contains. */
export function checkPair(source: MirrorSource, standby: KeyspaceClient): void {
  if (isSameKeyspace(source.peer, standby)) {
    const message = `the source and the standby are both ${describePeer(source.peer)}`;
    throw new MirrorRefusal('SAME_KEYSPACE', `${message}: --source names the source, and --placement the standby`);
  }
  const { record } = source.state;
  if (isStandby(record) && isSameKeyspace(record?.peer, standby)) {
    const message = `the source, ${describePeer(source.peer)}, is itself the standby of this keyspace`;
    throw new MirrorRefusal('SWAPPED', `${message}: swap --source and --placement`);
  }
  if (record?.role === MirrorRole.COPYING) {
    // The error is retryable, because the copy completes without an administrator.
    const message = 'the source is itself a standby whose copy is not complete';
    throw new SkerryError('FAILED_PRECONDITION', message, { retryable: true, details: { reason: incompleteReason } });
  }
  if (source.client.isOrdered !== standby.isOrdered) {
    const message = 'only one of the source and the standby is a hash keyspace';
    throw new MirrorRefusal('PARTITIONING_DIFFERS', `${message}: drop the standby, and the mirror creates it`);
  }
}

export function checkPeer(source: MirrorSource, { peer }: MirrorRecord, name: string): void {
  if (isSameKeyspace(peer, source.peer)) return;
  const isRecreated = peer?.clusterId === source.peer.clusterId && peer.name === source.peer.name;
  const problem = isRecreated
    ? `the source keyspace ${peer.name} was dropped and created again, and standby ${name} has the old one`
    : `keyspace ${name} is a standby of ${describePeer(peer)}, not of ${describePeer(source.peer)}`;
  throw new MirrorRefusal('OTHER_SOURCE', `${problem}: ${keepRemedy}; ${resetRemedy}`);
}

/** Returns why a standby cannot continue from its cursor, or null if it can. */
export function findGap(
  source: MirrorSource,
  { record, hasRecoveredShard }: MirrorState,
  name: string,
): MirrorRefusal | null {
  const fork = readFork(record);
  if (fork !== undefined) return forkRefusal(fork, name);
  if (record === undefined || record.cursor === 0) return null;
  const isExpired = record.cursor < (source.state.availableAfter ?? 0);
  if (!hasRecoveredShard && !isExpired && !source.hasLeftTimelineOf(record)) return null;
  // The lineage will not be compared, so a fork cannot be ruled out.
  if (source.mayHaveLostWritesOf(record)) return lostWritesRefusal(name);
  if (hasRecoveredShard) return damagedRefusal(name);
  const problem = `standby ${name} is complete up to ${formatTime(record.completeAtMs)}`;
  return new MirrorRefusal(
    'CURSOR_EXPIRED',
    `${problem}, and the source's history no longer reaches back that far: ${resetRemedy}`,
  );
}

/** Returns why a mirror must leave a keyspace alone that once was a source or a standby, or null. */
export function findFinalRole(record: MirrorRecord | undefined, name: string): MirrorRefusal | null {
  if (record?.role === MirrorRole.PROMOTED) {
    const problem = `keyspace ${name} was promoted, and is no longer a standby of ${describePeer(record.peer)}`;
    return new MirrorRefusal('PROMOTED', `${problem}: remove this mirror, or run it in the other direction`);
  }
  if (record?.role !== MirrorRole.FROZEN) return null;
  const problem = `keyspace ${name} is the source of an unfinished switchover to ${describePeer(record.peer)}`;
  const remedy =
    'repeat `skerry mirror promote` there, or cancel the switchover with `skerry mirror promote --force` here';
  return new MirrorRefusal('FROZEN', `${problem}: ${remedy}`);
}
