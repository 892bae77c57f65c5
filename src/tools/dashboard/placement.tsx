import { count } from './format.js';
import { State, Table } from './parts.js';
import { Fragment, h } from './vendor/preact.js';
import type { View } from './view.js';

/** Shows the placement members, and the settings that can change while the cluster runs. */
export const placement: View<'placement'> = {
  title: 'Placement',
  everyMs: 2_000,
  show: ({ clusterVersion, members, settings }) => (
    <>
      <h2>Members</h2>
      <Table
        label="Members"
        rows={members}
        keyOf={({ memberId }) => memberId}
        none=""
        columns={[
          { title: 'Member', cell: ({ memberId }) => `member ${memberId}` },
          { title: 'Address', cell: ({ address }) => address },
          { title: 'Role', cell: ({ role, leaving }) => (leaving ? `${role}, leaving` : role) },
          {
            title: 'State',
            cell: ({ reachable }) => (
              <State tone={reachable ? 'good' : 'bad'}>{reachable ? 'up' : 'does not respond'}</State>
            ),
          },
          { title: 'Entries behind', isNumber: true, cell: ({ lag }) => count(lag) },
        ]}
      />
      <p class="none">{`The cluster version is ${clusterVersion}.`}</p>
      <h2>Settings</h2>
      <Table
        label="Settings"
        rows={settings}
        keyOf={({ name }) => name}
        none=""
        columns={[
          { title: 'Setting', cell: ({ name }) => name },
          {
            title: 'Value',
            cell: ({ value, configured, changed }) =>
              changed ? <State tone="calm">{`${value} instead of ${configured}`}</State> : value,
          },
          { title: 'Description', cell: ({ description }) => description },
        ]}
      />
      <p class="none">
        {'Change a setting with '}
        <code>skerry cluster settings set NAME=VALUE</code>.
      </p>
    </>
  ),
};
