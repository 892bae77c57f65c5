import type { Keys } from '../data/keys.js';
import type { StreamEntry } from '../data/stream.js';
import type { PendingDelivery, StreamGroup } from '../data/stream_group.js';
import { formatStreamId, isLess, type StreamId, streamIdMax, streamIdMin } from '../data/stream_id.js';
import { scannedRowsMax } from '../limits.js';
import { RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, type Commands, none, onKey, toKeyword } from './command.js';
import { int64Max, parseInt64Argument } from './numbers.js';
import { entryReply, parseIdBound, parseStreamId, requireGroup, tryParseStreamId } from './stream_arguments.js';

/** XAUTOCLAIM claims 100 entries by default, and examines up to 10 pending entries for each one wanted. */
const autoClaimCountDefault = 100;
const autoClaimAttemptsEach = 10;

interface ClaimOptions {
  readonly consumer: Buffer;
  readonly idleMsMin: number;
  /** The new delivery time. */
  deliveredAtMs: number;
  /** The new delivery count. If it is negative, the claim counts as a delivery unless `isIdOnly` is set. */
  deliveries: bigint;
  isIdOnly: boolean;
}

/** The changes of one XCLAIM or XAUTOCLAIM. */
class Claims {
  readonly replies: Reply[] = [];
  /** The pending ids whose entries no longer exist. */
  readonly deleted: StreamId[] = [];
  /** Keyed by id, because XCLAIM may name an id twice. */
  readonly claimed = new Map<string, PendingDelivery>();
  readonly #group: StreamGroup;
  readonly #options: ClaimOptions;
  readonly #nowMs: number;

  constructor(group: StreamGroup, options: ClaimOptions, nowMs: number) {
    this.#group = group;
    this.#options = options;
    this.#nowMs = nowMs;
  }

