import type { Drain, Overview, Sample } from './answers.js';
import { Chart, type Line } from './chart.js';
import { bytes, count, duration, milliseconds, plural } from './format.js';
import { State, StoreLink } from './parts.js';
import { type ComponentChildren, Fragment, h, type VNode } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

/** Shows the health and load of the cluster. */
export const overview: View<'overview'> = {
  title: 'Overview',
  everyMs: 2_000,
  show: (seen) => {
    const { samples } = seen;
    const times = samples.map(({ atS }) => atS);
    const line = (name: string, of: (sample: Sample) => number | null): Line => ({ name, values: samples.map(of) });
    return (
      <>
        <Health {...seen} />
        <Figures {...seen} />
        <div class="charts">
          <Chart
            title="Operations per second"
            times={times}
            format={(value) => (value === null ? '–' : count(value))}
            lines={[line('Reads', (s) => s.readsPerS), line('Writes', (s) => s.writesPerS)]}
          />
          <Chart
            title="Write latency, from proposal to result"
            times={times}
            format={milliseconds}
            lines={[line('Median', (s) => s.writeP50Ms), line('99th percentile', (s) => s.writeP99Ms)]}
          />
        </div>
      </>
    );
  },
};

const texts = {
  sound: 'Healthy: every shard has a leader and all its replicas.',
  unsound: 'Unhealthy: the cluster has problems.',
  'not known yet': 'Unknown: the new placement leader is waiting for heartbeats from the stores.',
} as const;

function Health({ health, problems, problemsLeftOut, drains, insecure }: Overview): VNode {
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
      {drains.map((drain) => (
        <p key={drain.storeId}>
          <StoreLink id={drain.storeId} /> {drainText(drain)}
        </p>
      ))}
      {insecure && (
        <p>TLS is off and other machines can connect. Anyone who can reach a port has full control of the cluster.</p>
      )}
    </section>
  );
}

/** Maintenance moves only leaders off a store. A drain also moves its replicas. */
function drainText({ state, leaders, replicas, remainingMs }: Drain): string {
  const isDrained = state === 'draining';
  const left = isDrained ? replicas : leaders;
  if (left === 0) return isDrained ? 'is drained and can be stopped.' : 'is in maintenance and leads no shards.';
  const leaves = isDrained ? plural(left, 'replica') : plural(left, 'leader');
  const takes = remainingMs === null ? '' : `, about ${duration(remainingMs)}`;
  return `${isDrained ? 'is being drained' : 'is in maintenance'}: ${leaves} left${takes}.`;
}

function Figures({ samples, storesUp, stores, shards, operatorsRunning, usedBytes, capacityBytes }: Overview): VNode {
  const now = samples.at(-1);
  const figures: readonly (readonly [name: string, unit: string, value: ComponentChildren])[] = [
    ['Reads', 'per second', now === undefined ? '–' : count(now.readsPerS)],
    ['Writes', 'per second', now === undefined ? '–' : count(now.writesPerS)],
    ['Write latency', '99th percentile', milliseconds(now?.writeP99Ms ?? null)],
    ['Stores up', `of ${count(stores)}`, <a href={linkTo('stores')}>{count(storesUp)}</a>],
    ['Shards', `${plural(operatorsRunning, 'move')} in progress`, <a href={linkTo('keys')}>{count(shards)}</a>],
    ['Disk used', `of ${bytes(capacityBytes)}`, bytes(usedBytes)],
  ];
  return (
    <dl class="figures">
      {figures.map(([name, unit, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>
            <strong>{value}</strong> <span>{unit}</span>
          </dd>
        </div>
      ))}
    </dl>
  );
}
