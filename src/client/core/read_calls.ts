import { must } from '../../base/assert.js';
import type { CopyOp, CopyPage, KeyRow } from '../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../net/wire/row_codec.js';
import { partitioningHash } from '../../model/encoded_key.js';
import type {
  CountOptions,
  KeyBounds,
  KeyLike,
  OperationOptions,
  ReadOptions,
  ScanOptions,
  UserKeyRange,
} from './arguments.js';
import * as check from './arguments.js';
import type { SkerryError } from '../errors.js';
import { batchKeysMax } from '../limits.js';
import { wholeKeyspace } from './history/history_calls.js';
import { readKeysAtInstant, readKeysByShard } from './instant/instant_keys.js';
import { type InstantReader, readRangeAtInstant } from './instant/instant_range.js';
import { consistencyStale } from './router/consistency.js';
import type { Lane } from './router/operation.js';
import { encodedRange, scanPages, toScanRequest } from './router/range_scan.js';
import { copyOperation, existsOperation, getOperation } from './router/repeatable_operations.js';
import { readInOrder } from './ordered_reads.js';
import { AbsenceWatch } from './watch/absence_watch.js';
import { allowSilentShardOption, type Call, toBatchContext, toOperationInit } from './call.js';

/** The calls that only read. KeyspaceClient has a method for each. */

type KeyRead<T> = Call<KeyLike, ReadOptions, Buffer, Promise<T>>;
type Entries = (DecodedRow | null)[];

function declareGet<T>(decode: (row: Buffer) => T): KeyRead<T | null> {
  return {
    optionNames: check.readOptionNames,
    isRefusable: true,
    describe: (key) => ({ operation: 'get', keys: [key] }),
    parse: check.validateKey,
    tracksItself: true,
    run: ({ core, pending }, key, options) =>
      new Promise((resolve, reject) => {
        const fail = (error: SkerryError): void => pending.fail(error, resolve, reject);
        const init = toOperationInit(core, core.encodedKey(key), key.length, options, fail);
        const operation = getOperation(init, key, (row) => {
          resolve(row === null ? null : decode(row));
          pending.end();
        });
        core.submit(operation, options);
        pending.begin();
      }),
  };
}

export const getCall = declareGet((row) => decodeRow(row).value);
export const getEntryCall = declareGet(decodeRow);
export const frontendGetEntryCall = allowSilentShardOption(getEntryCall);

export const existsCall: KeyRead<boolean> = {
  optionNames: check.readOptionNames,
  isRefusable: true,
  describe: (key) => ({ operation: 'exists', keys: [key] }),
  parse: check.validateKey,
  run: ({ core }, key, options) =>
    new Promise((resolve, reject) => {
      const init = toOperationInit(core, core.encodedKey(key), key.length, options, reject);
      core.submit(existsOperation(init, key, resolve), options);
    }),
};

const keysCall: Omit<Call<readonly KeyLike[], ReadOptions, readonly Buffer[], never>, 'run'> = {
  optionNames: check.readOptionNames,
  isRefusable: true,
  describe: (keys) => ({ operation: 'getMany', keys }),
  parse: (keys) => {
    check.checkBatchSize(keys.length, 'keys', batchKeysMax);
    return keys.map((key) => check.validateKey(key));
  },
};

type KeysRead<Options, T> = Call<readonly KeyLike[], Options, readonly Buffer[], Promise<T>>;

export const getEntriesCall: KeysRead<ReadOptions, Entries> = {
  ...keysCall,
  run: async (target, keys, options) =>
    must(await readKeysAtInstant(target, toBatchContext(target.core, options), keys, Infinity), 'unlimited rows'),
};

export const getEntriesWithinCall: KeysRead<ReadOptions & { readonly bytesMax: number }, Entries | null> = {
  ...keysCall,
  optionNames: new Set([...check.readOptionNames, 'bytesMax']),
  run: (target, keys, options) =>
    readKeysAtInstant(target, toBatchContext(target.core, options), keys, options.bytesMax),
};

function declareGetByShard(lane: Lane, onLockedKey: 'wait' | 'fail' = 'wait'): KeysRead<ReadOptions, Entries> {
  return {
    ...keysCall,
    isRefusable: lane !== 'direct',
    run: ({ core }, keys, options) => readKeysByShard(toBatchContext(core, options, lane, onLockedKey), keys),
  };
}

