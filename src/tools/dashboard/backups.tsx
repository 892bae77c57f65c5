import type { BackupRow } from '../../model/dashboard_responses.js';
import { dateTime, duration, plural } from './format.js';
import { State, Table } from './parts.js';
import { type ComponentChildren, Fragment, h } from './vendor/preact.js';
import type { View } from './view.js';

/** Shows the last backup to each destination, and the progress of continuous backups. */
export const backups: View<'backups'> = {
  title: 'Backups',
  everyMs: 5_000,
  show: ({ nowMs, backups: rows, backupsLeftOut }) => {
    const showTime = (atMs: number, none: string): string =>
      atMs === 0 ? none : `${dateTime(atMs)}, ${duration(Math.max(0, nowMs - atMs))} ago`;
    return (
      <>
        <Table
          label="Backups"
          rows={rows}
          keyOf={({ destination }) => destination}
          none="No backup has been taken of this cluster."
          columns={[
            { title: 'Destination', cell: ({ destination }) => <bdi>{destination}</bdi> },
            { title: 'Last attempt', cell: showOutcome },
            { title: 'Last complete backup', cell: ({ succeededAtMs }) => showTime(succeededAtMs, 'none') },
            { title: 'Continuous backup reaches', cell: ({ archivedToMs }) => showTime(archivedToMs, '–') },
          ]}
        />
        {backupsLeftOut > 0 && <p class="none">{`and ${plural(backupsLeftOut, 'more destination')}`}</p>}
        <p class="none">
          {'Take a backup with '}
          <code>skerry backup create --to DESTINATION</code>
          {', and list the backups at a destination with '}
          <code>skerry backup list --from DESTINATION</code>.
        </p>
      </>
    );
  },
};

function showOutcome({ endedAtMs, problem }: BackupRow): ComponentChildren {
  if (endedAtMs === 0) return '–';
  if (problem === null) return <State tone="good">complete</State>;
  return (
    <>
      <State tone="bad">{`failed at ${dateTime(endedAtMs)}`}</State>
      <bdi class="detail">{problem}</bdi>
    </>
  );
}
