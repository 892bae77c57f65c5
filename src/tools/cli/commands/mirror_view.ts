import type { MirrorInfo } from '../../../client/index.js';
import { describePeer } from '../../../model/mirror_state.js';

/** The part that a keyspace has in mirroring, or null for an ordinary one. */
export function mirrorView(mirrors: readonly MirrorInfo[], keyspaceId: number) {
  const mirror = mirrors.find((one) => one.keyspaceId === keyspaceId);
  if (mirror === undefined) return null;
  const { role, peer = null, lagMs = null, isPartlyWritable, problem } = mirror;
  return { role, peer, lagMs, roleChanging: isPartlyWritable, problem: problem || null };
}

export function describeMirror({
  role,
  peer,
  lagMs,
  roleChanging,
}: NonNullable<ReturnType<typeof mirrorView>>): string {
  const relation = role === 'standby' ? 'of' : role === 'frozen' ? 'for' : 'from';
  const lag = lagMs === null ? 'unknown' : `${(lagMs / 1000).toFixed(1)} s`;
  return (
    `${roleChanging ? 'partly ' : ''}${role}` +
    (peer === null ? '' : ` ${relation} ${describePeer(peer)}`) +
    (role === 'standby' ? `, lag ${lag}` : '')
  );
}