export const getEntriesByShardCall = declareGetByShard('queued');
export const urgentGetEntriesCall = declareGetByShard('direct');
export const getEntriesUnlessLockedCall = declareGetByShard('queued', 'fail');

/** The caller must not change the keys meanwhile, because they are not copied. */
export const getInOrderCall: Call<readonly Buffer[], OperationOptions, readonly Buffer[], Promise<Entries>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  describe: (keys) => ({ operation: 'getMany', keys }),
  parse: (keys) => keys,
  run: ({ core }, keys, options) => readInOrder(toBatchContext(core, options), keys),
};

export const watchAbsenceCall: Call<readonly KeyLike[], OperationOptions, Buffer[], Promise<AbsenceWatch>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  parse: (keys) => keys.map((key) => check.validateKey(key)),
  run: ({ core }, keys, options) => AbsenceWatch.open(toBatchContext(core, options), keys),
};

/**
 * What a scan does about a key that a transaction has locked.
 *
 *     wait     it retries until the lock is released
 *     fail     it fails with KEY_LOCKED once the store has waited briefly
 *     ignore   it is a stale read at the shard's leader, which lags less than any other replica
 */
export type LockHandling = 'wait' | 'fail' | 'ignore';

/** A scan is not traced as a whole. Each of its pages is (range_scan.ts). */
function declareScan(locks: LockHandling): Call<ScanOptions, ScanOptions, KeyBounds, AsyncIterable<readonly KeyRow[]>> {
  return {
    optionNames: check.scanOptionNames,
    isRefusable: true,
    parse: check.parseBounds,
    run: ({ core }, bounds, options) => {
      const request = toScanRequest(core, bounds, options);
      if (locks === 'ignore')
        return scanPages(core, { ...request, consistency: consistencyStale, prefersLeader: true });
      return scanPages(core, { ...request, onLockedKey: locks });
    },
  };
}

export const scanCalls = { wait: declareScan('wait'), fail: declareScan('fail'), ignore: declareScan('ignore') };

export const countCall: Call<CountOptions, CountOptions, KeyBounds & { readonly below: Buffer }, Promise<number>> = {
  optionNames: check.countOptionNames,
  isRefusable: true,
  describe: () => ({ operation: 'count', keys: [] }),
  parse: (range) => ({
    ...check.parseBounds(range),
    fullScan: range.fullScan ?? true,
    below: check.toKeyBytes(range.below ?? '', 'below'),
  }),
  run: async ({ core }, bounds, options) => {
    const { partitioning } = core.keyspace;
    const { prefix, below } = bounds;
    // In an ordered keyspace, the keys above the bound need not be read at all.
    const end = bounds.end.length === 0 && partitioning !== partitioningHash ? below : bounds.end;
    const span = encodedRange(partitioning, { ...bounds, end });
    if (span === null) return 0;
    const selection = { ...span, prefix, hidesIndexRows: options.hidesIndexRows };
    return readRangeAtInstant(core, span, options, (reader) => reader.count(selection, below));
  },
};

/** Reads that combine the scans of a range into one result. */
export interface RangeAggregate {
  readonly range: UserKeyRange;
  readonly read: (reader: InstantReader) => Promise<unknown>;
}

export const aggregateCall: Call<RangeAggregate, ReadOptions, RangeAggregate, Promise<unknown>> = {
  optionNames: check.readOptionNames,
  isRefusable: true,
  describe: () => ({ operation: 'count', keys: [] }),
  parse: (aggregate) => aggregate,
  run: ({ core }, { range, read }, options) => {
    const span = encodedRange(core.keyspace.partitioning, { ...check.parseBounds(range), fullScan: true });
    return readRangeAtInstant(core, span ?? wholeKeyspace, options, read);
  },
};

export const copyPageCall: Call<CopyOp, OperationOptions, CopyOp, Promise<CopyPage>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  parse: (request) => request,
  run: ({ core }, request, options) =>
    new Promise((resolve, reject) => {
      const init = toOperationInit(core, request.startKey, 0, options, reject);
      core.submit(copyOperation(init, request, resolve), options);
    }),
};
