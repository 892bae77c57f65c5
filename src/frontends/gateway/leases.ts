import { validateKey, validateRevision } from '../../client/core/arguments.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { leaseEntriesMax, leaseHeldShare } from '../../client/limits.js';
import { releaseEntry, renewEntry, validateTtl } from '../../client/recipes/locks/lease.js';
import { findLoss } from '../../client/recipes/locks/lost_entries.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import type { Check } from '../../net/wire/kv_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { isReserved, reservedKeyError } from './key_selection.js';
import { checkElementCount } from './write_plan.js';

/**
 * The caller keeps the entries of its lease, and requests each renewal. A frozen caller therefore loses its
 * lease, and the failure of a store costs it only a retry.
 */

export async function renewLease(call: GatewayCall, request: wire.RenewLeaseRequest): Promise<wire.RenewLeaseResponse> {
  const { client } = await call.open(request.keyspace);
  const ttlMs = validateTtl(request.ttlMs);
  const entries = selectEntries(call, request.entries);
  const options = call.operationOptions();
  const renewed = await Promise.all(entries.map((entry) => renewEntry(client, entry, ttlMs, options)));
  const { keyspaceId } = request;
  const dropped = renewed.flatMap((isRenewed, at) => (isRenewed ? [] : at));
  const missing = entries.filter((_, at) => renewed[at] !== true);
  const losses = await Promise.all(missing.map((entry) => findLoss(client, { ...entry, keyspaceId }, ttlMs, options)));
  const loss = losses.find((one) => one !== null);
  if (loss !== undefined) {
    const details = { reason: 'LEASE_LOST' };
    throw new SkerryError('FAILED_PRECONDITION', `the lease has lost an entry, because ${loss}`, { details });
  }
  return { validForMs: Math.floor(ttlMs * leaseHeldShare), dropped, keyspaceId: client.keyspaceId };
}

export async function releaseLease(
  call: GatewayCall,
  request: wire.ReleaseLeaseRequest,
): Promise<wire.ReleaseLeaseResponse> {
  const { client } = await call.open(request.keyspace);
  const entries = selectEntries(call, request.entries);
  const options = call.operationOptions();
  await Promise.all(entries.map((entry) => releaseEntry(client, entry, options)));
  return {};
}

function selectEntries(call: GatewayCall, requested: readonly wire.LeasedEntry[]): Check[] {
  checkElementCount('entries', requested.length, leaseEntriesMax);
  const entries = requested.map(({ key, revision }) => {
    if (isReserved(key)) throw reservedKeyError('entries');
    if (revision === 0) throw invalidArgument('entries', 'OUT_OF_RANGE', 'an entry needs the revision of its write');
    return { key: validateKey(key), revision: validateRevision(revision) };
  });
  const keys = entries.map(({ key }) => key);
  call.require({ of: 'keys', grant: 'write', keys });
  call.require({ of: 'keys', grant: 'read', keys });
  return entries;
}
