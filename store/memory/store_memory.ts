/**
 * A store's memory has one budget, `memory_bytes`, which is the root of a tree of accounts:
 *
 *     total
 *      ├─ runtime                                              code, heaps, threads, copies and garbage
 *      ├─ block_cache, write_buffers, log_cache, value_cache   charged in full from the start, like runtime
 *      └─ requests
 *          └─ incoming, operations, responses, streams, ...    counted as they come and go
 *
 * The caches come first, because a configured size is never reduced. Requests get a share of what is left,
 * and their accounts (limits.ts) compete for it.
 *
 * Known limitations: the replicated state of shards, such as locks and active sessions, has the same limits on
 * every store, and is covered only by the allowance of `runtime`. So are the messages for other stores, Redis
 * scripts, and the rows that a Redis transaction has prefetched.
 */
import { MemoryAccount } from '../../src/base/memory_account.js';
import {
  cacheSizes,
  plainWriteBufferBytes,
  requestAccountLimits,
  requestBytesMin,
  requestBytesReserved,
  requestShare,
  responseSizes,
  runtimeBytes,
} from './limits.js';
import { storeOpsMax } from '../limits.js';

/** The settings that override derived sizes. */
export interface CacheSettings {
  readonly raft?: { readonly cacheBytes?: number | undefined };
  readonly engine?: {
    readonly cacheBytes?: number | undefined;
    readonly valueCacheBytes?: number | undefined;
    readonly writeBufferBytes?: number | undefined;
    readonly compression?: boolean;
  };
}

type FixedAccount = 'runtime' | 'block_cache' | 'write_buffers' | 'log_cache' | 'value_cache';
type RequestAccount = 'responses' | keyof typeof requestAccountLimits;

/** The accounts by the names that they have in the metrics. */
export type StoreMemory = Readonly<Record<'total' | 'requests' | FixedAccount | RequestAccount, MemoryAccount>>;

/** Divides a budget. The limit of `total` exceeds it if the caches leave too little for requests. */
export function createStoreMemory(memoryBytes: number, { raft, engine }: CacheSettings = {}): StoreMemory {
  const derive = ({ share, bytesMax }: { share: number; bytesMax: number }, ofBytes = memoryBytes): number =>
    Math.min(bytesMax, Math.floor(ofBytes * share));
  const writeBufferBytes = engine?.writeBufferBytes ?? derive(cacheSizes.writeBuffers);
  const caches = {
    block_cache: engine?.cacheBytes ?? derive(cacheSizes.block),
    write_buffers: engine?.compression === true ? writeBufferBytes : plainWriteBufferBytes,
    log_cache: raft?.cacheBytes ?? derive(cacheSizes.log),
    value_cache: engine?.valueCacheBytes ?? derive(cacheSizes.value),
  };
  const cacheBytes = Object.values(caches).reduce((sum, bytes) => sum + bytes);
  const leftBytes = memoryBytes - cacheBytes - runtimeBytes;
  const requestBytes = Math.max(requestBytesMin, Math.floor(leftBytes * requestShare));
  const overheadBytes = runtimeBytes + Math.max(0, leftBytes - requestBytes);

  const total = new MemoryAccount({ bytesMax: cacheBytes + overheadBytes + requestBytes });
  const fixed = mapValues({ runtime: overheadBytes, ...caches }, (bytesMax) => {
    const account = new MemoryAccount({ bytesMax }, total);
    account.add(bytesMax);
    return account;
  });
  const requests = new MemoryAccount({ bytesMax: requestBytes }, total);
  const responseBytes = derive(responseSizes, requestBytes);
  const responses = new MemoryAccount({ reservedBytes: responseBytes, bytesMax: responseBytes }, requests);
  const sharedBytes = requestBytes - responseBytes - requestBytesReserved;
  const counted = mapValues(requestAccountLimits, ({ reservedBytes, share, bytesMax }, name) => {
    const allowedBytes = reservedBytes + Math.floor(share * sharedBytes);
    const countMax = name === 'operations' ? storeOpsMax : Infinity;
    return new MemoryAccount({ reservedBytes, bytesMax: Math.min(bytesMax, allowedBytes), countMax }, requests);
  });
  return { total, ...fixed, requests, responses, ...counted };
}

function mapValues<Name extends string, From, To>(
  record: Readonly<Record<Name, From>>,
  convert: (value: From, name: Name) => To,
): Record<Name, To> {
  const names = Object.keys(record) as Name[];
  return Object.fromEntries(names.map((name) => [name, convert(record[name], name)])) as Record<Name, To>;
}
