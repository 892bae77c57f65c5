import { scanRowsDefault, scanRowsMax } from '../../base/limits.js';
import { type ConsistencyName, type CountOptions, type ReadOptions, validateKey } from '../../client/core/arguments.js';
import type { RawTransaction } from '../../client/core/transactions/raw_transaction.js';
import { invalidArgument } from '../../client/errors.js';
import { decodeCursor } from '../../client/kv/list.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { Consistency } from '../../gen/skerry/gateway/v1/gateway.js';
import { lockTag } from '../../net/wire/client_rows.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import { type DecodedRow, decodeRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { isReserved, selectRange, toEntry } from './key_selection.js';
import { entryOverheadBytes, readStepKeysMax, requestKeysMax, responseBytesMax } from './limits.js';
import { checkElementCount } from './write_plan.js';

type ReadRows = (keys: Buffer[]) => Promise<(DecodedRow | null)[]>;

export async function get(call: GatewayCall, request: wire.GetRequest): Promise<wire.GetResponse> {
  const { client } = await call.open(request.keyspace);
  const key = asBuffer(request.key);
  call.require({ of: 'keys', grant: 'read', keys: [key] });
  const { consistency, maxStaleness } = toReadOptions(request);
  const timeoutMs = call.timeoutMs();
  // The store need not call itself through a socket. Its row is valid only now, so the value is copied.
  const found = consistency === undefined && maxStaleness === undefined ? client.getEntryNow(key) : undefined;
  const own = found instanceof Promise ? await found : found;
  if (own === null) return { entry: undefined };
  if (own !== undefined) return { entry: toEntry(key, { ...own, value: Buffer.from(own.value) }) };
  // A signal would cost more than the read that it could save.
  const row = await client.getEntry(key, { timeoutMs, consistency, maxStaleness });
  return { entry: row === null ? undefined : toEntry(key, row) };
}

export async function getMany(call: GatewayCall, request: wire.GetManyRequest): Promise<wire.GetManyResponse> {
  const { client } = await call.open(request.keyspace);
  const options = toReadOptions(request);
  const keys = selectKeys(call, request.keys);
  const rows = await client.getEntriesWithin(keys, {
    ...call.operationOptions(),
    ...options,
    bytesMax: responseBytesMax,
  });
  if (rows !== null) return fillResponse(keys, keys.length, () => Promise.resolve(rows));
  if (options.consistency === 'stale' || options.maxStaleness !== undefined) {
    return fillResponse(keys, readStepKeysMax, (step) =>
      client.getEntries(step, { ...call.operationOptions(), ...options }),
    );
  }
  const read = (attempt: RawTransaction): Promise<wire.GetManyResponse> =>
    fillResponse(keys, readStepKeysMax, (step) => attempt.getEntries(step));
  return (await client.transaction(read, { ...call.operationOptions(), isIndependent: true })).value;
}

/** Reads keys in steps until the response is full, because the sizes of their values are unknown. */
export async function readMany(
  call: GatewayCall,
  keys: readonly Uint8Array[],
  read: ReadRows,
): Promise<wire.GetManyResponse> {
  return fillResponse(selectKeys(call, keys), readStepKeysMax, read);
}

function selectKeys(call: GatewayCall, requested: readonly Uint8Array[]): Buffer[] {
  checkElementCount('keys', requested.length, requestKeysMax);
  const keys = requested.map((key) => validateKey(key));
  call.check({ of: 'keys', grant: 'read', keys });
  return keys;
}

async function fillResponse(keys: readonly Buffer[], stepKeys: number, read: ReadRows): Promise<wire.GetManyResponse> {
  const results: wire.GetResponse[] = [];
  let bytes = 0;
  while (results.length < keys.length) {
    const step = keys.slice(results.length, results.length + stepKeys);
    const rows = await read(step);
    for (const [at, key] of step.entries()) {
      const row = rows[at] ?? null;
      bytes += entryOverheadBytes + (row === null ? 0 : key.length + row.value.length);
      if (results.length > 0 && bytes > responseBytesMax) return { results };
      results.push({ entry: row === null ? undefined : toEntry(key, row) });
    }
  }
  return { results };
}

