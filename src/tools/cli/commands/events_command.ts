import { type Command, Option } from 'commander';
import { eventKinds } from '../../../model/event_kinds.js';
import type { ClusterEvent } from '../../../gen/skerry/v1/admin.js';
import { adminCommand, duration, wholeNumber } from '../command_context.js';
import { type Column, message, printRows, wantsJson } from '../output.js';
import { parseStoreName, resolveStoreId, storeNameHelp } from '../store_argument.js';
import type { FilterFlags } from './activity_text.js';

interface EventFlags extends Omit<FilterFlags, 'keyspace'> {
  readonly since?: number;
  readonly kind?: string;
}

export function eventView({ timeMs, ...event }: ClusterEvent): Omit<ClusterEvent, 'timeMs'> & { time: string } {
  return { time: new Date(timeMs).toISOString(), ...event };
}

export const eventColumns: readonly Column<ReturnType<typeof eventView>>[] = [
  { title: 'TIME', value: (e) => `${e.time.slice(0, 19)}Z` },
  { title: 'KIND', value: (e) => e.kind },
  // The text has spaces, so scripts take the rest of the line, and no column can follow it.
  { title: 'EVENT', value: ({ text, user }) => (user === undefined ? text : `${text} (requested by ${user})`) },
];

export function eventsCommand(): Command {
  return adminCommand('events')
    .description('list what happened in the cluster, oldest first')
    .option('--since <time>', 'only the events of the last 30m, 12h or 7d, for example', duration)
    .addOption(new Option('--kind <kind>', 'only events of this kind').choices(eventKinds))
    .option('--store <store>', `only events about this store: ${storeNameHelp}`, parseStoreName)
    .option('--shard <id>', 'only events about this shard', wholeNumber(1))
    .option('--limit <count>', 'number of events, counted from the newest', wholeNumber(1, 2 ** 32 - 1), 100)
    .run(async (admin, { since, kind = '', store, shard = 0, limit }: EventFlags) => {
      const sinceMs = since === undefined ? 0 : Math.max(0, admin.clusterTimeMs() - since);
      const storeId = await resolveStoreId(admin, store);
      const { events, more } = await admin.listEvents({ sinceMs, kind, storeId, shardId: shard, limit });
      if (events.length > 0 || wantsJson()) await printRows(events.map(eventView), eventColumns);
      else message('no event matches');
      if (more) message(`these are the last ${limit} events; --limit shows more`);
    });
}
