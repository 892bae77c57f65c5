import type { Command } from 'commander';
import { formatDuration } from '../../../base/duration_text.js';
import { plural } from '../../../base/plural.js';
import type { Kv, Queue } from '../../../client/index.js';
import { KeyCodec, type KeyPart } from '../../../client/kv/key_codec.js';
import { formatKey } from '../../../model/text_form/keys.js';
import { ClientCommand, keyspaceOption, noun, wholeNumber, withKv } from '../command_context.js';
import { CommandError, exitCodes } from '../command_errors.js';
import { parseKeyArgument } from '../key_arguments.js';
import { type Column, message, printJson, printRows, wantsJson } from '../output.js';
import { codecName, formatStoredValue } from '../value_codecs.js';

interface SelectionFlags {
  readonly keyspace: string;
  readonly all?: boolean;
  readonly dead?: boolean;
  readonly from?: string;
}

interface QueueRow {
  readonly name: string;
  readonly messages: number;
  /** The message that has been due the longest. */
  readonly oldest: { readonly id: string; readonly enqueuedAt: string; readonly waitedMs: number } | null;
  readonly deadLetters: number;
}

const queueColumns: readonly Column<QueueRow>[] = [
  { title: 'QUEUE', value: ({ name }) => name },
  { title: 'MESSAGES', value: ({ messages }) => messages },
  { title: 'OLDEST DUE', value: ({ oldest }) => (oldest === null ? '-' : formatDuration(oldest.waitedMs)) },
  { title: 'DEAD LETTERS', value: ({ deadLetters }) => deadLetters },
];

const messageColumns: readonly Column<Readonly<Record<string, string | number | null>>>[] = Object.entries({
  ID: 'id',
  STATE: 'state',
  ATTEMPT: 'attempt',
  ENQUEUED: 'enqueuedAt',
  'LAST ERROR': 'lastError',
  VALUE: 'value',
}).map(([title, field]) => ({ title, value: (row) => row[field] ?? '-' }));

const toTime = (ms: number): string => new Date(ms).toISOString();

function formatName(name: readonly KeyPart[]): string {
  const [first] = name;
  return formatKey(
    KeyCodec.whole.encode(name.length === 1 && typeof first === 'string' && first !== '' ? first : name),
  );
}

function findQueue(kv: Kv, name: string, { dead = false }: Partial<SelectionFlags> = {}): Queue {
  const queue = kv.queue(KeyCodec.whole.decode(parseKeyArgument(name)));
  return dead ? queue.deadLetters : queue;
}

async function describeQueue(kv: Kv, queue: Queue): Promise<QueueRow> {
  const [messages, deadLetters, [first]] = await Promise.all([
    queue.count(),
    queue.deadLetters.count(),
    Array.fromAsync(queue.list({ limit: 1 })),
  ]);
  const waitedMs = kv.raw.clusterTimeMs() - (first?.dueAt ?? Infinity);
  const oldest =
    first === undefined || waitedMs < 0 ? null : { id: first.id, enqueuedAt: toTime(first.enqueuedAt), waitedMs };
  return { name: formatName(queue.name), messages, oldest, deadLetters };
}

/** A queue exists only through its messages, so a mistyped name or keyspace looks like an empty queue. */
async function explainIfEmpty(queue: Queue, keyspace: string): Promise<void> {
  if ((await Array.fromAsync(queue.listStored({ limit: 1 }))).length > 0) return;
  message(`${formatName(queue.name)} has no messages in keyspace ${keyspace}: see \`skerry queue list\``);
}

async function listQueues(kv: Kv, { keyspace }: SelectionFlags): Promise<void> {
  const rows = new Map<string, QueueRow>();
  for await (const { name } of kv.queues()) {
    const own = name.length > 1 && name.at(-1) === 'dead' ? name.slice(0, -1) : name;
    if (!rows.has(formatName(own))) rows.set(formatName(own), await describeQueue(kv, kv.queue(own)));
  }
  await printRows([...rows.values()], queueColumns);
  if (rows.size === 0) message(`no queue of keyspace ${keyspace} has messages: pass --keyspace for another one`);
}

