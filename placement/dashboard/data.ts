import { getOrInsert } from '../../src/base/maps.js';
import { encodeKey, endOfPrefix, tokenBytes } from '../../src/model/encoded_key.js';
import { keyBytesMax } from '../../src/base/limits.js';
import { deadlineExceeded, failedPrecondition, permissionDenied } from '../../src/model/wire_errors.js';
import type { Data, EntryRow } from '../../src/model/dashboard_responses.js';
import { KvService, RequestHeader, type ScanRequest, type ScanResponse } from '../../src/gen/skerry/v1/kv.js';
import { Partitioning } from '../../src/gen/skerry/v1/meta.js';
import { type Dial, type RpcChannel, RpcError } from '../../src/net/rpc/channel.js';
import { revisionText } from '../../src/net/wire/row_codec.js';
import { rowsShownMax, shardsReadMax, valueBytesShownMax } from '../limits.js';
import type { LeaderContext } from '../calls/unary.js';
import type { KeyspaceRecord, ShardRecord } from '../state/state_records.js';
import { TypedFailure } from '../typed_failure.js';
import { chooseKeyspace, toKeyText } from './key_map.js';
import { type PageQuery, parseHexParameter } from './page_query.js';
import { type KeyScanner, readTupleNode } from './tuple_tree.js';

/** A range of a keyspace. The bounds are encoded keys, and the prefix applies to user keys. */
interface ScanRange {
  readonly prefix: Buffer;
  readonly start: Buffer;
  readonly end: Buffer;
}

/**
 * Lists the entries whose keys begin with a prefix, starting at an encoded key. Both parameters are in hex.
 * In a hash keyspace, only the slot of the prefix is scanned, which mainly finds the key equal to the prefix.
 * The entries are read from the shard leaders. The children of an empty or tuple prefix are listed too.
 *
 * A store authorizes a caller by its token. If the caller has no token, only this server knows its identity,
 * and the store sees a request from a server. The caller is therefore authorized here as well.
 * @throws TypedFailure
 */
export async function readDataPage(context: LeaderContext, query: PageQuery, dial: Dial): Promise<Data> {
  const { shown, ...choice } = chooseKeyspace(context.member.state, query['keyspace'] ?? '');
  if (shown === undefined) return { ...choice, entries: [], next: '', tree: null };
  const prefix = parseHexParameter(query, 'prefix');
  authorizeRead(context, shown.keyspaceId, prefix);
  const channels = new Map<string, RpcChannel>();
  const connect = (address: string): RpcChannel => getOrInsert(channels, address, () => dial(address));
  try {
    const page = await readEntries(context, connect, shown, prefix, query);
    if (choice.isHash) return { ...choice, ...page, tree: null };
    const scanner = createKeyScanner(context, connect, shown.keyspaceId);
    return { ...choice, ...page, tree: await readTupleNode(prefix, parseHexParameter(query, 'children'), scanner) };
  } finally {
    for (const channel of channels.values()) channel.close();
  }
}

function createKeyScanner(context: LeaderContext, dial: Dial, keyspaceId: number): KeyScanner {
  return async (prefix, startKey, limit) => {
    const endKey = endOfPrefix(prefix);
    if (startKey.compare(endKey) >= 0) return { keys: [], next: null };
    const shard = context.member.state.shards.at(keyspaceId, startKey);
    if (shard === undefined) throw unreachable();
    const request = { prefix, startKey, endKey, limit, reverse: false, keysOnly: true };
    const { rows, more, nextKey } = await scan(context, dial, shard, request);
    const next = more ? Buffer.from(nextKey) : shard.endKey;
    const isEnd = next.length === 0 || next.compare(endKey) >= 0;
    return { keys: rows.map(({ key }) => Buffer.from(key)), next: isEnd ? null : next };
  };
}

