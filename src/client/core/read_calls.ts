import { toMapKey } from '../../model/encoded_key.js';
import { commandOpsMax, scanRowsDefault, scanRowsMax } from '../../base/limits.js';
import { anyRevision, type CopyOp, type CopyPage, type KeyRow } from '../../net/wire/kv_codec.js';
import { decodeRow, type DecodedRow } from '../../net/wire/row_codec.js';
import type { CountOptions, KeyBounds, KeyLike, OperationOptions, ReadOptions, ScanOptions } from './arguments.js';
import * as check from './arguments.js';
import type { SkerryError } from '../errors.js';
import { batchKeysMax } from '../limits.js';
import { batchGet, toBatchItem } from './router/batch.js';
import { consistencyStale } from './router/consistency.js';
import type { Lane } from './router/operation.js';
import { countRows } from './router/range_count.js';
import { scanPages } from './router/range_scan.js';
import { copyOperation, existsOperation, getOperation } from './router/repeatable_operations.js';
import { atomicWrite } from './transactions/commit_operation.js';
import { readInOrder } from './ordered_reads.js';
import { AbsenceWatch } from './watch/absence_watch.js';
import { allowSilentShardOption, type Call, toBatchContext, toOperationInit, toTimeLimits } from './call.js';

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

function parseKeys(keys: readonly KeyLike[], max: number): Buffer[] {
  check.checkBatchSize(keys.length, 'keys', max);
  return keys.map((key) => check.validateKey(key));
}

function declareGetEntries(
  lane: Lane,
  onLockedKey: 'wait' | 'fail' = 'wait',
): Call<readonly KeyLike[], ReadOptions, readonly Buffer[], Promise<Entries>> {
  return {
    optionNames: check.readOptionNames,
    isRefusable: lane !== 'direct',
    describe: (keys) => ({ operation: 'getMany', keys }),
    parse: (keys) => parseKeys(keys, batchKeysMax),
    run: async ({ core }, keys, options) => {
      const context = toBatchContext(core, options, lane, onLockedKey);
      const distinct = new Map(keys.map((key) => [toMapKey(key), key]));
      const items = [...distinct.values()].map((key) => toBatchItem(core, key, key));
      const found = new Map<string, DecodedRow>();
      for (const { key, row } of await batchGet(context, items)) found.set(toMapKey(key), decodeRow(Buffer.from(row)));
      return keys.map((key) => found.get(toMapKey(key)) ?? null);
    },
  };
}

export const getEntriesCall = declareGetEntries('queued');
export const urgentGetEntriesCall = declareGetEntries('direct');
export const getEntriesUnlessLockedCall = declareGetEntries('queued', 'fail');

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

export const getLockedCall: Call<readonly KeyLike[], OperationOptions, readonly Buffer[], Promise<Entries>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  describe: (keys) => ({ operation: 'getMany', keys }),
  parse: (keys) => parseKeys(keys, commandOpsMax),
  run: async (target, keys, options) => {
    const { core } = target;
    const items = keys.map((key) => toBatchItem(core, key, null));
    const checks = keys.map((key) => ({ key, revision: anyRevision }));
    const context = toBatchContext(core, options);
    const read = (): Promise<Entries> => getEntriesCall.run(target, keys, options);
    for (;;) {
      const found: Entries[] = [];
      await atomicWrite(context, items, { checks }, { whileLocked: async () => void found.push(await read()) });
      const last = found.at(-1);
      const shard = core.findCommonShard(keys);
      if (last !== undefined && shard === null) return last;
      // Keys in one shard are read atomically, unless the shard has just split.
      const entries = await read();
      if (keys.length <= 1 || (shard !== null && core.findCommonShard(keys) === shard)) return entries;
    }
  },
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
    run: ({ core }, { start, end, prefix }, options) =>
      scanPages(core, {
        start,
        end,
        prefix,
        fullScan: options.fullScan ?? true,
        after: options.after === undefined ? undefined : check.toKeyBytes(options.after, 'after'),
        limit: options.limit === undefined ? Infinity : check.validatePositiveInteger(options.limit, 'limit'),
        reverse: options.reverse ?? false,
        keysOnly: options.keysOnly ?? false,
        pageSize: check.validatePositiveInteger(options.pageSize ?? scanRowsDefault, 'pageSize', scanRowsMax),
        consistency: locks === 'ignore' ? consistencyStale : check.parseConsistency(options),
        prefersLeader: locks === 'ignore',
        onLockedKey: locks === 'fail' ? 'fail' : 'wait',
        maxStalenessMs: check.parseMaxStaleness(options),
        time: toTimeLimits(core, options),
        signal: options.signal,
      }),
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
  run: async ({ core }, bounds, options) =>
    countRows(core, {
      ...bounds,
      consistency: check.parseConsistency(options),
      maxStalenessMs: check.parseMaxStaleness(options),
      time: toTimeLimits(core, options),
      signal: options.signal,
    }),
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
