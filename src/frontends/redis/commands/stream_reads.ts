import type { Keys } from '../data/keys.js';
import { Stream, type StreamEntry } from '../data/stream.js';
import type { PendingDelivery, StreamGroup } from '../data/stream_group.js';
import { formatStreamId, idAfter, idBefore, isLess, type StreamId, streamIdMax } from '../data/stream_id.js';
import { consumerSeenPrecisionMs } from '../limits.js';
import { Entries, noArray, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, type RedisCommand, type Waiting, toKeyword } from './command.js';
import { int64Max, parseInt64Argument, parseIntegerArgument } from './numbers.js';
import { entryReply, parseStreamId, requireGroup } from './stream_arguments.js';

type ReadCommand = 'XREAD' | 'XREADGROUP';

interface ReadOptions {
  count: number;
  /** How long to block: 0 means forever, and null means not at all. */
  blockMs: number | null;
  group: Buffer | null;
  consumer: Buffer;
  needsAck: boolean;
  names: Request;
  ids: Request;
}

/** `[GROUP group consumer] [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]` */
function parseReadOptions(command: ReadCommand, args: Request): ReadOptions {
  const options = { count: Infinity, blockMs: null, group: null, consumer: none, needsAck: true };
  const found: ReadOptions = { ...options, names: [], ids: [] };
  let at = 0;
  for (; toKeyword(argument(args, at)) !== 'STREAMS'; at++) {
    const word = toKeyword(args[at]);
    if (word === 'COUNT') found.count = Math.max(parseIntegerArgument(argument(args, ++at)), 0) || Infinity;
    else if (word === 'BLOCK') found.blockMs = parseBlockMs(argument(args, ++at));
    else if (word === 'GROUP') [found.group, found.consumer] = [argument(args, ++at), argument(args, ++at)];
    else if (word === 'NOACK') found.needsAck = false;
    else throw syntaxError();
    if (command === 'XREAD' && (word === 'GROUP' || word === 'NOACK')) {
      throw new RedisError(`ERR The ${word} option is only supported by XREADGROUP. You called XREAD instead.`);
    }
  }
  const rest = args.slice(at + 1);
  if (rest.length === 0) throw syntaxError();
  if (rest.length % 2 !== 0) {
    const wanted = `for each stream key an ID or '${command === 'XREAD' ? '$' : '>'}' must be specified.`;
    throw new RedisError(`ERR Unbalanced '${command.toLowerCase()}' list of streams: ${wanted}`);
  }
  if (command === 'XREADGROUP' && found.group === null) throw new RedisError('ERR Missing GROUP option for XREADGROUP');
  return { ...found, names: rest.slice(0, rest.length / 2), ids: rest.slice(rest.length / 2) };
}

function parseBlockMs(text: Buffer): number {
  const ms = parseInt64Argument(text, 'ERR timeout is not an integer or out of range');
  if (ms < 0n) throw new RedisError('ERR timeout is negative');
  // Redis rejects a deadline that overflows. The current time is below 2^42 ms until the year 2109.
  if (ms > int64Max - 2n ** 42n) throw new RedisError('ERR timeout is out of range');
  return Number(ms);
}

async function readAfter(stream: Stream, id: StreamId, count: number): Promise<StreamEntry[]> {
  return isLess(id, stream.state.lastId) ? stream.read(idAfter(id), streamIdMax, count) : [];
}

/** Returns the id after which XREAD starts. `$` stands for the last id, and `+` selects the last entry. */
async function resolveReadId(stream: Stream, text: Buffer): Promise<StreamId> {
  const word = toKeyword(text);
  if (word === '>') {
    throw new RedisError(
      'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
    );
  }
  if (word !== '$' && word !== '+') return parseStreamId(text);
  const last = word === '+' ? await stream.lastEntry() : null;
  return last === null ? stream.state.lastId : idBefore(last.id);
}

/** Replaces each `$` and `+` with the id that it stands for now. */
async function withResolvedIds(keys: Keys, args: Request): Promise<Request> {
  const { names, ids } = parseReadOptions('XREAD', args);
  const resolved: Buffer[] = [];
  for (const [at, name] of names.entries()) {
    const id = await resolveReadId(await Stream.open(keys, name), argument(ids, at));
    resolved.push(Buffer.from(formatStreamId(id)));
  }
  return [...args.slice(0, -ids.length), ...resolved];
}

async function read(keys: Keys, args: Request): Promise<Entries | null> {
  const { count, names, ids } = parseReadOptions('XREAD', args);
  const found: [Reply, Reply][] = [];
  for (const [at, name] of names.entries()) {
    const stream = await Stream.open(keys, name);
    const entries = await readAfter(stream, await resolveReadId(stream, argument(ids, at)), count);
    if (entries.length > 0) found.push([name, entries.map(entryReply)]);
  }
  return found.length === 0 ? null : new Entries(found);
}

