import type { Scope } from '../../client/kv/entry.js';
import type { LockRecord } from '../../client/recipes/locks/lock.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { streamOpenMs } from './limits.js';
import type { ResponseStream } from './response_stream.js';
import { decodeName } from './write_plan.js';

export async function getLock(call: GatewayCall, request: wire.GetLockRequest): Promise<wire.GetLockResponse> {
  const scope = await call.open(request.keyspace);
  const row = await scope.client.getEntry(selectLock(call, scope, request.name), call.operationOptions());
  return { holder: row === null ? undefined : toHolder(row) };
}

export async function* watchLock(
  call: GatewayCall,
  stream: ResponseStream,
  request: wire.WatchLockRequest,
): AsyncGenerator<wire.WatchLockResponse, void> {
  stream.startHeartbeats(request.heartbeatMs, { heartbeat: true });
  const scope = await call.open(request.keyspace, streamOpenMs);
  const key = selectLock(call, scope, request.name);
  await stream.waitForMemory();
  let lastToken: number | null = null;
  for await (const changes of scope.client.watch(key, { signal: call.signal }, stream.meter)) {
    for (const change of changes) {
      // A renewal changes only the expiry.
      const token = change.type === 'set' ? change.revision : 0;
      if (token !== lastToken) yield { holder: change.type === 'set' ? toHolder(change) : undefined, heartbeat: false };
      lastToken = token;
    }
  }
}

function selectLock(call: GatewayCall, scope: Scope, name: Uint8Array): Buffer {
  const key = scope.keys.locks.encode(decodeName(name, 'name'));
  call.require({ of: 'keys', grant: 'read', keys: [key] });
  return key;
}

function toHolder(row: DecodedRow): wire.LockHolder {
  const value = (parseExactJson(row.value.toString()) as LockRecord | null)?.value;
  return { token: row.revision, valueJson: value === undefined ? '' : JSON.stringify(value) };
}

/** Keeps the text of numbers, because a double would round the 64-bit ids of other languages. @throws SyntaxError */
export function parseExactJson(json: string): unknown {
  const raw = JSON as JSON & { rawJSON(text: string): unknown };
  return JSON.parse(json, (_name, value: unknown, context?: { readonly source?: string }) =>
    typeof value === 'number' ? raw.rawJSON(context?.source ?? String(value)) : value,
  );
}
