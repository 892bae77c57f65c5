import type { Readable } from 'node:stream';
import { within } from '../../base/runtime.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { revisionNumber, type Scope } from '../../client/kv/entry.js';
import { timeoutMsMax } from '../../client/limits.js';
import { type Lock, resumeLock, takeLock } from '../../client/recipes/locks/lock.js';
import type { AcquireLock, LockRequest, LockResponse } from '../../gen/skerry/gateway/v1/gateway.js';
import { revisionText } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { lockValueBytesMax, regularConfirmations, renewalWaitMsMax, renewalWaitShare, streamOpenMs } from './limits.js';
import { parseExactJson } from './lock_holders.js';
import { outOfOrderError, readRequest, untilAborted } from './request_reader.js';
import type { ResponseStream } from './response_stream.js';
import { decodeName } from './write_plan.js';

/**
 * Holds a lock for as long as its stream is open.
 *
 * A store cannot tell a cancelled stream from a broken one, whose caller may still be working. After it has
 * promised in a confirmation that the lock stays valid, it therefore releases the lock only on request.
 * Otherwise it leaves the lock to expire, which also lets the caller resume it at another store.
 *
 * An open stream does not show that its caller is working either: a proxy or the caller's gRPC library may be
 * answering the pings. Only confirmations therefore renew the lock of a caller that has set `will_confirm`
 * or confirms regularly. The store renews the locks of callers that confirm rarely or never.
 */
export async function* holdLock(
  call: GatewayCall,
  responses: ResponseStream,
  stream: Readable,
): AsyncGenerator<LockResponse, void> {
  const first = (await readRequest<LockRequest>(call, stream))?.request;
  if (first?.$case !== 'acquire') throw outOfOrderError('the first request must be acquire');
  responses.startHeartbeats(first.value.heartbeatMs, { token: 0, validForMs: 0, heartbeat: true });
  const scope = await call.open(first.value.keyspace, streamOpenMs);
  const lock = await acquire(call, scope, first.value);
  responses.stopHeartbeats();
  const { lease } = lock;
  const token = revisionNumber(lock.token);
  let isPromised = first.value.resumeToken !== 0;
  if (first.value.willConfirm) lease.stopRenewing();
  const isRegular = observeConfirmations(lease.ttl);
  const lose = (): void => call.abort(lostError((lock.signal.reason as Error).message));
  lock.signal.addEventListener('abort', lose);
  try {
    if (lock.signal.aborted) lose();
    yield { token, validForMs: 0, heartbeat: false };
    for (;;) {
      const request = (await readRequest<LockRequest>(call, stream))?.request ?? (await untilAborted(call));
      if (request.value !== true) throw outOfOrderError('only confirm or release can follow acquire');
      isPromised = request.$case === 'confirm';
      if (!isPromised) return;
      if (isRegular(scope.runtime.nowMs())) lease.stopRenewing();
      await within(scope.runtime, Math.min(lease.ttl * renewalWaitShare, renewalWaitMsMax), lease.renewIfDue());
      call.signal.throwIfAborted();
      yield { token, validForMs: Math.floor(lease.remainingMs), heartbeat: false };
    }
  } finally {
    lock.signal.removeEventListener('abort', lose);
    if (isPromised) lease.abandon();
    else await lock.release();
  }
}

/** Returns a function that records a confirmation, and says whether the caller now confirms regularly. */
function observeConfirmations(ttlMs: number): (nowMs: number) => boolean {
  const { count, spanShare, gapShare } = regularConfirmations;
  let series = { count: 0, firstMs: 0, lastMs: -Infinity };
  return (nowMs) => {
    if (nowMs - series.lastMs > ttlMs * gapShare) series = { count: 0, firstMs: nowMs, lastMs: nowMs };
    series.count++;
    series.lastMs = nowMs;
    return series.count >= count && nowMs - series.firstMs >= ttlMs * spanShare;
  };
}

async function acquire(call: GatewayCall, scope: Scope, request: AcquireLock): Promise<Lock> {
  const name = decodeName(request.name, 'name');
  const keys = [scope.keys.locks.encode(name)];
  call.require({ of: 'keys', grant: 'write', keys });
  call.require({ of: 'keys', grant: 'read', keys });
  const ttl = request.ttlMs === 0 ? undefined : request.ttlMs;
  if (request.resumeToken !== 0) {
    const held = { name, token: revisionText(request.resumeToken) };
    const resumed = await resumeLock(scope, held, { ttl, ...call.operationOptions() });
    if (resumed === null) throw lostError('the lock no longer has this token');
    return resumed;
  }
  const waitMs = Math.min(request.waitTimeoutMs === 0 ? Infinity : request.waitTimeoutMs, call.leftMs());
  const lock = await takeLock(scope, name, {
    ttl,
    value: parseValue(request.valueJson),
    wait: !request.noWait,
    timeoutMs: waitMs > timeoutMsMax ? undefined : waitMs,
    signal: call.signal,
  });
  if (lock !== null) return lock;
  const message = 'another caller holds the lock or is waiting for it: try again later, or omit no_wait';
  throw new SkerryError('ABORTED', message, { retryable: true, details: { reason: 'LOCK_HELD' } });
}

function parseValue(json: string): unknown {
  if (Buffer.byteLength(json) > lockValueBytesMax) {
    const message = `value_json can have at most ${lockValueBytesMax} bytes: store larger data in an entry`;
    throw invalidArgument('value_json', 'VALUE_TOO_LARGE', message);
  }
  try {
    return json === '' ? undefined : parseExactJson(json);
  } catch {
    throw invalidArgument(
      'value_json',
      'MALFORMED',
      'value_json must be JSON text, such as "worker 7" with the quotes',
    );
  }
}

function lostError(cause: string): SkerryError {
  return new SkerryError('ABORTED', `${cause}: stop the work that it protects`, { details: { reason: 'LOCK_LOST' } });
}
