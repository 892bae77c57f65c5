import type { OwnStore } from '../../net/rpc/own_store.js';
import { checkOptionNames, validatePositiveInteger, validateTimeoutMs } from './arguments.js';
import type { CoreOptions } from './client_core.js';
import { checkedOptions, type ClusterOptions } from './connections/cluster_options.js';
import { createStoreDial, type StoreProtocol } from './connections/dialling.js';
import { type Locality, parseLocality } from './connections/locality.js';
import { applyProfile } from './connections/profile.js';
import * as limits from '../limits.js';
import type { Duration } from './time_values.js';

export interface ConnectOptions extends ClusterOptions {
  /** The name of the keyspace. Default: `default`. */
  readonly keyspace?: string | undefined;
  /**
   * If the keyspace is dropped and another one with its name is created, the client normally continues in the
   * new one. With this option, it keeps failing with KEYSPACE_NOT_FOUND instead. Default: false.
   */
  readonly pinKeyspace?: boolean | undefined;
  /** @internal Opens a keyspace that is still being restored. */
  readonly isRestore?: boolean | undefined;
  /**
   * The labels of the place where the client runs, such as `{ zone: 'a' }`. Reads that need no leader prefer
   * the stores that have all of these labels. By default, they go by measured round trips.
   */
  readonly locality?: Locality | undefined;
  /** The timeout of connect() in milliseconds. Default: 10 s. */
  readonly connectTimeoutMs?: Duration | undefined;
  /** The maximum number of operations in flight. One store gets up to four fifths. Default: 4,096. */
  readonly inFlightOps?: number | undefined;
  /** The maximum key and value bytes in flight, which the last operation may exceed. Default: 64 MiB. */
  readonly inFlightBytes?: number | undefined;
  /**
   * The maximum bytes of queued operations, including 1 KiB of overhead each. Above this limit, operations
   * fail with CLIENT_OVERLOADED. Default: 256 MiB.
   */
  readonly waitingBytes?: number | undefined;
  /**
   * By default, a call fails with CLIENT_OVERLOADED instead of waiting for more than 100 ms, once calls keep
   * arriving faster than they are served and their backlog exceeds its timeout. If this is false, calls
   * always wait until their deadline.
   */
  readonly shedLoad?: boolean | undefined;
  /**
   * Up to this many shards, the client gets all routes of the keyspace and their changes. In a larger
   * keyspace, it fetches the routes that it needs. `Infinity` keeps all routes. Default: 4,096.
   */
  readonly listedShards?: number | undefined;
  /**
   * The maximum number of cached routes. Above it, the least recently used routes are evicted. It is raised
   * to `listedShards` if it is lower. Default: 131,072.
   */
  readonly cachedRoutes?: number | undefined;
  /**
   * The transport to stores. `tcp` (the default) sends frames over a plain connection. `grpc` sends the same
   * frames in an HTTP/2 stream, for networks that allow nothing else.
   */
  readonly storeProtocol?: StoreProtocol | undefined;
  /** @internal Direct access to the local store, for a client that runs inside a store's process. */
  readonly ownStore?: OwnStore | undefined;
}

export const connectOptionNames: ReadonlySet<string> = new Set([
  'placement',
  'profile',
  'keyspace',
  'pinKeyspace',
  'isRestore',
  'locality',
  'timeoutMs',
  'connectTimeoutMs',
  'signal',
  'token',
  'clusterId',
  'inFlightOps',
  'inFlightBytes',
  'waitingBytes',
  'shedLoad',
  'listedShards',
  'cachedRoutes',
  'storeProtocol',
  'tls',
  'runtime',
  'dial',
  'ownStore',
]);

/** Validates the options and fills in the defaults. @throws SkerryError INVALID_ARGUMENT */
export function toCoreOptions(given: ConnectOptions): CoreOptions {
  checkOptionNames(given, connectOptionNames);
  const options = applyProfile(given);
  const count = (value: number | undefined, field: string, fallback: number, max?: number): number =>
    value === undefined ? fallback : validatePositiveInteger(value, field, max);
  const listedShards =
    options.listedShards === Infinity
      ? Infinity
      : count(options.listedShards, 'listedShards', limits.listedShardsMax, 2 ** 32 - 1);
  const cachedRoutes =
    options.cachedRoutes === Infinity ? Infinity : count(options.cachedRoutes, 'cachedRoutes', limits.cachedRoutesMax);
  const checked = checkedOptions(options);
  return {
    ...checked,
    keyspace: options.keyspace ?? 'default',
    connectTimeoutMs: validateTimeoutMs(options.connectTimeoutMs ?? limits.timeoutMsDefault, 'connectTimeoutMs'),
    limits: {
      inFlightOps: count(options.inFlightOps, 'inFlightOps', limits.inFlightOpsMax, limits.inFlightOpsLimit),
      inFlightBytes: count(options.inFlightBytes, 'inFlightBytes', limits.inFlightBytesMax),
      waitingBytes: count(options.waitingBytes, 'waitingBytes', limits.waitingBytesMax),
      shedLoad: options.shedLoad ?? true,
      cachedRoutes: Math.max(listedShards, cachedRoutes),
    },
    listedShards,
    dialStore: createStoreDial(options, checked.runtime),
    locality: parseLocality(options.locality),
    ownStore: options.ownStore,
    isRestore: options.isRestore,
  };
}
