import type { Keys } from '../data/keys.js';
import { Stream } from '../data/stream.js';
import { type StreamConsumer, StreamGroup } from '../data/stream_group.js';
import { formatStreamId, streamIdMax, streamIdMin } from '../data/stream_id.js';
import { Pairs, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, toKeyword } from './command.js';
import { parseIntegerArgument } from './numbers.js';
import { entryReply, missingGroupError } from './stream_arguments.js';
import { subcommandSyntaxError, withSubcommands } from './subcommands.js';

/** The entries, and the pending entries of each group and consumer, that FULL shows without COUNT. */
const fullCountDefault = 10;
/** The entries in one node of the radix tree of Redis, with its default configuration. */
const entriesPerNode = 100;

function toMap(fields: Readonly<Record<string, Reply>>): Pairs {
  return new Pairs(Object.entries(fields));
}

async function openExisting(keys: Keys, key: Buffer): Promise<Stream> {
  const stream = await Stream.open(keys, key);
  if (!stream.exists) throw new RedisError('ERR no such key');
  return stream;
}

function describePosition({ position, lag }: StreamGroup): Readonly<Record<string, Reply>> {
  return { 'last-delivered-id': formatStreamId(position.lastId), 'entries-read': position.entriesRead, lag };
}

/** `key [FULL [COUNT count]]` */
async function describeStream(keys: Keys, args: Request): Promise<Reply> {
  const [, key = none, ...options] = args;
  const stream = await openExisting(keys, key);
  const { state, size } = stream;
  // Skerry has no radix tree, but clients require these two fields. They estimate what Redis would report.
  const nodes = Math.ceil(size / entriesPerNode);
  const summary = {
    length: size,
    'radix-tree-keys': nodes,
    'radix-tree-nodes': nodes + 1,
    'last-generated-id': formatStreamId(state.lastId),
    'max-deleted-entry-id': formatStreamId(state.maxDeletedId),
    'entries-added': state.entriesAdded,
    'recorded-first-entry-id': formatStreamId(state.firstId),
  };
  if (options.length === 0) {
    const [first = null, last = null] = [await stream.firstEntry(), await stream.lastEntry()].map(
      (entry) => entry && entryReply(entry),
    );
    return toMap({ ...summary, groups: state.groups, 'first-entry': first, 'last-entry': last });
  }
  const hasCount = options.length === 3 && toKeyword(options[1]) === 'COUNT';
  if (toKeyword(options[0]) !== 'FULL' || !(hasCount || options.length === 1))
    throw subcommandSyntaxError('XINFO', args);
  const given = hasCount ? parseIntegerArgument(argument(options, 2)) : fullCountDefault;
  const count = given < 0 ? fullCountDefault : given || Infinity;
  const entries = (await stream.read(streamIdMin, streamIdMax, count)).map(entryReply);
  const groups: Reply[] = [];
  for (const group of await StreamGroup.list(keys.tx, stream)) groups.push(await describeGroupFully(group, count));
  return toMap({ ...summary, entries, groups });
}

async function describeGroupFully(group: StreamGroup, count: number): Promise<Reply> {
  const listPending = async (owner?: StreamConsumer): Promise<Reply[]> =>
    (await group.readPending(streamIdMin, count, owner)).map(({ id, consumer, deliveredAtMs, deliveries }) => [
      formatStreamId(id),
      ...(owner === undefined ? [consumer] : []),
      deliveredAtMs,
      deliveries,
    ]);
  const consumers: Reply[] = [];
  for (const consumer of await group.consumers()) {
    const times = { 'seen-time': consumer.seenAtMs, 'active-time': consumer.activeAtMs };
    const pending = { 'pel-count': consumer.pending.size, pending: await listPending(consumer) };
    consumers.push(toMap({ name: consumer.name, ...times, ...pending }));
  }
  const pending = { 'pel-count': group.pendingCount, pending: await listPending() };
  return toMap({ name: group.name, ...describePosition(group), ...pending, consumers });
}

async function describeGroups(keys: Keys, [, key = none]: Request): Promise<Reply> {
  const groups = await StreamGroup.list(keys.tx, await openExisting(keys, key));
  return groups.map((group) => {
    const { name, consumerCount: consumers, pendingCount: pending } = group;
    return toMap({ name, consumers, pending, ...describePosition(group) });
  });
}

async function describeConsumers(keys: Keys, [, key = none, groupName = none]: Request): Promise<Reply> {
  const group = await StreamGroup.open(keys.tx, await openExisting(keys, key), groupName);
  if (group === null) throw missingGroupError(key, groupName);
  const since = (timeMs: number): number => (timeMs < 0 ? -1 : Math.max(keys.nowMs - timeMs, 0));
  return (await group.consumers()).map(({ name, pending, seenAtMs, activeAtMs }) =>
    toMap({ name, pending: pending.size, idle: since(seenAtMs), inactive: since(activeAtMs) }),
  );
}

export const streamInfoCommands: Commands = {
  XINFO: withSubcommands('XINFO', 'read', {
    STREAM: { arity: -3, usage: 'key [FULL [COUNT count]]', run: describeStream },
    GROUPS: { arity: 3, usage: 'key', run: describeGroups },
    CONSUMERS: { arity: 4, usage: 'key group', run: describeConsumers },
  }),
};