async function showMessages(kv: Kv, name: string, flags: SelectionFlags & { readonly limit: number }): Promise<void> {
  const queue = findQueue(kv, name, flags);
  const rows = await Array.fromAsync(queue.listStored({ limit: flags.limit }), ({ listed, stored }) => {
    const { id, attempt, enqueuedAt, dueAt, isLeased, lastError } = listed;
    const state = dueAt <= kv.raw.clusterTimeMs() ? 'due' : isLeased ? 'claimed' : 'delayed';
    const times = { enqueuedAt: toTime(enqueuedAt), dueAt: toTime(dueAt) };
    return { id, state, attempt, ...times, lastError, value: formatStoredValue(stored), codec: codecName(stored.tag) };
  });
  await printRows(rows, messageColumns);
  if (rows.length === 0) await explainIfEmpty(queue, flags.keyspace);
  const total = rows.length < flags.limit ? rows.length : await queue.count();
  if (total > rows.length) message(`these are the first ${rows.length} of ${total} messages: raise --limit for more`);
}

/** Runs a change of the selected messages, and fails if a named one was not changed. */
async function changeMessages(
  queue: Queue,
  { ids, keyspace, all = false }: SelectionFlags & { readonly ids: readonly string[] },
  verb: string,
  change: (ids: readonly string[] | undefined) => Promise<number>,
): Promise<void> {
  if (all === ids.length > 0) throw new CommandError(exitCodes.usage, 'give either the ids of messages or --all');
  const count = await change(all ? undefined : ids);
  if (wantsJson()) await printJson({ [verb]: count });
  else message(`${verb} ${plural(count, 'message')} of ${formatName(queue.name)}`);
  if (count === 0) await explainIfEmpty(queue, keyspace);
  const missed = all ? 0 : new Set(ids).size - count;
  if (missed === 0) return;
  const causes = 'a consumer is handling such a message, or it is in another queue, such as that of the dead letters';
  throw new CommandError(exitCodes.notFound, `${missed} of the ids were not found: ${causes}`);
}

/** `skerry queue` shows backlogs, and retries or deletes messages. */
export function queueCommand(): Command {
  const verb = (name: string, description: string): ClientCommand<Kv> =>
    new ClientCommand<Kv>(name, withKv).description(description).addOption(keyspaceOption());
  const ofQueue = (name: string, description: string): ClientCommand<Kv> =>
    verb(name, description).argument('<queue>', `a name, or a tuple such as '["tenant",7,"emails"]'`);
  const list = verb('list', 'list the queues with their depth, oldest due message and dead letters').run(listQueues);
  const show = ofQueue('show', 'list messages in the order of their due times')
    .option('--dead', 'list its dead letters')
    .option('--limit <count>', 'number of messages', wholeNumber(1), 20)
    .run(showMessages);
  const retry = ofQueue('retry', 'move dead letters back into their queue, with all of their attempts')
    .argument('[ids...]')
    .option('--all', 'retry all dead letters')
    .option('--from <queue>', 'take the messages from this queue; the queue itself makes delayed ones due')
    .run(async (kv, name: string, ids: string[], flags: SelectionFlags) => {
      const queue = findQueue(kv, name);
      const source = flags.from === undefined ? queue.deadLetters : findQueue(kv, flags.from);
      await changeMessages(source, { ...flags, ids }, 'retried', (some) => source.moveTo(queue, some && { ids: some }));
    });
  const remove = ofQueue('delete', 'permanently delete messages')
    .argument('[ids...]')
    .option('--all', 'delete all messages')
    .option('--dead', 'delete from its dead letters')
    .run(async (kv, name: string, ids: string[], flags: SelectionFlags) => {
      const queue = findQueue(kv, name, flags);
      const clear = async (): Promise<number> => {
        const count = await queue.count();
        await queue.clear();
        return count;
      };
      await changeMessages(queue, { ...flags, ids }, 'deleted', (some) =>
        some === undefined ? clear() : queue.delete(some),
      );
    });
  return noun('queue', 'see the backlogs of queues, and retry or delete messages', [list, show, retry, remove]);
}