export async function range(call: GatewayCall, request: wire.RangeRequest): Promise<wire.RangeResponse> {
  const { client, runtime } = await call.open(request.keyspace);
  const {
    range: bounds,
    needsFilter,
    hidesIndexRows,
  } = selectRange((need) => call.check(need), client.isOrdered, request);
  const { timeoutMs, signal } = call.operationOptions();
  const limit = pageLimit(request);
  // One entry beyond the limit shows whether another page exists. Omitted keys must not count towards it.
  const size = needsFilter ? { pageSize: scanRowsDefault } : { limit: limit + 1 };
  const pages = client.scanPages({
    ...bounds,
    ...size,
    ...toReadOptions(request),
    reverse: request.reverse,
    keysOnly: request.keysOnly,
    hidesIndexRows,
    after: decodeCursor(request.pageToken, 'page_token'),
    deadline: new Date(runtime.wallMs() + timeoutMs),
    signal,
  });
  const halfTimeMs = runtime.nowMs() + timeoutMs / 2;
  const entries: wire.Entry[] = [];
  let bytes = 0;
  for await (const rows of pages) {
    for (const { key, row } of rows) {
      if (needsFilter && isReserved(key)) continue;
      const last = entries.at(-1);
      bytes += key.length + row.length + entryOverheadBytes;
      if (last !== undefined && (entries.length === limit || bytes > responseBytesMax)) return toPage(entries, last);
      // The copies let the page go, which may have few matches among many rows.
      entries.push(toEntry(Buffer.from(key), decodeRow(Buffer.from(row))));
    }
    // A search for a rare prefix returns what it has found, instead of failing at its deadline.
    const last = entries.at(-1);
    if (last !== undefined && runtime.nowMs() > halfTimeMs) return toPage(entries, last);
  }
  return { entries, nextPageToken: '' };
}

export async function rangeInTransaction(
  call: GatewayCall,
  attempt: RawTransaction,
  isOrdered: boolean,
  request: wire.RangeRequest,
): Promise<wire.RangeResponse> {
  rejectReadOptions(request);
  const { range: bounds, needsFilter, hidesIndexRows } = selectRange((need) => call.check(need), isOrdered, request);
  const { reverse, keysOnly } = request;
  const limit = pageLimit(request);
  const after = decodeCursor(request.pageToken, 'page_token');
  // An entry beyond the limit would show whether another page exists, but its writers would cause conflicts.
  const size = needsFilter ? {} : { limit, pageSize: limit };
  const entries: wire.Entry[] = [];
  let bytes = 0;
  for await (const { key, ...row } of attempt.scan({ ...bounds, ...size, reverse, keysOnly, after, hidesIndexRows })) {
    if (needsFilter && isReserved(key)) continue;
    const last = entries.at(-1);
    bytes += key.length + row.value.length + entryOverheadBytes;
    if (last !== undefined && bytes > responseBytesMax) return toPage(entries, last);
    const entry = toEntry(key, row);
    if (entries.push(entry) === limit) return toPage(entries, entry);
  }
  return { entries, nextPageToken: '' };
}

function pageLimit({ limit }: wire.RangeRequest): number {
  return Math.min(limit === 0 ? scanRowsDefault : limit, scanRowsMax);
}

function toPage(entries: wire.Entry[], last: wire.Entry): wire.RangeResponse {
  return { entries, nextPageToken: asBuffer(last.key).toString('base64url') };
}

export async function count(call: GatewayCall, request: wire.CountRequest): Promise<wire.CountResponse> {
  const { client } = await call.open(request.keyspace);
  const counted = selectCounted(call, client.isOrdered, request);
  return { count: await client.count({ ...counted, ...call.pagedOptions(), ...toReadOptions(request) }) };
}

export function countInTransaction(
  call: GatewayCall,
  attempt: RawTransaction,
  isOrdered: boolean,
  request: wire.CountRequest,
): Promise<number> {
  rejectReadOptions(request);
  return attempt.count(selectCounted(call, isOrdered, request));
}

function selectCounted(call: GatewayCall, isOrdered: boolean, request: wire.CountRequest): CountOptions {
  const { range: bounds, needsFilter, hidesIndexRows } = selectRange((need) => call.check(need), isOrdered, request);
  return { ...bounds, below: needsFilter ? Buffer.of(lockTag) : undefined, hidesIndexRows };
}

const consistencyNames: ReadonlyMap<Consistency, ConsistencyName | undefined> = new Map([
  [Consistency.UNSPECIFIED, undefined],
  [Consistency.LINEARIZABLE, 'linearizable'],
  [Consistency.FOLLOWER, 'follower'],
  [Consistency.STALE, 'stale'],
] as const);

type ReadRequest = Pick<wire.GetRequest, 'consistency' | 'maxStalenessMs'>;

/** @throws SkerryError INVALID_ARGUMENT */
export function rejectReadOptions({ consistency, maxStalenessMs }: ReadRequest): void {
  if (consistency === Consistency.UNSPECIFIED && maxStalenessMs === undefined) return;
  const message = 'a transaction reads the latest values: omit consistency and max_staleness_ms';
  throw invalidArgument('consistency', 'UNKNOWN_OPTION', message);
}

function toReadOptions({ consistency, maxStalenessMs }: ReadRequest): ReadOptions {
  if (!consistencyNames.has(consistency)) {
    throw invalidArgument('consistency', 'UNKNOWN_VALUE', 'consistency must be linearizable, follower or stale');
  }
  return { consistency: consistencyNames.get(consistency), maxStaleness: maxStalenessMs };
}
