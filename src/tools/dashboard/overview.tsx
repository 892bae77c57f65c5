import type { Balance, Drain, Overview } from '../../model/dashboard_responses.js';
import { bytes, count, duration, milliseconds, plural, rate } from './format.js';
import { LoadCharts } from './load_charts.js';
import { type Figure, Figures, State, StoreLink, Table } from './parts.js';
import { Findings } from './request_parts.js';
import { Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows the health and load of the cluster. */
export const overview: View<'overview'> = {
  title: 'Overview',
  everyMs: 2_000,
  show: (cluster, params) => (
    <>
      <Health {...cluster} />
      <Findings findings={cluster.findings} />
      <Figures figures={listFigures(cluster)} />
      <LoadCharts
        page="overview"
        params={params}
        samples={cluster.samples}
        names={['requests', 'reads', 'writes', 'errors', 'contention', 'slowest', 'shards']}
      />
      <h2>Errors since the placement leader was elected</h2>
      <Table
        label="Errors"
        rows={cluster.errors}
        keyOf={({ kind }) => kind}
        none="The stores have reported no failed request."
        columns={[
          { title: 'Error', cell: ({ kind }) => kind },
          { title: 'Requests', isNumber: true, cell: (error) => count(error.count) },
          { title: 'Last seen', isNumber: true, cell: ({ ageMs }) => `${duration(ageMs)} ago` },
        ]}
      />
    </>
  ),
};

const texts = {
  sound: 'Healthy: every shard has a leader and all its replicas.',
  unsound: 'Unhealthy: the cluster has problems.',
  'not known yet': 'Unknown: the new placement leader is waiting for heartbeats from the stores.',
} as const;

function Health({ health, problems, problemsLeftOut, warnings, drains, balance, insecure }: Overview): VNode {
  return (
    <section class={`health ${health === 'unsound' ? 'bad' : ''}`} aria-label="Health" aria-live="polite">
      <h2>
        <State tone={health === 'sound' ? 'good' : health === 'unsound' ? 'bad' : 'calm'}>{texts[health]}</State>
      </h2>
      {problems.length > 0 && (
        <ul>
          {problems.map(({ text, cure }) => (
            <li key={text}>
              <bdi>{text}</bdi> <code>{cure}</code>
            </li>
          ))}
          {problemsLeftOut > 0 && (
            <li>
              {`${count(problemsLeftOut)} more: `}
              <code>skerry cluster health</code>
            </li>
          )}
        </ul>
      )}
      {warnings.map(({ text, cure }) => (
        <p key={text}>
          <State tone="warning">{text}</State> <code>{cure}</code>
        </p>
      ))}
      {drains.map((drain) => (
        <p key={drain.storeId}>
          <StoreLink id={drain.storeId} /> {drainText(drain)}
        </p>
      ))}
      {balance !== undefined && <p>{balanceText(balance)}</p>}
      {insecure && (
        <p>TLS is off and other machines can connect. Anyone who can reach a port has full control of the cluster.</p>
      )}
    </section>
  );
}

function balanceText({ replicas, leaders, remainingMs, obstacles: [obstacle] }: Balance): string {
  const moves = Object.entries({ replica: replicas, leader: leaders }).filter(([, number]) => number > 0);
  const names = moves.map(([noun, number]) => plural(number, noun)).join(' and ');
  const left = moves.length === 0 ? '' : `, with about ${names} left to move`;
  if (obstacle !== undefined) return `Balancing is waiting${left}. It cannot ${obstacle.wants}: ${obstacle.heldBy}.`;
  const takes = remainingMs === null || moves.length === 0 ? '' : ` That takes about ${duration(remainingMs)}.`;
  return `The stores are being balanced${left}.${takes}`;
}

/** Maintenance moves only leaders off a store. A drain also moves its replicas. */
function drainText({ state, leaders, replicas, remainingMs }: Drain): string {
  const isDrained = state === 'draining';
  const left = isDrained ? replicas : leaders;
  if (left === 0) return 'is in maintenance and leads no shards.';
  const leaves = isDrained ? plural(left, 'replica') : plural(left, 'leader');
  const takes = remainingMs === null ? '' : `, about ${duration(remainingMs)}`;
  return `${isDrained ? 'is being drained' : 'is in maintenance'}: ${leaves} left${takes}.`;
}

function listFigures({
  now,
  storesUp,
  stores,
  shards,
  operatorsRunning,
  usedBytes,
  capacityBytes,
}: Overview): Figure[] {
  return [
    ['Reads', 'per second', rate(now?.readsPerS ?? null)],
    ['Writes', 'per second', rate(now?.writesPerS ?? null)],
    ['Read latency', '99th percentile', milliseconds(now?.readP99Ms ?? null)],
    ['Write latency', '99th percentile', milliseconds(now?.writeP99Ms ?? null)],
    ['Errors', 'per second', rate(now?.errorsPerS ?? null)],
    ['Stores up', `of ${count(stores)}`, <a href={linkTo('stores')}>{count(storesUp)}</a>],
    ['Shards', `${count(operatorsRunning)} moving`, <a href={linkTo('shards')}>{count(shards)}</a>],
    ['Disk used', `of ${bytes(capacityBytes)}`, bytes(usedBytes)],
  ];
}
