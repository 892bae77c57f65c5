import { dateTime } from './format.js';
import { Table } from './parts.js';
import { Fragment, h } from './vendor/preact.js';
import type { View } from './view.js';

/** Shows the newest events of placement's event log. */
export const events: View<'events'> = {
  title: 'Events',
  everyMs: 2_000,
  show: ({ events: rows, more }) => (
    <>
      <Table
        label="Events"
        wraps
        rows={rows.map((event, at) => ({ ...event, at }))}
        keyOf={({ at }) => at}
        none="Nothing has happened yet."
        columns={[
          { title: 'Time', cell: ({ timeMs }) => dateTime(timeMs) },
          { title: 'Kind', cell: ({ kind }) => kind },
          { title: 'User', cell: ({ user = '' }) => user },
          { title: 'Event', cell: ({ text }) => <bdi class="message">{text}</bdi> },
        ]}
      />
      {more && (
        <p>
          <code>skerry events</code>
          {' lists older events.'}
        </p>
      )}
    </>
  ),
};