  /** Claims a pending entry if it has been idle for long enough, or drops it if it was deleted. */
  examine(pending: PendingDelivery, entry: StreamEntry | null): void {
    if (entry === null) this.deleted.push(pending.id);
    else if (Math.max(this.#nowMs - pending.deliveredAtMs, 0) >= this.#options.idleMsMin) {
      this.claim(entry, pending.deliveries);
    }
  }

  claim(entry: StreamEntry, earlierDeliveries: bigint): void {
    const { consumer, deliveredAtMs, deliveries: given, isIdOnly } = this.#options;
    const deliveries = given >= 0n ? given : earlierDeliveries + (isIdOnly ? 0n : 1n);
    const text = formatStreamId(entry.id);
    this.claimed.set(text, { id: entry.id, consumer: this.#group.stream.retain(consumer), deliveredAtMs, deliveries });
    this.replies.push(isIdOnly ? text : entryReply(this.#group.stream.retainEntry(entry)));
  }

  async save(): Promise<void> {
    const consumer = await this.#group.touchConsumer(this.#options.consumer, this.#nowMs);
    if (this.claimed.size > 0) consumer.activeAtMs = this.#nowMs;
    await this.#group.changePending([...this.claimed.values()], this.deleted);
    this.#group.save();
  }
}

function defaultOptions(command: string, [, , consumer = none, idle = none]: Request, nowMs: number): ClaimOptions {
  const idleMsMin = Number(parseInt64Argument(idle, `ERR Invalid min-idle-time argument for ${command}`));
  return { consumer, idleMsMin, deliveredAtMs: nowMs, deliveries: -1n, isIdOnly: false };
}

/** `id [id ...] [IDLE ms] [TIME unix-time-ms] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]` */
function parseClaim(
  args: Request,
  nowMs: number,
): ClaimOptions & { ids: StreamId[]; isForced: boolean; lastId: StreamId } {
  const options = { ...defaultOptions('XCLAIM', args, nowMs), isForced: false, lastId: streamIdMin };
  const ids: StreamId[] = [];
  for (const text of args.slice(4)) {
    const id = tryParseStreamId(text);
    if (id === null) break;
    ids.push(id);
  }
  for (let at = 4 + ids.length; at < args.length; at++) {
    const word = toKeyword(args[at]);
    const hasValue = at + 1 < args.length;
    const number = (): bigint =>
      parseInt64Argument(argument(args, ++at), `ERR Invalid ${word} option argument for XCLAIM`);
    if (word === 'FORCE') options.isForced = true;
    else if (word === 'JUSTID') options.isIdOnly = true;
    else if (word === 'IDLE' && hasValue) options.deliveredAtMs = nowMs - Number(number());
    else if (word === 'TIME' && hasValue) options.deliveredAtMs = Number(number());
    else if (word === 'RETRYCOUNT' && hasValue) options.deliveries = number();
    else if (word === 'LASTID' && hasValue) options.lastId = parseStreamId(argument(args, ++at));
    else throw new RedisError(`ERR Unrecognized XCLAIM option '${argument(args, at).toString()}'`);
  }
  // The client's clock may be ahead, so an impossible time is not an error.
  if (options.deliveredAtMs < 0 || options.deliveredAtMs > nowMs) options.deliveredAtMs = nowMs;
  return { ...options, ids };
}

async function claim(keys: Keys, args: Request): Promise<Reply> {
  const group = await requireGroup(keys, argument(args, 0), argument(args, 1));
  const { ids, isForced, lastId, ...options } = parseClaim(args, keys.nowMs);
  if (isLess(group.position.lastId, lastId)) group.position = { ...group.position, lastId };
  const claims = new Claims(group, options, keys.nowMs);
  const stored = await group.findPending(ids);
  const entries = group.stream.lookUp(ids);
  for (const [at, id] of ids.entries()) {
    const entry = (await entries.next()).value ?? null;
    const pending = claims.claimed.get(formatStreamId(id)) ?? stored[at] ?? null;
    if (pending !== null) claims.examine(pending, entry);
    else if (isForced && entry !== null) claims.claim(entry, 1n);
  }
  await claims.save();
  return claims.replies;
}

/** `key group consumer min-idle-time start [COUNT count] [JUSTID]` */
async function autoClaim(keys: Keys, args: Request): Promise<Reply> {
  const options = defaultOptions('XAUTOCLAIM', args, keys.nowMs);
  const from = parseIdBound(argument(args, 4), 'start');
  let count = autoClaimCountDefault;
  for (let at = 5; at < args.length; at++) {
    const word = toKeyword(args[at]);
    if (word === 'JUSTID') options.isIdOnly = true;
    else if (word === 'COUNT') count = parseAutoClaimCount(argument(args, ++at));
    else throw syntaxError();
  }
  const group = await requireGroup(keys, argument(args, 0), argument(args, 1));
  const claims = new Claims(group, options, keys.nowMs);
  const scan = group.scanPending(from, streamIdMax, count + 1);
  let next = (await scan.next()).value;
  for (let attempts = count * autoClaimAttemptsEach; ;) {
    // Each examined entry may count, so a page never has more than are still wanted.
    const pageSize = Math.min(count - claims.replies.length - claims.deleted.length, attempts, scannedRowsMax);
    const page: PendingDelivery[] = [];
    for (; next !== undefined && page.length < pageSize; next = (await scan.next()).value) page.push(next);
    if (page.length === 0) break;
    attempts -= page.length;
    const entries = group.stream.lookUp(page.map(({ id }) => id));
    for (const pending of page) claims.examine(pending, (await entries.next()).value ?? null);
  }
  await claims.save();
  return [formatStreamId(next?.id ?? streamIdMin), claims.replies, claims.deleted.map(formatStreamId)];
}

function parseAutoClaimCount(text: Buffer): number {
  const problem = 'ERR COUNT must be > 0';
  const count = parseInt64Argument(text, problem);
  if (count < 1n || count > int64Max / 16n) throw new RedisError(problem);
  return Number(count);
}

/** The commands that transfer pending entries to another consumer. */
export const streamClaimCommands: Commands = {
  XCLAIM: onKey('both', -6, claim),
  XAUTOCLAIM: onKey('both', -6, autoClaim),
};