async function readEntries(
  context: LeaderContext,
  dial: Dial,
  shown: KeyspaceRecord,
  prefix: Buffer,
  query: PageQuery,
): Promise<Pick<Data, 'entries' | 'next'>> {
  const { state } = context.member;
  const part = toScanRange(shown, prefix, parseHexParameter(query, 'from'));
  const withValues = query['values'] === 'yes';
  const entries: EntryRow[] = [];
  let { start } = part;
  // Shard boundaries may change during the loop, so each shard is looked up just before it is read.
  for (let read = 0; read < shardsReadMax && entries.length < rowsShownMax; read++) {
    const shard = state.shards.at(shown.keyspaceId, start);
    if (shard === undefined) throw unreachable();
    const limit = rowsShownMax - entries.length;
    const { rows, more, nextKey } = await scan(context, dial, shard, {
      prefix: part.prefix,
      startKey: start,
      endKey: part.end,
      limit,
      reverse: false,
      keysOnly: !withValues,
    });
    const storeIds = candidateStores(context, shard);
    for (const { key, value, tag: codec, revision, expiresAtMs } of rows) {
      entries.push({
        key: toKeyText(Buffer.from(key), keyBytesMax),
        value: withValues ? toKeyText(Buffer.from(value), valueBytesShownMax) : null,
        codec,
        revision: revisionText(revision),
        expiresAtMs,
        shardId: shard.shardId,
        storeIds,
      });
    }
    start = more ? Buffer.from(nextKey) : shard.endKey;
    const isEnd = start.length === 0 || (part.end.length > 0 && start.compare(part.end) >= 0);
    if (isEnd) return { entries, next: '' };
  }
  return { entries, next: start.toString('hex') };
}

function toScanRange({ partitioning }: KeyspaceRecord, prefix: Buffer, from: Buffer): ScanRange {
  const encoded = prefix.length === 0 ? prefix : encodeKey(partitioning, prefix);
  const end = endOfPrefix(partitioning === Partitioning.HASH ? encoded.subarray(0, tokenBytes) : encoded);
  return { prefix, start: from.compare(encoded) > 0 ? from : encoded, end };
}

function authorizeRead({ caller: { admission } }: LeaderContext, keyspaceId: number, prefix: Buffer): void {
  if (admission.error !== undefined) throw new TypedFailure(admission.error);
  const { permissions } = admission;
  if (permissions === null) return;
  const { read } = permissions.forKeyspace(keyspaceId);
  const mayRead = read.isAll || (prefix.length > 0 && read.has(prefix));
  if (!mayRead) throw new TypedFailure(permissionDenied(permissions.user, 'read', keyspaceId));
}

async function scan(
  context: LeaderContext,
  dial: Dial,
  { shardId }: ShardRecord,
  request: Omit<ScanRequest, 'header'>,
): Promise<ScanResponse> {
  const { member, work } = context;
  const storeId = work.view.findLiveLeader(shardId)?.leaderStoreId ?? 0;
  const store = member.state.stores.get(storeId);
  if (store === undefined) throw unreachable();
  const timeoutMs = Math.ceil(context.remainingMs());
  const { clusterId } = member.state;
  const header = { ...RequestHeader.create(), clusterId, shardId, storeId, timeoutMs, allowForward: true };
  try {
    const response = await dial(store.address).unary(
      KvService.scan,
      { ...request, header },
      { timeoutMs, headers: context.headers() },
    );
    if (response.error !== undefined) throw new TypedFailure(response.error);
    return response;
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    throw error.failure === 'deadline' ? new TypedFailure(deadlineExceeded()) : unreachable();
  }
}

function candidateStores({ work }: LeaderContext, { shardId, replicas }: ShardRecord): number[] {
  const leaderId = work.view.findLeader(shardId)?.leaderStoreId;
  return replicas.map(({ storeId }) => storeId).sort((a, b) => Number(b === leaderId) - Number(a === leaderId));
}

function unreachable(): TypedFailure {
  return new TypedFailure(
    failedPrecondition('NO_LEADER', 'the shard that holds these keys has no reachable leader: try again'),
  );
}
