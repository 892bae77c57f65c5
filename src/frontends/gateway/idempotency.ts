import { createHash } from 'node:crypto';
import { must } from '../../base/assert.js';
import type { KeyspaceClient } from '../../client/core/keyspace_client.js';
import type { RawTransaction } from '../../client/core/transactions/raw_transaction.js';
import { invalidArgument, SkerryError } from '../../client/errors.js';
import { codecs } from '../../client/kv/codecs.js';
import { type MutationResult, WriteRequest, WriteResponse } from '../../net/gen/skerry/gateway/v1/gateway.js';
import { idempotencyDigestBytes, idempotencyFormatVersion, idempotencyTag } from '../../net/wire/client_rows.js';
import type { DecodedRow } from '../../net/wire/row_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { idempotencyMs } from './limits.js';
import { toRejection, type WritePlan } from './write_plan.js';

/**
 * Applies a write at most once, whichever stores its attempts reach. One transaction applies the write and
 * stores its response in a record, which expires:
 *
 *     key     fd | digest of the user and the idempotency key
 *     value   format version u8 | digest of the request | WriteResponse, whose revision is that of the record
 *
 * A failed check is recorded too. Otherwise a delayed attempt could be applied after the caller has learned
 * that the write was not.
 * @throws SkerryError
 */
export async function writeOnce(
  call: GatewayCall,
  client: KeyspaceClient,
  request: WriteRequest,
  plan: WritePlan,
): Promise<WriteResponse> {
  const key = Buffer.concat([Buffer.of(idempotencyTag), digest(JSON.stringify([call.user, request.idempotencyKey]))]);
  const content = WriteRequest.encode({ ...request, keyspace: '', reservedKeys: false }).finish();
  const header = Buffer.concat([Buffer.of(idempotencyFormatVersion), digest(content)]);
  // The results of these mutations depend on the entries, and must be known before the commit.
  const readKeys = plan.mutations.filter(({ type }) => type !== 'set').map((mutation) => mutation.key);
  const body = async (transaction: RawTransaction): Promise<WriteResponse> => {
    await transaction.prefetch([key, ...plan.checks.map((check) => check.key), ...readKeys]);
    const record = await transaction.getEntry(key);
    if (record !== null) return replay(record, header);
    const response = await apply(transaction, request, plan);
    const value = Buffer.concat([header, WriteResponse.encode(response).finish()]);
    transaction.add({ type: 'set', key, value, expireInMs: idempotencyMs });
    return response;
  };
  const options = { ...call.operationOptions(), keys: readKeys, isIndependent: true };
  const { value: response, revision } = await client.transaction(body, options);
  return response.applied && response.revision === 0 ? { ...response, revision } : response;
}

async function apply(transaction: RawTransaction, request: WriteRequest, plan: WritePlan): Promise<WriteResponse> {
  const checked = await transaction.getEntries(plan.checks.map(({ key }) => key));
  const failed = plan.checks.flatMap(({ revision }, at) => ((checked[at]?.revision ?? 0) === revision ? [] : at));
  if (failed.length > 0) return toRejection(request, failed);
  const results: MutationResult[] = [];
  for (const mutation of plan.mutations) {
    const found = mutation.type !== 'set' && (await transaction.getEntry(mutation.key)) !== null;
    transaction.add(mutation);
    const counter = mutation.type === 'fold' ? must(await transaction.getEntry(mutation.key), 'a counter') : null;
    results.push({ found, counter: counter === null ? '0' : String(codecs.counter.decode(counter.value)) });
  }
  return { applied: true, revision: 0, failedChecks: [], lostLocks: [], results };
}

function replay({ value, revision }: DecodedRow, header: Buffer): WriteResponse {
  if (value[0] !== idempotencyFormatVersion) {
    const message = 'a newer release has recorded this idempotency key: retry at a store that has been upgraded';
    throw new SkerryError('UNDETERMINED', message);
  }
  if (!value.subarray(0, header.length).equals(header)) {
    const message = 'a different request has used this idempotency key: give each write a key of its own';
    throw invalidArgument('idempotency_key', 'IDEMPOTENCY_KEY_REUSED', message);
  }
  const response = WriteResponse.decode(value.subarray(header.length));
  return response.applied ? { ...response, revision } : response;
}

function digest(content: string | Uint8Array): Buffer {
  return createHash('sha256').update(content).digest().subarray(0, idempotencyDigestBytes);
}
