import type { KeyspaceSummary, MirrorSummary } from '../../model/dashboard_responses.js';
import { duration } from './format.js';
import { KeyspaceLink, State, Table } from './parts.js';
import { type ComponentChildren, Fragment, h } from './vendor/preact.js';

/** Lists the keyspaces that are standbys, frozen or promoted. It shows nothing if there are none. */
export function Mirrors({ keyspaces }: { readonly keyspaces: readonly KeyspaceSummary[] }): ComponentChildren {
  const rows = keyspaces.flatMap(({ name, mirror = null }) => (mirror === null ? [] : [{ name, ...mirror }]));
  if (rows.length === 0) return null;
  return (
    <>
      <h2>Mirrors</h2>
      <Table
        label="Mirrors"
        rows={rows}
        keyOf={({ name }) => name}
        none=""
        columns={[
          { title: 'Keyspace', cell: ({ name }) => <KeyspaceLink name={name} /> },
          { title: 'Role', cell: ({ role, isFrozen }) => (isFrozen ? <State tone="bad">{role}</State> : role) },
          { title: 'Peer', cell: ({ peer }) => peer ?? 'unknown' },
          { title: 'Lag', isNumber: true, cell: describeLag },
          { title: 'Problem', cell: describeProblem },
        ]}
      />
    </>
  );
}

function describeLag({ role, lagMs }: MirrorSummary): string {
  return role !== 'standby' ? '' : lagMs === null ? 'unknown' : duration(lagMs);
}

function describeProblem({ isFrozen, problem }: MirrorSummary): string {
  return isFrozen ? 'It rejects writes until skerry mirror promote has finished.' : (problem ?? '');
}
