import { z } from 'zod';
import { type EventKind, eventKinds } from '../../src/model/event_kinds.js';
import type { ClusterEvent, ListEventsRequest } from '../../src/gen/skerry/v1/admin.js';
import { eventBacklogMax, eventPageBytesMax, eventPagesMax, eventTextMax } from '../limits.js';
import { clusterRecordPrefix, parseRecord, setRecord } from '../state/cluster_records.js';
import type { PlacementCommand } from '../state/commands.js';
import type { MetadataTable } from '../state/tables/metadata_table.js';
import { rejectArgument } from '../typed_failure.js';
import { LogQueue, type LogQueueOptions } from '../leader/log_queue.js';

const eventSchema = z.object({
  timeMs: z.number(),
  kind: z.string(),
  text: z.string(),
  storeIds: z.array(z.number()),
  shardId: z.number(),
  user: z.string().optional(),
});
const pageSchema = z.object({ number: z.int(), events: z.array(eventSchema) });
type EventPage = z.output<typeof pageSchema>;

/**
 * The persistent log of what happened in the cluster. It is a ring of small pages, so that an event rewrites
 * only the last page, and a new page replaces the oldest one.
 */
export class EventLog {
  readonly #pages: EventPage[];
  readonly #queue: LogQueue<EventPage>;
  readonly #wallMs: () => number;
  #lastPageBytes: number;

  constructor(
    metadata: MetadataTable,
    wallMs: () => number,
    toLog: Pick<LogQueueOptions<EventPage>, 'propose' | 'failed'>,
  ) {
    const entries = [...metadata.list(`${clusterRecordPrefix}events/`, '')];
    this.#pages = entries.flatMap((entry) => parseRecord(entry, pageSchema) ?? []).sort((a, b) => a.number - b.number);
    this.#lastPageBytes = sizeOf(this.#pages.at(-1)?.events ?? []);
    this.#wallMs = wallMs;
    this.#queue = new LogQueue({ ...toLog, toCommand, itemsPerCommandMax: 1, backlogMax: eventBacklogMax });
  }

  /** `user` is the name of the user who requested the change, if there is one. */
  add(kind: EventKind, text: string, { storeIds = [], shardId = 0, user = '' }: Partial<ClusterEvent> = {}): void {
    const timeMs = Math.round(this.#wallMs());
    const event = { timeMs, kind, text: text.slice(0, eventTextMax), storeIds, shardId, ...(user !== '' && { user }) };
    const bytes = sizeOf(event);
    const last = this.#pages.at(-1);
    let page: EventPage;
    if (last === undefined || this.#lastPageBytes + bytes > eventPageBytesMax) {
      page = { number: (last?.number ?? -1) + 1, events: [event] };
      this.#lastPageBytes = bytes;
    } else {
      page = { number: last.number, events: [...last.events, event] };
      this.#lastPageBytes += bytes;
      this.#pages.pop();
    }
    if (this.#pages.push(page) > eventPagesMax) this.#pages.shift();
    this.#queue.add(page.number, page);
  }

  /** @throws TypedFailure if the kind is unknown */
  list({ sinceMs = 0, kind = '', storeId = 0, shardId = 0, limit = 0 }: Partial<ListEventsRequest>): {
    events: ClusterEvent[];
    more: boolean;
  } {
    if (kind !== '' && !eventKinds.some((known) => known === kind)) {
      rejectArgument('kind', 'UNKNOWN', `the kinds of events are ${eventKinds.join(', ')}`);
    }
    const matches = (event: ClusterEvent): boolean =>
      event.timeMs >= sinceMs &&
      (kind === '' || event.kind === kind) &&
      (storeId === 0 || event.storeIds.includes(storeId)) &&
      (shardId === 0 || event.shardId === shardId);
    const all = this.#pages.flatMap(({ events }) => events.filter(matches));
    const events = all.slice(-limit);
    return { events, more: events.length < all.length };
  }

  flush(): void {
    this.#queue.flush();
  }

  close(): void {
    this.#queue.close();
  }
}

function toCommand([page]: readonly EventPage[]): PlacementCommand {
  return setRecord(`events/${(page?.number ?? 0) % eventPagesMax}`, page);
}

function sizeOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value));
}