/** Returns null for `>`, which asks for new entries. */
function parseGroupReadId(text: Buffer): StreamId | null {
  const word = toKeyword(text);
  if (word === '$' || word === '+') {
    throw new RedisError(
      `ERR The ${word} ID is meaningless in the context of XREADGROUP: you want to read the history of this ` +
        'consumer by specifying a proper ID, or use the > ID to get new messages. ' +
        `The ${word} ID would just return an empty result set.`,
    );
  }
  const id = word === '>' ? streamIdMax : parseStreamId(text);
  // Redis represents `>` as the greatest id, so that id has the same effect.
  return isLess(id, streamIdMax) ? id : null;
}

async function readGroup(keys: Keys, args: Request, isRetry = false): Promise<Entries | null> {
  const options = parseReadOptions('XREADGROUP', args);
  const found: [Reply, Reply][] = [];
  for (const [at, name] of options.names.entries()) {
    const group = await requireGroup(keys, name, options.group ?? none, ' in XREADGROUP with GROUP option');
    const after = parseGroupReadId(argument(options.ids, at));
    if (after !== null) found.push([name, await redeliver(group, after, options, keys.nowMs)]);
    else {
      const entries = await deliver(group, options, keys.nowMs);
      if (entries.length > 0) found.push([name, entries.map(entryReply)]);
      else if (!isRetry) await recordAttempt(group, options.consumer, keys.nowMs);
    }
  }
  return found.length === 0 ? null : new Entries(found);
}

/** Delivers entries that no consumer of the group has received yet. */
async function deliver(group: StreamGroup, options: ReadOptions, nowMs: number): Promise<StreamEntry[]> {
  const entries = await readAfter(group.stream, group.position.lastId, options.count);
  if (entries.length === 0) return entries;
  const consumer = await group.touchConsumer(options.consumer, nowMs);
  for (const { id } of entries) group.advanceTo(id);
  if (options.needsAck) {
    consumer.activeAtMs = nowMs;
    const delivery = { consumer: consumer.name, deliveredAtMs: nowMs, deliveries: 1n };
    await group.changePending(entries.map(({ id }) => ({ id, ...delivery })));
  }
  group.save();
  return entries;
}

/** Records a read that found nothing. A consumer that polls rapidly does not cause a write each time. */
async function recordAttempt(group: StreamGroup, name: Buffer, nowMs: number): Promise<void> {
  const known = await group.consumer(name);
  if (known !== null && nowMs - known.seenAtMs < consumerSeenPrecisionMs) return;
  await group.touchConsumer(name, nowMs);
  group.save();
}

/** Delivers the consumer's own pending entries again. A deleted entry is returned without fields. */
async function redeliver(group: StreamGroup, after: StreamId, options: ReadOptions, nowMs: number): Promise<Reply> {
  const { stream } = group;
  const consumer = await group.touchConsumer(options.consumer, nowMs);
  const pending = await group.readPending(idAfter(after), options.count, consumer);
  const entries = stream.lookUp(pending.map(({ id }) => id));
  const delivered: PendingDelivery[] = [];
  const replies: Reply[] = [];
  for (const one of pending) {
    const entry = (await entries.next()).value ?? null;
    replies.push(entry === null ? [formatStreamId(one.id), noArray] : entryReply(stream.retainEntry(entry)));
    if (entry !== null) delivered.push({ ...one, deliveredAtMs: nowMs, deliveries: one.deliveries + 1n });
  }
  await group.changePending(delivered);
  group.save();
  return replies;
}

function readCommand(
  command: ReadCommand,
  properties: Pick<RedisCommand, 'arity' | 'access'>,
  attempt: (keys: Keys, args: Request, isRetry?: boolean) => Promise<Reply>,
  waiting: Pick<Waiting, 'begin' | 'needsKey' | 'group'>,
): RedisCommand {
  return {
    ...properties,
    keys: (args) => {
      try {
        return parseReadOptions(command, args).names;
      } catch (error) {
        // The command reports this error when it runs, so that it does not abort a whole transaction.
        if (error instanceof RedisError) return [];
        throw error;
      }
    },
    run: async (keys, args) => (await attempt(keys, args)) ?? noArray,
    waiting: {
      ...waiting,
      type: 'stream',
      sources: (args) => parseReadOptions(command, args).names,
      take: (keys, _source, args, isRetry) => attempt(keys, args, isRetry),
      nothing: noArray,
      timeoutMs: (args) => parseReadOptions(command, args).blockMs,
      isShared: true,
    },
  };
}

/** The stream commands that can block. */
export const streamReadCommands: Commands = {
  XREAD: readCommand('XREAD', { arity: -4, access: 'read' }, read, { begin: withResolvedIds }),
  XREADGROUP: readCommand('XREADGROUP', { arity: -7, access: 'both' }, readGroup, {
    needsKey: true,
    group: (args) => parseReadOptions('XREADGROUP', args).group?.toString('latin1') ?? '',
  }),
};
