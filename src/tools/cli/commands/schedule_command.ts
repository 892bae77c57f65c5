import type { Command } from 'commander';
import type { Schedule } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, noun } from '../command_context.js';
import { printRows, type Column } from '../output.js';

function scheduleView({ nextRunUnixMs, ...schedule }: Schedule) {
  // The next run in UTC, or null if there is none within four years.
  return { ...schedule, nextRun: nextRunUnixMs === undefined ? null : new Date(nextRunUnixMs).toISOString() };
}

const scheduleColumns: readonly Column<ReturnType<typeof scheduleView>>[] = [
  { title: 'SCHEDULE', value: (s) => s.name },
  { title: 'CRON', value: (s) => s.cron },
  { title: 'LASTS', value: (s) => (s.minutes === 0 ? '-' : `${s.minutes} min`) },
  { title: 'OPEN', value: (s) => (s.minutes === 0 ? '-' : s.open ? 'yes' : 'no') },
  { title: 'NEXT RUN', value: (s) => s.nextRun ?? 'not within four years' },
];

export function scheduleCommand(): Command {
  const list = adminCommand('list')
    .description('list balance windows and scrubs with their next runs')
    .run(async (admin) => printRows((await admin.listSchedules()).map(scheduleView), scheduleColumns));
  return noun('schedule', 'show what placement does on a schedule', [list]);
}
