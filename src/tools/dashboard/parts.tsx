import type { OperatorRow, StoreRow, PendingChange } from '../../model/dashboard_responses.js';
import { Copied } from './copies.js';
import { duration } from './format.js';
import { type ComponentChildren, h, type VNode } from './vendor/preact.js';
import { linkTo } from './view.js';

/** Components that several pages share. */

export interface TableColumn<Row> {
  readonly title: string;
  readonly isNumber?: boolean;
  readonly cell: (row: Row) => ComponentChildren;
}

interface TableProps<Row> {
  /** The table's name for screen readers. */
  readonly label: string;
  readonly columns: readonly TableColumn<Row>[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string | number;
  /** The text to show if there are no rows. */
  readonly none: string;
  /** If true, a narrow screen shows each row as a block, so that no cell is out of sight. */
  readonly wraps?: boolean;
}

/** The first column is the row header. On a narrow screen the table scrolls independently of the page. */
export function Table<Row>({ label, columns, rows, keyOf, none, wraps = false }: TableProps<Row>): VNode {
  if (rows.length === 0) return <p class="none">{none}</p>;
  return (
    <div class={wraps ? 'scroll wraps' : 'scroll'} role="region" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, isNumber = false }) => (
              <th key={title} scope="col" class={isNumber ? 'number' : ''}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ title, isNumber = false, cell }, at) =>
                at === 0 ? (
                  <th key={title} scope="row">
                    {cell(row)}
                  </th>
                ) : (
                  <td key={title} data-title={title} class={isNumber ? 'number' : ''}>
                    {cell(row)}
                  </td>
                ),
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** A status text with an indicator that differs in both shape and color. */
export function State({
  tone,
  children,
}: {
  tone: 'good' | 'bad' | 'warning' | 'calm';
  children: ComponentChildren;
}): VNode {
  return <span class={`state ${tone}`}>{children}</span>;
}

export function StoreState({ store: { state, remarks } }: { store: StoreRow }): VNode {
  const tone = remarks.length > 0 ? 'bad' : state === 'up' ? 'good' : 'calm';
  return <State tone={tone}>{[state, ...remarks].join(', ')}</State>;
}

export type Figure = readonly [name: string, unit: string, value: ComponentChildren];

/** A row of headline numbers. */
export function Figures({ figures }: { figures: readonly Figure[] }): VNode {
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

interface ChoiceProps {
  readonly label: string;
  /** The names of the options, by their values. */
  readonly options: Readonly<Record<string, string>>;
  readonly chosen: string;
  readonly link: (value: string) => string;
}

/** A choice among a few options, each of which is a link. */
export function Choice({ label, options, chosen, link }: ChoiceProps): VNode {
  return (
    <ul class="choice" aria-label={label}>
      {Object.entries(options).map(([value, name]) => (
        <li key={value}>
          <a href={link(value)} aria-current={value === chosen ? 'true' : undefined}>
            {name}
          </a>
        </li>
      ))}
    </ul>
  );
}

export function StoreLink({ id }: { id: number }): VNode {
  return <a href={linkTo('store', { store: id })}>{`store ${id}`}</a>;
}

export function KeyspaceLink({ name }: { name: string }): VNode {
  return <a href={linkTo('keyspace', { keyspace: name })}>{name}</a>;
}

export function ShardLink({ id }: { id: number }): VNode {
  return <a href={linkTo('shard', { shard: id })}>{`shard ${id}`}</a>;
}

export function PendingChanges({ wishes }: { wishes: readonly PendingChange[] }): VNode {
  return (
    <Table
      label="Scheduling decisions"
      wraps
      rows={wishes}
      keyOf={({ by, wants }) => `${by} ${wants}`}
      none="Placement has nothing to schedule."
      columns={[
        { title: 'Checker or scheduler', cell: ({ by }) => by },
        { title: 'Proposed action', cell: ({ wants }) => (wants === '' ? 'none' : wants) },
        { title: 'Blocked by', cell: ({ heldBy }) => (heldBy === '' ? '–' : heldBy) },
      ]}
    />
  );
}

export function Operators(props: { label: string; operators: readonly OperatorRow[]; none: string }): VNode {
  return (
    <Table
      label={props.label}
      wraps
      rows={props.operators}
      keyOf={({ operatorId }) => operatorId}
      none={props.none}
      columns={[
        { title: 'Operator', cell: ({ kind }) => kind },
        { title: 'Keyspace', cell: ({ keyspace = '' }) => (keyspace === '' ? '–' : <KeyspaceLink name={keyspace} />) },
        { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
        { title: 'From', cell: ({ fromStoreIds }) => renderStores(fromStoreIds) },
        { title: 'To', cell: ({ toStoreIds }) => renderStores(toStoreIds) },
        { title: 'State', cell: renderState },
        { title: 'Copied', cell: ({ progress }) => <Copied progress={progress} /> },
        { title: 'Reason', cell: ({ reason, source }) => `${reason} (${source})` },
        { title: 'Duration', isNumber: true, cell: ({ ageMs, endedAgeMs }) => duration(ageMs - (endedAgeMs ?? 0)) },
        {
          title: 'Finished',
          isNumber: true,
          cell: ({ endedAgeMs }) => (endedAgeMs === null ? 'in progress' : `${duration(endedAgeMs)} ago`),
        },
      ]}
    />
  );
}

function renderStores(storeIds: readonly number[]): ComponentChildren {
  if (storeIds.length === 0) return '–';
  return storeIds.map((id, at) => [at === 0 ? '' : ', ', <StoreLink key={id} id={id} />]);
}

function renderState({ state, step, stepNumber, steps }: OperatorRow): VNode {
  if (step !== '') return <State tone="calm">{`${stepNumber} of ${steps}: ${step}`}</State>;
  return <State tone={state === 'success' ? 'good' : state === 'running' ? 'calm' : 'bad'}>{state}</State>;
}
