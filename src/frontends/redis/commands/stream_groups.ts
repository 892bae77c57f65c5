import type { Keys } from '../data/keys.js';
import { Stream } from '../data/stream.js';
import { StreamGroup } from '../data/stream_group.js';
import { formatStreamId, type StreamId, streamIdMin } from '../data/stream_id.js';
import { noArray, ok, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, onKey, toKeyword } from './command.js';
import { parseInt64Argument, parseIntegerArgument } from './numbers.js';
import { missingGroupError, parseIdBound, parseIdOrEnd, parseStreamId, requireGroup } from './stream_arguments.js';
import { subcommandSyntaxError, withSubcommands } from './subcommands.js';

interface GroupOptions {
  createsStream: boolean;
  entriesRead: bigint | null;
}

/** Parses the options after `CREATE key group id` or `SETID key group id`. */
function parseGroupOptions(args: Request): GroupOptions {
  const options: GroupOptions = { createsStream: false, entriesRead: null };
  for (let at = 4; at < args.length; at++) {
    const word = toKeyword(args[at]);
    if (word === 'MKSTREAM' && toKeyword(args[0]) === 'CREATE') options.createsStream = true;
    else if (word === 'ENTRIESREAD' && at + 1 < args.length) {
      const count = parseInt64Argument(argument(args, ++at));
      if (count < -1n) throw new RedisError('ERR value for ENTRIESREAD must be positive or -1');
      options.entriesRead = count === -1n ? null : count;
    } else throw subcommandSyntaxError('XGROUP', args);
  }
  return options;
}

async function openStream(keys: Keys, key: Buffer, mayCreate = false): Promise<Stream> {
  const stream = await Stream.open(keys, key);
  if (stream.exists || mayCreate) return stream;
  throw new RedisError(
    'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM ' +
      'option to create an empty stream automatically.',
  );
}

async function openGroup(keys: Keys, [, key = none, name = none]: Request): Promise<StreamGroup> {
  const group = await StreamGroup.open(keys.tx, await openStream(keys, key), name);
  if (group === null) throw missingGroupError(key, name);
  return group;
}

async function createGroup(keys: Keys, args: Request): Promise<Reply> {
  const [, key = none, name = none, id = none] = args;
  const { createsStream, entriesRead } = parseGroupOptions(args);
  const stream = await openStream(keys, key, createsStream);
  if (args.length > 7) throw subcommandSyntaxError('XGROUP', args);
  const lastId = toKeyword(id) === '$' ? stream.state.lastId : parseStreamId(id);
  if ((await StreamGroup.open(keys.tx, stream, name)) !== null) {
    throw new RedisError('BUSYGROUP Consumer Group name already exists');
  }
  StreamGroup.create(keys.tx, stream, name, { lastId, entriesRead }).save();
  return ok;
}

async function setGroupId(keys: Keys, args: Request): Promise<Reply> {
  const { entriesRead } = parseGroupOptions(args);
  const group = await openGroup(keys, args);
  if (args.length > 6) throw subcommandSyntaxError('XGROUP', args);
  const { state } = group.stream;
  const id = argument(args, 3);
  group.position = { lastId: toKeyword(id) === '$' ? state.lastId : parseIdOrEnd(id), entriesRead };
  state.wakeups++;
  group.save();
  return ok;
}

async function destroyGroup(keys: Keys, [, key = none, name = none]: Request): Promise<Reply> {
  const group = await StreamGroup.open(keys.tx, await openStream(keys, key), name);
  await group?.destroy();
  return group === null ? 0 : 1;
}

async function createConsumer(keys: Keys, args: Request): Promise<Reply> {
  const group = await openGroup(keys, args);
  if ((await group.consumer(argument(args, 3))) !== null) return 0;
  group.addConsumer(argument(args, 3), keys.nowMs);
  group.save();
  return 1;
}

async function deleteConsumer(keys: Keys, args: Request): Promise<Reply> {
  const group = await openGroup(keys, args);
  const consumer = await group.consumer(argument(args, 3));
  if (consumer === null) return 0;
  const { size } = consumer.pending;
  await group.removeConsumer(consumer);
  group.save();
  return size;
}

async function acknowledge(keys: Keys, [key = none, name = none, ...texts]: Request): Promise<Reply> {
  const group = await StreamGroup.open(keys.tx, await Stream.open(keys, key), name);
  if (group === null) return 0;
  const ids = texts.map((text) => parseStreamId(text));
  const removed = await group.changePending([], ids);
  if (removed > 0) group.save();
  return removed;
}

async function summarizePending(group: StreamGroup): Promise<Reply> {
  if (group.pendingCount === 0) return [0, null, null, noArray];
  const [first] = await group.readPending(streamIdMin, 1);
  const ends = [first?.id, await group.greatestPendingId()].map((id) => formatStreamId(id ?? streamIdMin));
  const owners = (await group.consumers()).filter(({ pending }) => pending.size > 0);
  return [group.pendingCount, ...ends, owners.map(({ name, pending }) => [name, String(pending.size)])];
}

interface PendingFilter {
  readonly idleMsMin: number;
  readonly from: StreamId;
  readonly to: StreamId;
  readonly count: number;
  readonly consumer: Buffer | undefined;
}

/** `[IDLE min-idle-time] start end count [consumer]` */
function parsePendingFilter(options: Request): PendingFilter {
  if (options.length < 3 || options.length > 6) throw syntaxError();
  const hasIdle = toKeyword(options[0]) === 'IDLE';
  const idleMsMin = hasIdle ? parseIntegerArgument(argument(options, 1)) : 0;
  const range = options.slice(hasIdle ? 2 : 0);
  const count = parseIntegerArgument(argument(range, 2));
  const [from, to] = [parseIdBound(argument(range, 0), 'start'), parseIdBound(argument(range, 1), 'end')];
  return { idleMsMin, from, to, count, consumer: range[3] };
}

async function listPending(keys: Keys, [key = none, name = none, ...options]: Request): Promise<Reply> {
  if (options.length === 0) return summarizePending(await requireGroup(keys, key, name));
  const { idleMsMin, from, to, count, consumer } = parsePendingFilter(options);
  const group = await requireGroup(keys, key, name);
  const owner = consumer === undefined ? undefined : await group.consumer(consumer);
  const found: Reply[] = [];
  if (owner === null || count <= 0) return found;
  // A filter on the idle time may have to pass over many entries.
  for await (const entry of group.scanPending(from, to, idleMsMin > 0 ? Infinity : count, owner)) {
    const idleMs = Math.max(keys.nowMs - entry.deliveredAtMs, 0);
    if (idleMs < idleMsMin) continue;
    found.push([formatStreamId(entry.id), group.stream.retain(entry.consumer), idleMs, entry.deliveries]);
    if (found.length === count) break;
  }
  return found;
}

/** The commands that manage consumer groups and acknowledge entries. */
export const streamGroupCommands: Commands = {
  XGROUP: withSubcommands('XGROUP', 'both', {
    CREATE: { arity: -5, usage: 'key group id|$ [MKSTREAM] [ENTRIESREAD count]', run: createGroup },
    SETID: { arity: -5, usage: 'key group id|$ [ENTRIESREAD count]', run: setGroupId },
    DESTROY: { arity: 4, usage: 'key group', run: destroyGroup },
    CREATECONSUMER: { arity: 5, usage: 'key group consumer', run: createConsumer },
    DELCONSUMER: { arity: 5, usage: 'key group consumer', run: deleteConsumer },
  }),
  XACK: onKey('both', -4, acknowledge),
  XPENDING: onKey('read', -3, listPending),
};
