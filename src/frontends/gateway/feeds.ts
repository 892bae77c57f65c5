import { divideBySize } from '../../base/chunks.js';
import { parseBounds } from '../../client/core/arguments.js';
import type { LoggedChange } from '../../client/core/history/change_reader.js';
import type { KeyChange } from '../../client/core/watch/watch_part.js';
import { invalidArgument } from '../../client/errors.js';
import { tokenBytes } from '../../model/encoded_key.js';
import { isIndexRow } from '../../model/index_rows.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { Change, ChangesResponse, ChangeType } from '../../gen/skerry/gateway/v1/gateway.js';
import { asBuffer } from '../../net/wire/generated_messages.js';
import { decodeRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { isReserved, selectRange, toEntry } from './key_selection.js';
import { entryOverheadBytes, responseBytesMax, streamOpenMs } from './limits.js';
import type { ResponseStream } from './response_stream.js';

/** The two streams of changes. A caller that does not read holds them back, down to the stores. */

export async function* watch(
  call: GatewayCall,
  stream: ResponseStream,
  request: wire.WatchRequest,
): AsyncGenerator<wire.WatchResponse, void> {
  stream.startHeartbeats(request.heartbeatMs, { changes: [], heartbeat: true });
  const { client } = await call.open(request.keyspace, streamOpenMs);
  const keys = request.keys.map(asBuffer);
  if (keys.length > 0 === (request.range !== undefined)) {
    throw invalidArgument('keys', 'CONTRADICTORY', 'a watch needs either keys or a range; an empty range has all keys');
  }
  const selection = keys.length > 0 ? null : selectRange((need) => call.require(need), client.isOrdered, request);
  call.require({ of: 'keys', grant: 'read', keys });
  await stream.waitForMemory();
  const subject = selection?.range ?? (keys.length === 1 ? keys[0] : undefined) ?? keys;
  const sinceRevision = request.sinceRevision === 0 ? undefined : request.sinceRevision;
  const { needsFilter = false, hidesIndexRows = false } = selection ?? {};
  for await (const found of client.watch(subject, { sinceRevision, signal: call.signal }, stream.meter)) {
    const shown = found.filter(({ key }) => !(needsFilter && isReserved(key)) && !(hidesIndexRows && isIndexRow(key)));
    // An empty response marks the end of the initial state, so omitting changes must not produce one.
    if (shown.length === 0 && found.length > 0) continue;
    for (const part of divide(shown.map(fromWatch))) yield { changes: part, heartbeat: false };
  }
}

export async function* changes(
  call: GatewayCall,
  stream: ResponseStream,
  request: wire.ChangesRequest,
): AsyncGenerator<wire.ChangesResponse, void> {
  stream.startHeartbeats(request.heartbeatMs, ChangesResponse.create({ heartbeat: true }));
  const { client } = await call.open(request.keyspace, streamOpenMs);
  const { history, isOrdered } = client;
  const { range, needsFilter, hidesIndexRows } = selectRange((need) => call.require(need), isOrdered, request);
  const bounds = parseBounds(range);
  const feed = history.openFeed({
    selection: { ...history.spanFor({ ...bounds, fullScan: true }), prefix: bounds.prefix, hidesIndexRows },
    after: request.after === '' ? undefined : request.after,
    withSnapshot: request.snapshot,
    isOrdered: request.transactions,
    timeoutMs: Infinity,
    signal: call.signal,
    meter: stream.meter,
  });
  await stream.waitForMemory();
  for await (const batch of feed.batches()) {
    const all = batch.changes.map((change) => fromLog(change, isOrdered));
    const parts = divide(needsFilter ? all.filter(({ key }) => !isReserved(key)) : all);
    const batchBytes = all.reduce((sum, change) => sum + sizeOf(change), 0);
    stream.meter(batchBytes);
    for (const [at, part] of parts.entries()) {
      const continues = at < parts.length - 1;
      yield {
        changes: part,
        cursor: continues ? '' : batch.cursor,
        initial: batch.isInitial,
        continues,
        heartbeat: false,
      };
    }
    stream.meter(-batchBytes);
  }
}

const noChange = Change.create();

function fromWatch(change: KeyChange): Change {
  const { key, revision } = change;
  if (change.type === 'set') return { ...noChange, type: ChangeType.PUT, key, revision, entry: toEntry(key, change) };
  return { ...noChange, type: change.type === 'delete' ? ChangeType.DELETE : ChangeType.EXPIRE, key, revision };
}

function fromLog(change: LoggedChange, isOrdered: boolean): Change {
  const base = { ...noChange, revision: change.revision, sortKey: change.key };
  if (change.type === 'deleteRange') return { ...base, type: ChangeType.DELETE_RANGE, endSortKey: change.endKey };
  const key = isOrdered ? change.key : change.key.subarray(tokenBytes);
  if (change.type === 'delete') return { ...base, type: ChangeType.DELETE, key };
  return { ...base, type: ChangeType.PUT, key, entry: toEntry(key, decodeRow(change.row)) };
}

function sizeOf({ key, sortKey, endSortKey, entry }: Change): number {
  return 2 * key.length + sortKey.length + endSortKey.length + (entry?.value.length ?? 0) + entryOverheadBytes;
}

/** Divides changes among responses. There is always at least one. */
function divide(all: readonly Change[]): Change[][] {
  return all.length === 0 ? [[]] : [...divideBySize(all, sizeOf, responseBytesMax)];
}
