import { type Runtime, sleep } from '../../base/runtime.js';
import type { KeyEntry, ReadOptions, SkerryClient } from '../../client/index.js';
import { scanBytesMax } from '../../base/limits.js';
import { snapshotTriesMax } from '../limits.js';
import { entriesEnd } from './queue_rows.js';

/**
 * One process's handle on a database. Each shard assigns revisions independently. To keep versionstamps
 * increasing, every write passes the highest revision that this process has observed and gets a higher one.
 */
export interface Source {
  readonly client: SkerryClient;
  readonly runtime: Runtime;
  /** The highest revision observed so far. */
  latest: number;
}

export function meet(source: Source, found: readonly (readonly { readonly revision: number }[])[]): void {
  for (const { revision } of found.flat()) source.latest = Math.max(source.latest, revision);
}

/** The entries from `start` up to but excluding `end`. */
export interface ReadRange {
  readonly start: Buffer;
  readonly end: Buffer;
  readonly limit: number;
  readonly reverse: boolean;
}

/** Returns the range that contains only this key. */
export function rangeOfKey(key: Buffer): ReadRange {
  return { start: key, end: Buffer.concat([key, Buffer.alloc(1)]), limit: 1, reverse: false };
}

/**
 * Reads ranges as a consistent snapshot and returns them in request order. A single response from one shard
 * is already consistent. Entries in several shards are read twice and accepted if both reads agree. This does
 * not detect an entry that is created and deleted between the two reads.
 *
 * Under continuous writes the reads may never agree. If all ranges are single keys, they are then read under
 * locks, after one more attempt if `pauseMs` is set. Longer ranges are returned as last read after
 * snapshotTriesMax attempts, and may not be a consistent snapshot.
 * @throws SkerryError
 */
export async function readSnapshot(
  source: Source,
  ranges: readonly ReadRange[],
  options: ReadOptions = {},
  pauseMs = 0,
): Promise<readonly (readonly KeyEntry[])[]> {
  const { client, runtime } = source;
  const keys = ranges.flatMap((range) => keyOf(range) ?? []);
  const isOfKeys = keys.length === ranges.length;
  for (let tries = 1; ; tries++) {
    const found = await readAll(client, ranges, false, options);
    meet(source, found);
    if (options.consistency === 'stale' || isOneAnswer(client, ranges, found)) return found;
    if (isSame(found, await readAll(client, ranges, true, options))) return found;
    if (isOfKeys && tries === 1 && pauseMs > 0) await sleep(runtime, pauseMs);
    else if (isOfKeys) return lockedEntries(source, keys, options);
    if (tries === snapshotTriesMax) return found;
  }
}

async function lockedEntries(source: Source, keys: readonly Buffer[], { signal }: ReadOptions): Promise<KeyEntry[][]> {
  const entries = await source.client.getLocked(keys, { signal });
  const found = keys.map((key, at) => rowsOf(key, entries[at]));
  meet(source, found);
  return found;
}

async function readAll(
  client: SkerryClient,
  ranges: readonly ReadRange[],
  keysOnly: boolean,
  options: ReadOptions,
): Promise<KeyEntry[][]> {
  const keys = ranges.flatMap((range) => keyOf(range) ?? []);
  const entries = keys.length === 0 ? [] : client.getEntries(keys, options);
  const scans = ranges.map((range) => (keyOf(range) === null ? scan(client, range, keysOnly, options) : null));
  const [points, ...scanned] = await Promise.all([entries, ...scans]);
  let at = 0;
  return scanned.map((rows) => {
    if (rows !== null) return rows;
    return rowsOf(keys[at] ?? entriesEnd, points[at++]);
  });
}

function rowsOf(key: Buffer, entry: Omit<KeyEntry, 'key'> | null = null): KeyEntry[] {
  return entry === null ? [] : [{ key, ...entry }];
}

/** Returns the key if the range can contain only one, and otherwise null. */
function keyOf({ start, end }: ReadRange): Buffer | null {
  const isOne = start.length > 0 && end.length === start.length + 1 && end.at(-1) === 0;
  return isOne && end.compare(start, 0, start.length, 0, start.length) === 0 ? start : null;
}

async function scan(
  client: SkerryClient,
  { start, end, limit, reverse }: ReadRange,
  keysOnly: boolean,
  options: ReadOptions,
): Promise<KeyEntry[]> {
  const last = end.length === 0 || end.compare(entriesEnd) > 0 ? entriesEnd : end;
  if (end.length === 0 || start.compare(last) >= 0) return [];
  const rows: KeyEntry[] = [];
  const all = { ...options, start, end: last, limit, reverse, keysOnly, pageSize: limit };
  for await (const row of client.scan(all)) rows.push(row);
  return rows;
}

/** Returns whether all results came from a single response of one shard. */
function isOneAnswer(client: SkerryClient, ranges: readonly ReadRange[], found: readonly KeyEntry[][]): boolean {
  const calls = new Set(ranges.map((range, at) => (keyOf(range) === null ? at : 'keys')));
  if (calls.size > 1) return false;
  const bytes = found.flat().reduce((sum, { value }) => sum + value.length, 0);
  if (bytes >= scanBytesMax) return false;
  const spans = ranges.map((range, at) => spanOf(range, found[at] ?? []));
  const first = spans.map(([from]) => from).reduce((a, b) => (a.compare(b) <= 0 ? a : b), entriesEnd);
  const last = spans.map(([, to]) => to).reduce((a, b) => (a.compare(b) >= 0 ? a : b), first);
  return !client.shards().some(({ startKey }) => startKey.compare(first) > 0 && startKey.compare(last) <= 0);
}

/** Returns the part of a range that was scanned to find these entries. */
function spanOf({ start, end, limit, reverse }: ReadRange, found: readonly KeyEntry[]): readonly [Buffer, Buffer] {
  const last = found.length < limit ? undefined : found.at(-1)?.key;
  return reverse ? [last ?? start, end] : [start, last ?? end];
}

function isSame(some: readonly KeyEntry[][], others: readonly KeyEntry[][]): boolean {
  return some.every((rows, range) => {
    const again = others[range] ?? [];
    return rows.length === again.length && rows.every((row, at) => isSameRow(row, again[at]));
  });
}

function isSameRow({ key, revision }: KeyEntry, other: KeyEntry | undefined): boolean {
  return other?.revision === revision && other.key.equals(key);
}
