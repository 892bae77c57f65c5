import type { KnownShard } from '../../../client/index.js';
import { areaStart, keyOfRow, slotOf, slotOfRow, slots } from '../data/rows.js';
import type { Frontend, RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { scannedRowsMax } from '../limits.js';
import { ok, Pairs, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, toKeyword } from './command.js';
import { formatInfoLines } from './info.js';
import { parseIntegerArgument } from './numbers.js';

/** Consecutive slots that are on the same stores. */
interface SlotRange {
  readonly first: number;
  readonly last: number;
  /** 0 if the leader is unknown. */
  readonly leader: number;
  readonly followers: readonly number[];
}

/** Maps slot ranges to stores. A slot that spans shards belongs to the shard where its key rows start. */
function slotRanges(shards: readonly KnownShard[]): SlotRange[] {
  const ranges: SlotRange[] = [];
  const firsts = shards.map(({ startKey }) => findFirstSlot(startKey));
  for (const [at, { leaderStoreId: leader, storeIds }] of shards.entries()) {
    const first = firsts[at] ?? 0;
    const last = Math.min(firsts[at + 1] ?? slots, slots) - 1;
    if (last < first) continue;
    const followers = storeIds.filter((id) => id !== leader);
    const before = ranges.at(-1);
    const isSame = before?.leader === leader && String(before.followers) === String(followers);
    if (isSame) ranges[ranges.length - 1] = { ...before, last };
    else ranges.push({ first, last, leader, followers });
  }
  return ranges;
}

/** Returns the first slot whose key rows start at or after `startKey`. */
function findFirstSlot(startKey: Buffer): number {
  const first = areaStart(0, 0);
  if (startKey.compare(first) <= 0) return 0;
  if (startKey.compare(areaStart(slots - 1, 0)) > 0) return slots;
  // A shard's start key may be shorter than a slot prefix, so pad it with zeros.
  const slot = slotOfRow(Buffer.concat([startKey], first.length));
  return startKey.compare(areaStart(slot, 0)) <= 0 ? slot : slot + 1;
}

/** A Redis Cluster node id has 40 hex digits. */
function formatNodeId(storeId: number): string {
  return storeId.toString(16).padStart(40, '0');
}

interface NodeView {
  readonly storeId: number;
  readonly host: string;
  readonly port: number;
}

function findNode(frontend: Frontend, storeId: number): NodeView | null {
  const address = frontend.nodes.findAddress(storeId);
  if (address === null) return null;
  const colon = address.lastIndexOf(':');
  return { storeId, host: address.slice(0, colon).replace(/^\[|\]$/g, ''), port: Number(address.slice(colon + 1)) };
}

/** Returns the nodes of a range, leader first. If the leader's address is unknown, this store stands in. */
function listRangeNodes(frontend: Frontend, { leader, followers }: SlotRange): NodeView[] {
  const first = findNode(frontend, leader) ?? findNode(frontend, frontend.nodes.own.storeId);
  const others = followers.filter((id) => id !== first?.storeId).map((id) => findNode(frontend, id));
  return [first, ...others].filter((node) => node !== null);
}

/** Every store serves every slot, so stale routes will do. The cache is empty only if placement was busy. */
async function findSlotRanges({ client }: Frontend): Promise<SlotRange[]> {
  const cached = client.shards();
  return slotRanges(cached.length > 0 ? cached : await client.listShards());
}

async function listSlots({ frontend }: RedisSession): Promise<Reply> {
  return (await findSlotRanges(frontend)).map((range) => [
    range.first,
    range.last,
    ...listRangeNodes(frontend, range).map(({ storeId, host, port }) => [host, port, formatNodeId(storeId), []]),
  ]);
}

async function listShards({ frontend }: RedisSession): Promise<Reply> {
  return (await findSlotRanges(frontend)).map((range) => {
    const nodes = listRangeNodes(frontend, range).map(
      ({ storeId, host, port }, at) =>
        new Pairs([
          ['id', formatNodeId(storeId)],
          ['port', port],
          ['ip', host],
          ['endpoint', host],
          ['role', at === 0 ? 'master' : 'replica'],
          ['replication-offset', 0],
          ['health', 'online'],
        ]),
    );
    return new Pairs([
      ['slots', [range.first, range.last]],
      ['nodes', nodes],
    ]);
  });
}

/** CLUSTER NODES. Every store appears as the master of the slots that it leads. */
async function listNodes({ frontend }: RedisSession): Promise<Reply> {
  const ranges = (await findSlotRanges(frontend)).map((range) => ({
    ...range,
    node: listRangeNodes(frontend, range)[0],
  }));
  const lines = frontend.nodes.all().map(({ storeId }) => {
    const { host = '', port = 0 } = findNode(frontend, storeId) ?? {};
    const flags = storeId === frontend.nodes.own.storeId ? 'myself,master' : 'master';
    const led = ranges.filter(({ node }) => node?.storeId === storeId);
    const parts = led.map(({ first, last }) => (first === last ? String(first) : `${first}-${last}`));
    return [formatNodeId(storeId), `${host}:${port}@${port}`, flags, '- 0 0 1 connected', ...parts].join(' ');
  });
  return `${lines.join('\n')}\n`;
}

function info({ frontend }: RedisSession): Reply {
  const known = frontend.nodes.all().length;
  return formatInfoLines({
    cluster_enabled: 1,
    cluster_state: 'ok',
    cluster_slots_assigned: slots,
    cluster_slots_ok: slots,
    cluster_slots_pfail: 0,
    cluster_slots_fail: 0,
    cluster_known_nodes: known,
    cluster_size: known,
  });
}

async function keysInSlot(session: RedisSession, [slotText, countText]: Request): Promise<Buffer[]> {
  session.requireKeyspaceGrant('read');
  const slot = slotText === undefined ? -1 : parseIntegerArgument(slotText);
  if (slot < 0 || slot >= slots) throw new RedisError('ERR Invalid slot');
  const limit = countText === undefined ? undefined : Math.max(parseIntegerArgument(countText), 1);
  const found: Buffer[] = [];
  const { database } = session;
  const rows = {
    start: areaStart(slot, 0, database),
    end: areaStart(slot, 1, database),
    keysOnly: true,
    pageSize: scannedRowsMax,
  };
  for await (const { key } of session.frontend.client.scan(limit === undefined ? rows : { ...rows, limit })) {
    found.push(keyOfRow(key) ?? key);
  }
  return found;
}

const subcommands: Readonly<Record<string, SessionCommand['run']>> = {
  SLOTS: listSlots,
  SHARDS: listShards,
  NODES: listNodes,
  INFO: info,
  MYID: ({ frontend }) => formatNodeId(frontend.nodes.own.storeId),
  KEYSLOT: (_connection, args) => slotOf(argument(args, 0)),
  COUNTKEYSINSLOT: async (session, args) => (await keysInSlot(session, args.slice(0, 1))).length,
  GETKEYSINSLOT: keysInSlot,
};

/** The commands that Redis Cluster clients use for routing. Each shard of the keyspace is a slot range. */
export const clusterCommands: SessionCommands = {
  CLUSTER: {
    arity: -2,
    isExclusive: true,
    run: (session, [name, ...args]) => {
      const word = toKeyword(name);
      const run = subcommands[word];
      if (run !== undefined) return run(session, args);
      throw new RedisError(
        `ERR unknown subcommand '${word.slice(0, 128)}'. Shards are placed by skerry, not by clients.`,
      );
    },
  },
  // These are no-ops: every store serves every slot and never returns stale data.
  READONLY: { arity: 1, run: () => ok },
  READWRITE: { arity: 1, run: () => ok },
  ASKING: { arity: 1, run: () => ok },
};
