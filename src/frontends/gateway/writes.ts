import { must } from '../../base/assert.js';
import { mapSliced, Pacer, runSliced, type Sliced, sliceWorkMax } from '../../base/slices.js';
import { validateKey } from '../../client/core/arguments.js';
import { invalidArgument } from '../../client/errors.js';
import { codecs } from '../../client/kv/codecs.js';
import { toMapKey } from '../../model/encoded_key.js';
import type * as wire from '../../gen/skerry/gateway/v1/gateway.js';
import { counterBytes, type WriteResult } from '../../net/wire/kv_codec.js';
import type { GatewayCall } from './gateway_call.js';
import { type OnceOptions, toWriterId, writeOnce } from './idempotency.js';
import { checkDeletedRange, isReserved, reservedKeyError, selectRange } from './key_selection.js';
import { requestWritesMax } from './limits.js';
import { toEnqueueMutations } from './queues.js';
import { acceptTicket } from './tickets.js';
import { checkElementCount, type PlannedMutation, planWrite, toRejection, type WritePlan } from './write_plan.js';

export async function write(
  call: GatewayCall,
  request: wire.WriteRequest,
  options: OnceOptions = {},
): Promise<wire.WriteResponse> {
  const { messages = [] } = options;
  const scope = await call.open(request.keyspace);
  const { client } = scope;
  checkElementCount('messages', messages.length, requestWritesMax);
  const enqueued = messages.flatMap((message) => toEnqueueMutations(scope, message));
  const plan = await runSliced(scope.runtime, planWrite(request, enqueued));
  const { checks, mutations } = plan;
  call.require({ of: 'keys', grant: 'write', keys: mutations.map(toKey) });
  const { ticket } = request;
  const isTransaction = ticket !== undefined && request.isTransaction === true;
  const reported = isTransaction ? [] : mutations.slice(0, request.mutations.length);
  // The response has the new value of a counter.
  const read = [...checks, ...reported.filter(({ type }) => type === 'fold')];
  call.require({ of: 'keys', grant: 'read', keys: read.map(toKey) });
  // A write of checks alone is safe to repeat, and its caller may lack the grant to store anything.
  if (request.idempotencyKey !== '' && mutations.length > 0) return writeOnce(call, client, request, plan, options);
  // A report makes the store read each entry.
  const content = { checks, mutations, caller: call, report: reported.some(({ type }) => type !== 'set') };
  if (ticket !== undefined) {
    const writerId = isTransaction || checks.length === 0 ? 0 : toWriterId(call);
    const ticketed = { ...content, writerId, ticket: acceptTicket(call, client, ticket, mutations.map(toKey)) };
    const result = await client.writeWithTicket(ticketed, call.operationOptions());
    return result.applied ? toApplied(reported, result) : toRejection(request, result.failedChecks);
  }
  const outcome = await client.writeUnordered(content, () => call.operationOptions());
  // The write has just left the queues of all its keys, and its response has a result for each.
  if (reported.length > sliceWorkMax) await new Pacer(scope.runtime).turn();
  if (outcome.ok) return toApplied(reported, outcome);
  return toRejection(request, await runSliced(scope.runtime, findFailed(checks, outcome.conflicts)));
}

function* findFailed(checks: WritePlan['checks'], conflicts: readonly Buffer[]): Sliced<number[]> {
  const names = new Set<string>();
  yield* mapSliced(conflicts, (key) => names.add(toMapKey(key)));
  const hasFailed = yield* mapSliced(checks, ({ key }) => names.has(toMapKey(key)));
  return [...checks.keys()].filter((at) => hasFailed[at] === true);
}

function toApplied(
  reported: readonly PlannedMutation[],
  { revision, findings }: Pick<WriteResult, 'revision' | 'findings'>,
): wire.WriteResponse {
  const results = reported.map(({ type }, at) => {
    if (type === 'set') return { found: false, counter: '0' };
    const result = findings[at];
    if (result === undefined || (type === 'fold' && result.counter.length !== counterBytes)) {
      const message = 'a different request has used this ticket: give each write a ticket of its own';
      throw invalidArgument('ticket', 'IDEMPOTENCY_KEY_REUSED', message);
    }
    return { found: result.found, counter: type === 'fold' ? String(codecs.counter.decode(result.counter)) : '0' };
  });
  return { applied: true, revision, failedChecks: [], lostLocks: [], results };
}

export async function writeAndEnqueue(
  call: GatewayCall,
  request: wire.WriteAndEnqueueRequest,
): Promise<wire.WriteAndEnqueueResponse> {
  if (request.write === undefined) throw invalidArgument('write', 'MISSING', 'pass a write, which may be empty');
  return { write: await write(call, request.write, { messages: request.messages }) };
}

export async function put(call: GatewayCall, request: wire.PutRequest): Promise<wire.PutResponse> {
  const { value, tag, ttlMs } = request;
  if (request.idempotencyKey !== '') {
    const change = { op: { $case: 'put', value }, tag, ttlMs } as const;
    return writeKey(call, request, change, { isPerKey: request.idempotencyPerKey });
  }
  const { client } = await call.open(request.keyspace);
  const key = validateKey(request.key);
  if (!request.reservedKeys && isReserved(key)) throw reservedKeyError('key');
  call.check({ of: 'keys', grant: 'write', keys: [key] });
  const options = { tag, expireInMs: ttlMs, timeoutMs: call.timeoutMs(), signal: call.signal };
  return { revision: await client.set(key, value, options) };
}

export function deleteKey(call: GatewayCall, request: wire.DeleteRequest): Promise<wire.DeleteResponse> {
  return writeKey(call, request, { op: { $case: 'delete', value: true } });
}

export async function increment(call: GatewayCall, request: wire.IncrementRequest): Promise<wire.IncrementResponse> {
  const { by = '1', ttlMs, keepExpiry } = request;
  const result = await writeKey(call, request, { op: { $case: 'increment', value: by }, ttlMs, keepExpiry });
  return { revision: result.revision, value: result.counter };
}

export async function deleteRange(
  call: GatewayCall,
  request: wire.DeleteRangeRequest,
): Promise<wire.DeleteRangeResponse> {
  const { client } = await call.open(request.keyspace);
  await call.auditDeletion(() => {
    const { range } = selectRange((need) => call.check({ ...need, grant: 'write' }), client.isOrdered, request);
    checkDeletedRange(request.range);
    return client.deleteRangeByShard(range, call.operationOptions());
  });
  return {};
}

async function writeKey(
  call: GatewayCall,
  { keyspace, key, idempotencyKey, reservedKeys }: wire.DeleteRequest,
  change: Pick<wire.Mutation, 'op'> & Partial<wire.Mutation>,
  options?: OnceOptions,
): Promise<wire.MutationResult & { readonly revision: number }> {
  const mutations = [{ key, tag: 0, ttlMs: 0, keepExpiry: false, ...change }];
  const request = { keyspace, checks: [], holding: [], mutations, idempotencyKey, reservedKeys };
  const { revision, results } = await write(call, request, options);
  return { revision, ...must(results[0], 'a write without checks is applied') };
}

function toKey({ key }: { readonly key: Buffer }): Buffer {
  return key;
}
