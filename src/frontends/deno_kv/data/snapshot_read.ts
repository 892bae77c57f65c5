import { keyAfter } from '../../../model/encoded_key.js';
import type { Runtime } from '../../../base/runtime.js';
import type { KeyspaceClient } from '../../../client/core/keyspace_client.js';
import type { BufferMeter } from '../../../client/core/raw_types.js';
import type { KeyEntry, RawTransaction, ReadOptions } from '../../../client/index.js';
import { entriesEnd } from './queue_rows.js';

/**
 * One process's handle on a database. Each shard assigns revisions independently. To keep versionstamps
 * increasing, every write passes the highest revision that this process has observed and gets a higher one.
 */
export interface Source {
  readonly client: KeyspaceClient;
  readonly runtime: Runtime;
  /** The highest revision observed so far. */
  latest: number;
}

export function observeRevisions(source: Source, found: readonly (readonly { readonly revision: number }[])[]): void {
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
export function singleKeyRange(key: Buffer): ReadRange {
  return { start: key, end: keyAfter(key), limit: 1, reverse: false };
}

/**
 * Reads ranges as a consistent snapshot and returns them in request order. It is a read-only transaction,
 * which costs nothing extra if one response of one shard has everything. `meter` counts the rows of ranges
 * while they accumulate.
 * @throws SkerryError
 */
export async function readSnapshot(
  source: Source,
  ranges: readonly ReadRange[],
  { consistency, ...options }: ReadOptions = {},
  meter?: BufferMeter,
): Promise<readonly (readonly KeyEntry[])[]> {
  const { client } = source;
  const staleReader: Reader = {
    getEntries: (keys) => client.getEntries(keys, { ...options, consistency }),
    scan: (range) => client.scan({ ...range, ...options, consistency }),
  };
  const read = async (reader: Reader): Promise<KeyEntry[][]> => {
    let bytes = 0;
    try {
      return await readAll(reader, ranges, ({ key, value }) => {
        bytes += key.length + value.length;
        meter?.(key.length + value.length);
      });
    } finally {
      meter?.(-bytes);
    }
  };
  const found = consistency === 'stale' ? await read(staleReader) : (await client.transaction(read, options)).value;
  observeRevisions(source, found);
  return found;
}

type Reader = Pick<RawTransaction, 'getEntries' | 'scan'>;
type OnRow = (row: KeyEntry) => void;

async function readAll(reader: Reader, ranges: readonly ReadRange[], onRow: OnRow): Promise<KeyEntry[][]> {
  const keys = ranges.flatMap((range) => findSingleKey(range) ?? []);
  const entries = keys.length === 0 ? [] : reader.getEntries(keys);
  const scans = ranges.map((range) => (findSingleKey(range) === null ? scan(reader, range, onRow) : null));
  const [points, ...scanned] = await Promise.all([entries, ...scans]);
  let at = 0;
  return scanned.map((rows) => {
    if (rows !== null) return rows;
    return toRows(keys[at] ?? entriesEnd, points[at++]);
  });
}

function toRows(key: Buffer, entry: Omit<KeyEntry, 'key'> | null = null): KeyEntry[] {
  return entry === null ? [] : [{ key, ...entry }];
}

/** Returns the key if the range can contain only one, and otherwise null. */
function findSingleKey({ start, end }: ReadRange): Buffer | null {
  const isOne = start.length > 0 && end.length === start.length + 1 && end.at(-1) === 0;
  return isOne && end.compare(start, 0, start.length, 0, start.length) === 0 ? start : null;
}

async function scan(reader: Reader, { start, end, limit, reverse }: ReadRange, onRow: OnRow): Promise<KeyEntry[]> {
  const last = end.length === 0 || end.compare(entriesEnd) > 0 ? entriesEnd : end;
  if (end.length === 0 || start.compare(last) >= 0) return [];
  const rows: KeyEntry[] = [];
  for await (const row of reader.scan({ start, end: last, limit, reverse, pageSize: limit, hidesIndexRows: true })) {
    rows.push(row);
    onRow(row);
  }
  return rows;
}
