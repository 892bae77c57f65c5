import type { SlowRow } from '../../model/dashboard_responses.js';
import { dateTime, milliseconds, timeOfDay } from './format.js';
import { Choice, ShardLink, State, StoreLink, Table, type TableColumn } from './parts.js';
import { FilterNote, showKey } from './request_parts.js';
import { type ComponentChildren, Fragment, h } from './vendor/preact.js';
import { linkTo, type View } from './view.js';

const phases = [
  ['Queue', 'queueMs'],
  ['Lock wait', 'lockWaitMs'],
  ['Commit', 'commitMs'],
  ['Apply', 'applyMs'],
  ['Engine', 'engineMs'],
] as const;

/** The longest phase of each request is emphasized. */
const phaseColumns = phases.map(([title, field]): TableColumn<SlowRow> => {
  const cell = (row: SlowRow): ComponentChildren => {
    const isLongest = phases.every(([, other]) => row[other] <= row[field]);
    return isLongest ? (
      <strong>{milliseconds(row[field])}</strong>
    ) : (
      <span class="none">{milliseconds(row[field])}</span>
    );
  };
  return { title, isNumber: true, cell };
});

/** Shows recent slow requests, with the time of each phase. */
export const slow: View<'slow'> = {
  title: 'Slow requests',
  everyMs: 2_000,
  show: ({ filter, slowestFirst, thresholdMs, requests }, params) => (
    <>
      <div class="controls">
        <Choice
          label="Order"
          options={{ newest: 'Newest', slowest: 'Slowest' }}
          chosen={slowestFirst ? 'slowest' : 'newest'}
          link={(by) => linkTo('slow', { ...Object.fromEntries(params), by })}
        />
        <FilterNote page="slow" filter={filter} />
        <p>
          {thresholdMs === 0
            ? 'No store records slow requests. Check that stores are running and slow_request_ms is not 0.'
            : `Each store records its slowest requests of ${milliseconds(thresholdMs)} or more.`}
        </p>
      </div>
      <Table
        label="Slow requests"
        rows={requests}
        keyOf={({ storeId, sequence, timeMs }) => `${storeId} ${sequence} ${timeMs}`}
        none="No recent request was slow."
        columns={[
          { title: 'Time', cell: ({ timeMs }) => <span title={dateTime(timeMs)}>{showTime(timeMs)}</span> },
          { title: 'Total', isNumber: true, cell: ({ totalMs }) => milliseconds(totalMs) },
          { title: 'Cause', cell: ({ cause }) => cause },
          ...phaseColumns,
          { title: 'Operation', cell: showOperation },
          { title: 'Store', cell: ({ storeId }) => <StoreLink id={storeId} /> },
          { title: 'Shard', cell: ({ shardId }) => <ShardLink id={shardId} /> },
          { title: 'Key', cell: showKey },
        ]}
      />
    </>
  ),
};

function showTime(timeMs: number): string {
  const isToday = new Date(timeMs).toDateString() === new Date().toDateString();
  return isToday ? timeOfDay(timeMs / 1_000) : dateTime(timeMs);
}

function showOperation({ operation, outcome }: SlowRow): ComponentChildren {
  return outcome === 'ok' ? operation : <State tone="bad">{`${operation}: ${outcome}`}</State>;
}
