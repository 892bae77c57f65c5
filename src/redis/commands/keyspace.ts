import { Kept } from '../data/kept.js';
import { typeOf } from '../data/keys.js';
import { areaOf, keyOfRow, slotOfRow, slots } from '../data/rows.js';
import { Pattern } from '../glob.js';
import type { Front, RedisSession, SessionCommands } from '../front.js';
import { scannedRowsMax } from '../limits.js';
import { ok, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument } from './command.js';
import { scanOptions, type Wanted } from './elements.js';

const any: Wanted = { pattern: null, type: null };
const end = areaOf(slots, 0);

/**
 * Scans the keys from `start` in slot order, skipping the elements of collections. `key` is null for a key
 * that does not match the filter.
 */
async function* keysFrom(
  { client }: Front,
  start: Buffer,
  { pattern, type }: Wanted,
  pageSize: number,
): AsyncGenerator<{ readonly row: Buffer; readonly key: Buffer | null }, void, undefined> {
  for (let from: Buffer | null = start; from !== null;) {
    const page = client.scan({ start: from, end, keysOnly: type === null, pageSize });
    from = null;
    for await (const entry of page) {
      const key = keyOfRow(entry.key);
      if (key === null) {
        const slot = slotOfRow(entry.key) + 1;
        from = slot === slots ? null : areaOf(slot, 0);
        break;
      }
      const isWanted = (pattern === null || pattern.matches(key)) && (type === null || typeOf(entry) === type);
      yield { row: entry.key, key: isWanted ? key : null };
    }
  }
}

async function scan({ front }: RedisSession, args: Request): Promise<Reply> {
  const place = front.cursors.placeOf(argument(args, 0));
  if (place === null || place.slot >= slots) throw new RedisError('ERR invalid cursor');
  const { count, ...wanted } = scanOptions(args.slice(1), 'TYPE');
  const found: Buffer[] = [];
  let passed = 0;
  for await (const { row, key } of keysFrom(front, place.row ?? areaOf(place.slot, 0), wanted, count)) {
    if (passed === count) return [front.cursors.to({ slot: slotOfRow(row), row }), found];
    passed++;
    if (key !== null) found.push(key);
  }
  return ['0', found];
}

async function listKeys({ front }: RedisSession, args: Request): Promise<Reply> {
  const wanted = { pattern: new Pattern(argument(args, 0)), type: null };
  const found: Buffer[] = [];
  const kept = new Kept();
  for await (const { key } of keysFrom(front, areaOf(0, 0), wanted, scannedRowsMax)) {
    if (key !== null) found.push(kept.add(key));
  }
  return found;
}

async function countKeys({ front }: RedisSession): Promise<Reply> {
  let count = 0;
  for await (const { key } of keysFrom(front, areaOf(0, 0), any, scannedRowsMax)) count += key === null ? 0 : 1;
  return count;
}

/** Returns the first key at or after a random slot. This favors keys that follow empty slots. */
async function randomKey({ front }: RedisSession): Promise<Reply> {
  const slot = Math.floor(front.runtime.random() * slots);
  for (const start of [areaOf(slot, 0), areaOf(0, 0)]) {
    for await (const { key } of keysFrom(front, start, any, 1)) return key;
  }
  return null;
}

/** Deletes shard by shard, not atomically. Concurrent writes may survive. */
async function flush({ front }: RedisSession): Promise<Reply> {
  await front.client.deleteRange({ start: areaOf(0, 0), end });
  return ok;
}

const all = { isAlone: true, access: 'read' } as const;

/** The commands on all keys. They require a grant for the whole keyspace. */
export const keyspaceCommands: SessionCommands = {
  SCAN: { ...all, arity: -2, run: scan },
  KEYS: { ...all, arity: 2, run: listKeys },
  DBSIZE: { ...all, arity: 1, run: countKeys },
  RANDOMKEY: { ...all, arity: 1, run: randomKey },
  FLUSHDB: { ...all, access: 'write', arity: -1, run: flush },
  FLUSHALL: { ...all, access: 'write', arity: -1, run: flush },
};
