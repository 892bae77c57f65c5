import { AdminService } from '../../gen/skerry/v1/admin.js';
import { invalidArgument } from '../errors.js';
import { shardsPageMax } from '../limits.js';
import type { AdminCaller } from './admin_caller.js';
import { checkArguments, takeSignal } from './checked_calls.js';
import { type ShardInfo, toShardInfo } from './results.js';
import { listShardsSignature } from './signatures.js';

/** Await it for an array, like every other list, or iterate over it to keep only one page in memory. */
export type ShardList = Promise<ShardInfo[]> & AsyncIterable<ShardInfo, void, undefined>;

/** No request is sent until the result is used. */
export function listShards(caller: AdminCaller, args: readonly unknown[]): ShardList {
  let all: Promise<ShardInfo[]> | undefined;
  const readAll = (): Promise<ShardInfo[]> => (all ??= Array.fromAsync(readPages(caller, args)));
  return {
    then: (onShards, onError) => readAll().then(onShards, onError),
    catch: (onError) => readAll().catch(onError),
    finally: (onEnd) => readAll().finally(onEnd),
    [Symbol.asyncIterator]: () => readPages(caller, args),
    [Symbol.toStringTag]: 'ShardList',
  };
}

async function* readPages(given: AdminCaller, args: readonly unknown[]): AsyncGenerator<ShardInfo, void, undefined> {
  const { signal, others } = takeSignal(args);
  const [filter] = checkArguments('listShards', listShardsSignature, others) as [{ keyspace: string; storeId: number }];
  // Any other surplus argument is ignored, but this one would have selected a store.
  if (others[1] !== undefined && typeof others[1] !== 'object')
    throw invalidArgument('storeId', 'WRONG_TYPE', 'listShards(): pass the store as in { keyspace, storeId }');
  const caller = signal === undefined ? given : given.withSignal(signal);
  let afterShardId = 0;
  for (;;) {
    const page = await caller.read(AdminService.listShards, { ...filter, afterShardId, limit: shardsPageMax });
    const shards = page.shards.map(toShardInfo);
    yield* shards;
    const last = shards.at(-1);
    if (!page.more || last === undefined) return;
    afterShardId = last.shardId;
  }
}
