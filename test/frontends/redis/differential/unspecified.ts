import { toTimeSteps } from './arguments.js';
import { type Command, formatReply, isError, type RespValue } from './resp_client.js';

/** Removes from a reply what Redis leaves unspecified: orders, random choices, and times. */
type Normalizer = (reply: RespValue, command: Command) => RespValue;

const masked: RespValue = { sign: '?', text: '', items: [] };

/** Sorts the elements of an aggregate in groups of `width`. */
export function sorted(reply: RespValue, width = 1): RespValue {
  const groups = Array.from({ length: Math.ceil(reply.items.length / width) }, (_, at) => {
    const items = reply.items.slice(at * width, (at + 1) * width);
    return { items, line: items.map(formatReply).join(' ') };
  });
  groups.sort((a, b) => Number(a.line > b.line) - Number(a.line < b.line));
  return { ...reply, items: groups.flatMap(({ items }) => items) };
}

/** Keeps only the types and the lengths of aggregates. */
const shape = ({ sign, items }: RespValue): RespValue => ({ sign, text: '', items: items.map(shape) });

const mapItems = (reply: RespValue, change: (item: RespValue, at: number) => RespValue): RespValue => ({
  ...reply,
  items: reply.items.map(change),
});

function roundedTime(unitMs: number): Normalizer {
  return (reply) => {
    const time = Number(reply.text);
    return time < 0 ? reply : { ...reply, text: `about ${toTimeSteps(time * unitMs)}` };
  };
}

/** The fields of XINFO that depend on the clock or on the memory layout of Redis. */
const variableFields = ['idle', 'inactive', 'seen-time', 'active-time', 'radix-tree-keys', 'radix-tree-nodes'];

function streamInfo(reply: RespValue): RespValue {
  const named = mapItems(reply, (item, at) => {
    const name = reply.items[at - 1]?.text ?? '';
    if (variableFields.includes(name)) return masked;
    // The delivery time of a pending entry precedes its delivery count.
    if (name !== 'pending') return streamInfo(item);
    return mapItems(item, (entry) => mapItems(entry, (part, at) => (at === entry.items.length - 2 ? masked : part)));
  });
  // A map that has passed through a Lua table has lost its order.
  return reply.sign === '%' ? sorted(named, 2) : named;
}

/** Members at the same distance can be in any order, and so can all members unless the search is sorted. */
const geoSearch: Normalizer = (reply, command) =>
  command.some((word) => /^(ASC|DESC)$/i.test(word)) ? reply : sorted(reply);

const byCommand: readonly (readonly [RegExp, Normalizer])[] = [
  [/^(KEYS|HKEYS|HVALS|SMEMBERS|SINTER|SUNION|SDIFF)$/, (reply) => sorted(reply)],
  [/^HGETALL$/, (reply) => sorted(reply, 2)],
  [/^(RANDOMKEY|HRANDFIELD|SRANDMEMBER|ZRANDMEMBER|SPOP|DUMP)$/, shape],
  // The pages of a scan are arbitrary. Complete scans are compared at the end of each episode.
  [/^[HSZ]?SCAN$/, (reply) => mapItems(reply, ({ sign }) => ({ sign, text: '', items: [] }))],
  [/^TTL$/, roundedTime(1_000)],
  [/^PTTL$/, roundedTime(1)],
  [/^EXPIRETIME$/, (reply, command) => absoluteTime(reply, command, 1_000)],
  [/^PEXPIRETIME$/, (reply, command) => absoluteTime(reply, command, 1)],
  [/^GEO(SEARCH|RADIUS(BYMEMBER)?(_RO)?)$/, geoSearch],
  [/^XINFO$/, streamInfo],
  [
    /^XPENDING$/,
    (reply, command) =>
      command.length > 3
        ? mapItems(reply, (entry) => mapItems(entry, (part, at) => (at === 2 ? masked : part)))
        : reply,
  ],
];

/** The generated absolute times are exact. Any other time was computed from the server's clock. */
function absoluteTime(reply: RespValue, command: Command, unitMs: number): RespValue {
  const ms = Number(reply.text) * unitMs;
  const isExact = ms < 0 || ms > Date.UTC(2099, 0);
  return isExact ? reply : roundedTime(1)({ ...reply, text: String(ms - Date.now()) }, command);
}

export function normalize(reply: RespValue, command: Command): RespValue {
  // Only some versions name the script in its errors.
  if (isError(reply)) return { ...reply, text: reply.text.replace(/ script: (\w{40}, )?on @/, ' script: on @') };
  if (reply.sign === '+') return reply;
  const name = command[0]?.toUpperCase() ?? '';
  const found = byCommand.find(([names]) => names.test(name))?.[1](reply, command) ?? reply;
  return found.sign === '%' ? sorted(found, 2) : found;
}
