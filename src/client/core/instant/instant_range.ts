import { type KeySpan, keyAfter, noKey, toMapKey } from '../../../model/encoded_key.js';
import type { KeyRow } from '../../../net/wire/kv_codec.js';
import type { DecodedRow } from '../../../net/wire/row_codec.js';
import * as check from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import { toBatchContext } from '../call.js';
import type { ClientCore } from '../client_core.js';
import type { Selection } from '../history/history_calls.js';
import { shardCallsMax } from '../history/limits.js';
import { acceptsOldData } from '../router/consistency.js';
import { type CountRequest, countSpan } from '../router/range_count.js';
import { fetchPage, type PageMarks, scanPages, toScanRequest } from '../router/range_scan.js';
import type { ScanPage } from '../router/repeatable_operations.js';
import { withSnapshot } from './brief_snapshot.js';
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

/** The consecutive pages of one scan in one shard. */
interface PageChain extends Pick<Selection, 'startKey' | 'prefix'> {
  /** The mark of the last page. A store of release 0.7.0 returns none. */
  mark: Buffer | undefined;
}

/**
 * Returns what `read` makes of the entries of a span at one instant (INV-77). It first reads the current entries.
 * With each page, its shard confirms that the earlier ones are unchanged, and at the end all shards do so again.
 * If one cannot, it reads a snapshot.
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
  return withSnapshot(core, span, request, (snapshot) =>
    read({
      mayChange: false,
      getEntries: (keys) => snapshot.getEntries(keys, request),
      scanPages: (scan) => snapshot.scanPages(scan, request),
      count: (selection, below) => snapshot.count(selection, below, request),
    }),
  );
}

/** @throws RangeChanged */
async function readCurrent<T>(
  core: ClientCore,
  request: PageOptions,
  getEntries: InstantReader['getEntries'],
  read: (reader: InstantReader) => Promise<T>,
): Promise<T> {
  const chains: PageChain[] = [];
  const watch = (prefix: Buffer): PageOptions =>
    acceptsOldData(request) ? request : { ...request, marks: chainPages(chains, prefix) };
  const result = await read({
    mayChange: !acceptsOldData(request),
    getEntries,
    scanPages: (scan) => {
      const bounds = check.parseBounds(scan);
      return scanPages(core, { ...toScanRequest(core, bounds, scan), ...watch(bounds.prefix) });
    },
    count: ({ prefix, hidesIndexRows, ...span }, below) =>
      countSpan(core, { ...watch(prefix), prefix, below, hidesIndexRows }, span),
  });
  if (chains.length <= 1) return result;
  await forEachBounded(chains, shardCallsMax, async (chain) => {
    const { startKey, prefix } = chain;
    const marks = { begin: () => ({ mark: requireMark(chain), accept: requireMark }) };
    const scan = { ...request, prefix, reverse: false, keysOnly: true, pageSize: 1, lane: 'continued', marks } as const;
    await fetchPage(core, scan, { startKey, endKey: keyAfter(startKey) }, 1);
  });
  return result;
}

/** Adds the pages of one scan to `chains`. */
function chainPages(chains: PageChain[], prefix: Buffer): PageMarks {
  const byNextKey = new Map<string, PageChain>();
  return {
    begin: ({ startKey }) => {
      const earlier = byNextKey.get(toMapKey(startKey));
      byNextKey.delete(toMapKey(startKey));
      const accept = (page: ScanPage): void => {
        const chain = earlier ?? { startKey, prefix, mark: undefined };
        if (earlier === undefined) chains.push(chain);
        else requireMark(page);
        chain.mark = page.mark && Buffer.from(page.mark);
        if (page.more) byNextKey.set(toMapKey(page.nextKey), chain);
      };
      return { mark: earlier === undefined ? noKey : requireMark(earlier), accept };
    },
  };
}

/** @throws RangeChanged */
function requireMark({ mark }: Pick<ScanPage, 'mark'>): Buffer {
  if (mark === undefined) throw new RangeChanged();
  return mark;
}
