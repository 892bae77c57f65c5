import { scanRowsDefault, scanRowsMax } from '../../base/limits.js';
import type { ConsistencyName, ReadOptions } from '../../client/core/arguments.js';
import { invalidArgument } from '../../client/errors.js';
import { decodeCursor } from '../../client/kv/list.js';
import type * as wire from '../../net/gen/skerry/gateway/v1/gateway.js';
import { Consistency } from '../../net/gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import { decodeRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { isReserved, selectRange, toEntry } from './key_selection.js';
import { entryOverheadBytes, responseBytesMax } from './limits.js';

export async function get(call: GatewayCall, request: wire.GetRequest): Promise<wire.GetResponse> {
  const { client } = await call.open(request.keyspace);
  const key = asBuffer(request.key);
  call.require({ of: 'keys', grant: 'read', keys: [key] });
  const row = await client.getEntry(key, { ...call.operationOptions(), ...toReadOptions(request) });
  return { entry: row === null ? undefined : toEntry(key, row) };
}

export async function range(call: GatewayCall, request: wire.RangeRequest): Promise<wire.RangeResponse> {
  const { client, runtime } = await call.open(request.keyspace);
  const { range: bounds, needsFilter } = selectRange(call, client.isOrdered, request);
  const { timeoutMs, signal } = call.operationOptions();
  const limit = Math.min(request.limit === 0 ? scanRowsDefault : request.limit, scanRowsMax);
  // One entry beyond the limit shows whether another page exists. Omitted keys must not count towards it.
  const size = needsFilter ? { pageSize: scanRowsDefault } : { limit: limit + 1 };
  const pages = client.scanPages({
    ...bounds,
    ...size,
    ...toReadOptions(request),
    reverse: request.reverse,
    keysOnly: request.keysOnly,
    after: decodeCursor(request.pageToken, 'page_token'),
    deadline: new Date(runtime.wallMs() + timeoutMs),
    signal,
  });
  const halfTimeMs = runtime.nowMs() + timeoutMs / 2;
  const entries: wire.Entry[] = [];
  const toPage = (last: wire.Entry): wire.RangeResponse => ({
    entries,
    nextPageToken: asBuffer(last.key).toString('base64url'),
  });
  let bytes = 0;
  for await (const rows of pages) {
    for (const { key, row } of rows) {
      if (needsFilter && isReserved(key)) continue;
      const last = entries.at(-1);
      bytes += key.length + row.length + entryOverheadBytes;
      if (last !== undefined && (entries.length === limit || bytes > responseBytesMax)) return toPage(last);
      // The copies let the page go, which may have few matches among many rows.
      entries.push(toEntry(Buffer.from(key), decodeRow(Buffer.from(row))));
    }
    // A search for a rare prefix returns what it has found, instead of failing at its deadline.
    const last = entries.at(-1);
    if (last !== undefined && runtime.nowMs() > halfTimeMs) return toPage(last);
  }
  return { entries, nextPageToken: '' };
}

const consistencyNames: ReadonlyMap<Consistency, ConsistencyName | undefined> = new Map([
  [Consistency.UNSPECIFIED, undefined],
  [Consistency.LINEARIZABLE, 'linearizable'],
  [Consistency.FOLLOWER, 'follower'],
  [Consistency.STALE, 'stale'],
] as const);

function toReadOptions({ consistency, maxStalenessMs }: wire.GetRequest | wire.RangeRequest): ReadOptions {
  if (!consistencyNames.has(consistency)) {
    throw invalidArgument('consistency', 'UNKNOWN_VALUE', 'consistency must be linearizable, follower or stale');
  }
  return { consistency: consistencyNames.get(consistency), maxStaleness: maxStalenessMs };
}
