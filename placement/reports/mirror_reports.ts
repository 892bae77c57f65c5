import { type MirrorReport, mirrorReportPrefix, readMirrorReport } from '../../src/model/mirror_report.js';
import { describePeer, isWritableRole } from '../../src/model/mirror_state.js';
import type { HealthWarning } from '../../src/gen/skerry/v1/admin.js';
import { type KeyspaceMirror, MirrorRole } from '../../src/gen/skerry/v1/mirror.js';
import { mirrorLagWarningMs } from '../limits.js';
import type { ClusterState } from '../state/cluster_state.js';
import type { KeyspaceRecord } from '../state/state_records.js';
import type { ClusterView } from '../view/cluster_view.js';

/**
 * The roles of keyspaces come from the shard leaders, so they are right however a command ended. The progress
 * of a standby comes from the report that its mirror writes to the metadata table.
 */

export interface NamedMirror extends KeyspaceMirror {
  readonly keyspace: string;
}

/** From the most restrictive. A keyspace whose shards differ is shown with the first role that one has. */
const rolesInOrder = [
  MirrorRole.FROZEN,
  MirrorRole.COPYING,
  MirrorRole.ADOPTING,
  MirrorRole.STANDBY,
  MirrorRole.PROMOTED,
] as const;

/** Without a view, only the standbys with a report are known. */
export function listMirrors(state: ClusterState, view: ClusterView | null, wallMs: number): NamedMirror[] {
  const mirrors = [...state.keyspaces.all()].flatMap((keyspace) => findMirror(state, view, keyspace, wallMs) ?? []);
  return mirrors.sort((a, b) => (a.keyspace < b.keyspace ? -1 : 1));
}

export function findMirror(
  state: ClusterState,
  view: ClusterView | null,
  { keyspaceId, name }: Pick<KeyspaceRecord, 'keyspaceId' | 'name'>,
  wallMs: number,
): NamedMirror | null {
  const peers = new Map<MirrorRole, KeyspaceMirror['peer']>();
  for (const [role, [shardId = 0]] of view?.census.keyspace(keyspaceId).mirrors ?? []) {
    peers.set(role, view?.status(shardId)?.mirror?.peer);
  }
  const report = findReport(state, keyspaceId, name);
  if (peers.size === 0 && report !== null)
    peers.set(report.completeAtMs === null ? MirrorRole.COPYING : MirrorRole.STANDBY, undefined);
  const role = rolesInOrder.find((one) => peers.has(one));
  if (role === undefined) return null;
  const completeAtMs = role === MirrorRole.STANDBY ? (report?.completeAtMs ?? null) : null;
  return {
    keyspaceId,
    keyspace: name,
    role,
    peer: peers.get(role),
    isPartlyWritable: !isWritableRole(role) && [...peers.keys()].some(isWritableRole),
    lagMs: completeAtMs === null ? undefined : Math.max(0, Math.round(wallMs - completeAtMs)),
    problem: role === MirrorRole.STANDBY || role === MirrorRole.COPYING ? (report?.problem ?? '') : '',
  };
}

function findReport({ metadata }: ClusterState, keyspaceId: number, name: string): MirrorReport | null {
  const entry = metadata.get(mirrorReportPrefix + name);
  const report = entry === undefined ? null : readMirrorReport(entry.value);
  return report?.keyspaceId === keyspaceId ? report : null;
}

/** Whether a keyspace rejects writes that no other keyspace may accept, until a command finishes. */
export function isFrozen({ role, isPartlyWritable }: KeyspaceMirror): boolean {
  return role === MirrorRole.FROZEN || role === MirrorRole.ADOPTING || isPartlyWritable;
}

export function findFrozenIssues(mirrors: readonly NamedMirror[]): HealthWarning[] {
  return mirrors.filter(isFrozen).map(({ keyspace, role, peer }) => ({
    problem:
      role === MirrorRole.FROZEN
        ? `keyspace ${keyspace} rejects writes until its switchover to ${describePeer(peer)} has finished: ` +
          'if `skerry mirror promote` was interrupted, repeat it there'
        : `keyspace ${keyspace} rejects writes while its role changes: if a mirror command was interrupted, repeat it`,
    command: statusCommand(keyspace),
  }));
}

export function findMirrorWarnings(mirrors: readonly NamedMirror[]): HealthWarning[] {
  return mirrors.flatMap((mirror) => {
    const { keyspace } = mirror;
    const problem = describeProblem(mirror);
    return problem === null
      ? []
      : [{ problem: `standby keyspace ${keyspace} ${problem}`, command: statusCommand(keyspace) }];
  });
}

function describeProblem({ role, lagMs, problem }: KeyspaceMirror): string | null {
  if (problem !== '') return `does not follow its source: ${problem}`;
  if (role === MirrorRole.COPYING) return 'cannot be read or promoted until its copy is complete';
  if (role !== MirrorRole.STANDBY) return null;
  if (lagMs === undefined) return 'has an unknown lag, because no mirror has reported it';
  return lagMs > mirrorLagWarningMs ? `is ${Math.floor(lagMs / 1000)} s behind its source` : null;
}

function statusCommand(keyspace: string): string {
  return `skerry mirror status --keyspace ${keyspace}`;
}
