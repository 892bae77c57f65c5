import type { KeyspaceSummary, PolicyRow } from '../../model/dashboard_responses.js';
import { Chart } from './chart.js';
import { bytes, count, duration, estimate, plural, rate } from './format.js';
import { Mirrors } from './mirrors.js';
import { type Figure, Figures, KeyspaceLink, State, Table } from './parts.js';
import { type ComponentChildren, Fragment, h } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows the size, the limits and the load of each keyspace. */
export const keyspaces: View<'keyspaces'> = {
  title: 'Keyspaces',
  everyMs: 2_000,
  show: ({ keyspaces: rows, keyspacesLeftOut }) => (
    <>
      <Table
        label="Keyspaces"
        rows={rows}
        keyOf={({ name }) => name}
        none="There is no keyspace yet. Create one with: skerry keyspace create NAME"
        columns={[
          { title: 'Keyspace', cell: ({ name }) => <KeyspaceLink name={name} /> },
          { title: 'Size', isNumber: true, cell: (row) => bytes(row.bytes) },
          { title: 'Quota', isNumber: true, cell: showQuota },
          { title: 'Keys', isNumber: true, cell: ({ keys }) => estimate(keys) },
          { title: 'Reads/s', isNumber: true, cell: ({ readsPerS }) => rate(readsPerS) },
          { title: 'Writes/s', isNumber: true, cell: ({ writesPerS }) => rate(writesPerS) },
          { title: 'Rate limit', isNumber: true, cell: describeRateLimit },
          { title: 'History', cell: describeHistory },
          { title: 'Partitioning', cell: ({ isHash }) => (isHash ? 'hash' : 'ordered') },
          { title: 'Shards', isNumber: true, cell: ({ shards }) => count(shards) },
          { title: 'Replicas', isNumber: true, cell: ({ replicas }) => count(replicas) },
        ]}
      />
      {keyspacesLeftOut > 0 && <p class="none">{`and ${plural(keyspacesLeftOut, 'smaller keyspace')}`}</p>}
      <Mirrors keyspaces={rows} />
    </>
  ),
};

/** Shows one keyspace, with its size and load over time. */
export const keyspace: View<'keyspace'> = {
  title: 'Keyspace',
  everyMs: 2_000,
  show: ({ keyspace: row, samples, policy, policyLeftOut }) => {
    const times = samples.map(({ atS }) => atS);
    const quota = row.quotaBytes === 0 ? [] : [{ name: 'Quota', values: samples.map(() => row.quotaBytes) }];
    const params = { keyspace: row.name };
    return (
      <>
        <h2>{`Keyspace ${row.name}`}</h2>
        <p class="summary">
          <a href={linkTo('data', params)}>Browse entries</a>
          <a href={linkTo('keys', params)}>Its key map</a>
          <a href={linkTo('hot', params)}>Its hot keys</a>
          <a href={linkTo('slow', params)}>Its slow requests</a>
        </p>
        <Figures figures={listFigures(row)} />
        <Mirrors keyspaces={[row]} />
        {policy.length > 0 && (
          <Table
            label="Ranges and overrides"
            rows={policy}
            keyOf={({ keys }) => keys}
            none=""
            columns={[
              { title: 'Keys', cell: ({ keys }) => keys },
              { title: 'Rules', cell: ({ rules }) => rules },
              { title: 'Size', cell: ({ size }) => (size ? `${bytes(size.bytes)}, ${estimate(size.keys)} keys` : '') },
              { title: 'State', cell: showPolicyState },
              { title: 'Detail', cell: ({ detail }) => detail },
            ]}
          />
        )}
        {policyLeftOut > 0 && <p class="none">{`and ${count(policyLeftOut)} more`}</p>}
        <div class="charts">
          <Chart
            key={`size ${quota.length}`}
            title="Size"
            times={times}
            format={bytes}
            lines={[{ name: 'Size', values: samples.map((s) => s.bytes) }, ...quota]}
          />
          <Chart
            key="requests"
            title="Requests per second"
            times={times}
            format={rate}
            lines={[
              { name: 'Reads', values: samples.map((s) => s.readsPerS) },
              { name: 'Writes', values: samples.map((s) => s.writesPerS) },
            ]}
          />
        </div>
      </>
    );
  },
};

const policyStates = {
  met: ['good', 'met'],
  pending: ['warning', 'not met yet'],
  blocked: ['bad', 'cannot be met'],
  manual: ['calm', 'manual'],
} as const;

function showPolicyState({ state }: PolicyRow): ComponentChildren {
  const [tone, text] = policyStates[state];
  return <State tone={tone}>{text}</State>;
}

function listFigures(row: KeyspaceSummary): Figure[] {
  const { quotaBytes, rateLimit } = row;
  return [
    ['Size', quotaBytes === 0 ? 'no quota' : `of a quota of ${bytes(quotaBytes)}`, bytes(row.bytes)],
    ['Keys', 'estimated', estimate(row.keys)],
    [
      'Requests',
      rateLimit === 0 ? 'per second' : `of ${count(rateLimit)} per second`,
      rate(row.readsPerS + row.writesPerS),
    ],
    ['History', 'retention of the change log', describeHistory(row)],
    ['Shards', `${row.isHash ? 'hash' : 'ordered'}, ${plural(row.replicas, 'replica')} each`, count(row.shards)],
  ];
}

function showQuota({ bytes: used, quotaBytes }: KeyspaceSummary): ComponentChildren {
  if (quotaBytes === 0) return 'none';
  const text = `${Math.floor((100 * used) / quotaBytes)}% of ${bytes(quotaBytes)}`;
  return (
    <>
      {used >= quotaBytes ? <State tone="bad">{text}</State> : text}{' '}
      <meter min={0} max={quotaBytes} high={0.8 * quotaBytes} value={used} aria-hidden="true" />
    </>
  );
}

function describeRateLimit({ rateLimit }: KeyspaceSummary): string {
  return rateLimit === 0 ? 'none' : `${count(rateLimit)}/s`;
}

function describeHistory({ retainMs }: KeyspaceSummary): string {
  return retainMs === null ? 'off' : retainMs === 0 ? 'for a backup' : duration(retainMs);
}
