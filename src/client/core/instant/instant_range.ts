import { type KeySpan, keyAfter } from '../../../model/encoded_key.js';
import type { KeyRow } from '../../../net/wire/kv_codec.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import * as check from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import { toBatchContext } from '../call.js';
import type { ClientCore } from '../client_core.js';
import type { Selection } from '../history/history_calls.js';
import { shardCallsMax, snapshotGetsMax } from '../history/limits.js';
import { ReadSnapshot } from '../history/read_snapshot.js';
import { acceptsOldData } from '../router/consistency.js';
import { type CountRequest, countSpan } from '../router/range_count.js';
import { fetchPage, scanPages, toScanRequest } from '../router/range_scan.js';
import type { ScanPage } from '../router/repeatable_operations.js';
import { readKeysByShard } from './instant_keys.js';

/** Reads a range forwards. The time limits and the consistency are those of the whole call. */
export interface InstantReader {
  /** True if the reader sees the current entries, and they are to be from one instant. */
  readonly mayChange: boolean;
  /** If the entries may change, only the scans and counts are checked for that. */
  readonly getEntries: (keys: readonly Buffer[]) => Promise<(DecodedRow | null)[]>;
  readonly scanPages: (options: check.ScanOptions) => AsyncIterable<readonly KeyRow[]>;
  readonly count: (selection: Selection, below: Buffer) => Promise<number>;
}

/** Ends a read of the current entries, whose result would not be that of one instant. */
export class RangeChanged extends Error {}

type PageOptions = Omit<CountRequest, 'prefix' | 'below'>;

/** The first page of a shard, and a position at which the caller may read it again. */
interface FirstPage extends Pick<Selection, 'startKey' | 'prefix'> {
  readonly state: ShardState;
}

type ShardState = Pick<ScanPage, 'shard' | 'shardRevision'>;

/**
 * Returns what `read` makes of the entries of a span at one instant (INV-77). It first reads the current entries,
 * and each page names the revision of its shard. If no shard has changed since its first page, all pages were
 * current at the end of the last one. Otherwise it reads a snapshot, which delays no writer.
 */
export async function readRangeAtInstant<T>(
  core: ClientCore,
  span: KeySpan,
  options: check.ReadOptions,
  read: (reader: InstantReader) => Promise<T>,
): Promise<T> {
  const request = {
    consistency: check.parseConsistency(options),
    maxStalenessMs: check.parseMaxStaleness(options),
    time: check.resolveTimeLimits(options, core.timeoutMs, core.runtime),
    signal: options.signal,
  };
  const getCurrent: InstantReader['getEntries'] = (keys) => readKeysByShard(toBatchContext(core, options), keys);
  try {
    return await readCurrent(core, request, getCurrent, read);
  } catch (error) {
    if (!(error instanceof RangeChanged)) throw error;
  }
  const snapshot = await ReadSnapshot.open(core, span, request, new Set());
  try {
    return await read({
      mayChange: false,
      getEntries: async (keys) => {
        // A snapshot reads one key at a time, so it is asked only for those that may have changed.
        const rows = await getCurrent(keys);
        const changed = keys.entries().filter(([at]) => (rows[at]?.revision ?? Infinity) > snapshot.revision);
        await forEachBounded(changed, snapshotGetsMax, async ([at, key]) => {
          rows[at] = await snapshot.getEntry(key, request);
        });
        return rows;
      },
      scanPages: (scan) => snapshot.scanPages(scan, request),
      count: (selection, below) => snapshot.count(selection, below, request),
    });
  } finally {
    await snapshot.close();
  }
}

/** @throws RangeChanged */
async function readCurrent<T>(
  core: ClientCore,
  request: PageOptions,
  getEntries: InstantReader['getEntries'],
  read: (reader: InstantReader) => Promise<T>,
): Promise<T> {
  const shards = new Map<number, FirstPage>();
  const watch = (prefix: Buffer): PageOptions => {
    const onPage = ({ shard, shardRevision }: ScanPage, { startKey }: KeySpan): void => {
      const first = shards.get(shard.shardId);
      if (first === undefined) shards.set(shard.shardId, { state: { shard, shardRevision }, startKey, prefix });
      else checkUnchanged(first.state, { shard, shardRevision });
    };
    return acceptsOldData(request) ? request : { ...request, onPage };
  };
  const result = await read({
    mayChange: !acceptsOldData(request),
    getEntries,
    scanPages: (scan) => {
      const bounds = check.parseBounds(scan);
      return scanPages(core, { ...toScanRequest(core, bounds, scan), ...watch(bounds.prefix) });
    },
    count: ({ prefix, ...span }, below) => countSpan(core, { ...watch(prefix), prefix, below }, span),
  });
  if (shards.size <= 1) return result;
  if (shards.values().some(({ state }) => state.shardRevision === undefined)) throw new RangeChanged();
  await forEachBounded([...shards.values()], shardCallsMax, async ({ state, startKey, prefix }) => {
    const onPage = (page: ScanPage): void => checkUnchanged(state, page);
    const scan = {
      ...request,
      prefix,
      reverse: false,
      keysOnly: true,
      pageSize: 1,
      lane: 'continued',
      onPage,
    } as const;
    await fetchPage(core, scan, { startKey, endKey: keyAfter(startKey) }, 1);
  });
  return result;
}

/** After a split or merge, other shards have some of the keys, and may have changed them. @throws RangeChanged */
function checkUnchanged(first: ShardState, { shard, shardRevision }: ShardState): void {
  const isSameShard = first.shard.shardId === shard.shardId && first.shard.version === shard.version;
  if (!isSameShard || shardRevision === undefined || shardRevision !== first.shardRevision) throw new RangeChanged();
}
