import { readIndexedDefinition, toDefinitionKey } from '../../../net/wire/collection_rows.js';
import { collectionGuardVersion } from '../../../model/cluster_version.js';
import { noKey } from '../../../model/encoded_key.js';
import { must } from '../../../base/assert.js';
import { SkerryError } from '../../errors.js';
import type { OperationOptions } from '../arguments.js';
import { forEachBounded } from '../bounded.js';
import { toTimeLimits } from '../call.js';
import type { ClientCore } from '../client_core.js';
import { encodedRange } from '../router/range_scan.js';
import { callShards, hasReason } from './history_calls.js';
import { shardCallsMax } from './limits.js';

/**
 * Makes the stores reject the writes that would bypass the indexes of the documents with a prefix
 * (store/collections/guard_table.ts). Resolves with false if the cluster version is too old for that.
 */
export async function addGuard(core: ClientCore, prefix: Buffer, options: OperationOptions): Promise<boolean> {
  const bounds = { prefix, start: noKey, end: noKey, fullScan: true };
  const { startKey, endKey } = must(encodedRange(core.keyspace.partitioning, bounds), 'the span of a prefix');
  const value = { prefix, startKey, endKey, definitionKey: core.encodedKey(toDefinitionKey(prefix)) };
  const limits = { time: toTimeLimits(core, options), signal: options.signal };
  try {
    await callShards(core, { startKey, endKey }, { $case: 'guard', value }, limits);
    return true;
  } catch (error) {
    // A store of 0.7.0 does not know the request.
    if (hasReason(error, 'VERSION_UNSUPPORTED') || hasReason(error, 'MALFORMED')) return false;
    throw error;
  }
}

/** Guards the collections whose definitions are among the entries that a restore or a mirror copies. */
export async function guardCopies(
  core: ClientCore,
  writes: readonly { readonly key: Buffer; readonly value?: unknown }[],
  options: OperationOptions,
): Promise<void> {
  const definitions = writes.flatMap(({ key, value }) =>
    Buffer.isBuffer(value) ? (readIndexedDefinition(key, value) ?? []) : [],
  );
  await forEachBounded(definitions, shardCallsMax, async ({ prefix, isGuarded }) => {
    // Otherwise the next collection() adds the guard.
    if (!isGuarded || (await addGuard(core, prefix, options))) return;
    const message = `the data has collections that need cluster version ${collectionGuardVersion}: finish the upgrade of this cluster`;
    throw new SkerryError('FAILED_PRECONDITION', message, { details: { reason: 'VERSION_UNSUPPORTED' } });
  });
}
