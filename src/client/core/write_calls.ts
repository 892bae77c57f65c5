import { mapSliced, type Sliced, weighCopy } from '../../base/slices.js';
import { commandOpsMax } from '../../base/limits.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { Check, Mutation, WriteResult } from '../../net/wire/kv_codec.js';
import type {
  BatchWriteOptions,
  KeyBounds,
  KeyLike,
  OperationOptions,
  SetOptions,
  UserKeyRange,
  ValueLike,
} from './arguments.js';
import * as check from './arguments.js';
import { deleteRange, deleteRangeByShard } from './delete_range.js';
import { invalidArgument, type SkerryError } from '../errors.js';
import { batchKeysMax } from '../limits.js';
import { type ClientMutation, mutationBytes, readsValue, toSetMutation, toWireMutation } from './mutations.js';
import type { SwapResult, WriteAnswer, WriteRequest } from './raw_types.js';
import { batchWrite, toBatchItem } from './router/batch.js';
import { type Lane, noKeys, WriteOperation } from './router/operation.js';
import { listKeys, nameWrite, type TracedOperationName } from './tracing.js';
import { type CallerWrite, commitAtomically } from './transactions/commit.js';
import { atomicWrite } from './transactions/commit_operation.js';
import { clientOwner, type WriteCaller } from './write_caller.js';
import { allowSilentShardOption, type Call, toBatchContext, toOperationInit } from './call.js';

/** The calls that write without reading first. KeyspaceClient has a method for each. */

/** Declares a write of one key. Its request is the list of mutations that the operation sends. */
function declareKeyWrite<Input extends { readonly key: KeyLike }, Options extends OperationOptions, Result>(
  operation: TracedOperationName,
  optionNames: ReadonlySet<string>,
  toMutation: (input: Input, options: Options) => Mutation,
  toResult: (result: WriteResult) => Result,
): Call<Input, Options, readonly [Mutation], Promise<Result>> {
  return {
    optionNames,
    isRefusable: true,
    describe: ({ key }) => ({ operation, keys: [key] }),
    parse: (input, options) => [toMutation(input, options)],
    tracksItself: true,
    run: ({ core, pending }, mutations, options) => {
      const mutation = mutations[0];
      return new Promise((resolve, reject) => {
        const fail = (error: SkerryError): void => pending.fail(error, resolve, reject);
        const init = toOperationInit(core, core.encodedKey(mutation.key), mutationBytes(mutation), options, fail);
        const write = new WriteOperation(init, noKeys, mutations, (result) => {
          resolve(toResult(result));
          pending.end();
        });
        core.submit(write, options);
        pending.begin();
      });
    },
  };
}

type MutationOf<Type> = Extract<ClientMutation, { readonly type: Type }>;

export const setCall = declareKeyWrite<{ readonly key: KeyLike; readonly value: ValueLike }, SetOptions, number>(
  'set',
  check.setOptionNames,
  ({ key, value }, options) => toSetMutation(check.validateKey(key), value, options),
  ({ revision }) => revision,
);

export const deleteCall = declareKeyWrite<MutationOf<'delete'>, OperationOptions, number>(
  'delete',
  check.writeOptionNames,
  toWireMutation,
  ({ revision }) => revision,
);

export const compareAndSwapCall = declareKeyWrite<MutationOf<'compareAndSwap'>, OperationOptions, SwapResult>(
  'compareAndSwap',
  check.writeOptionNames,
  toWireMutation,
  ({ applied, current }) => ({ swapped: applied, current }),
);

export const batchWriteCall: Call<
  readonly ClientMutation[],
  BatchWriteOptions,
  readonly Mutation[],
  Promise<{ applied: boolean }>
> = {
  optionNames: check.batchWriteOptionNames,
  isRefusable: true,
  describe: (mutations) => ({ operation: 'batchWrite', keys: listKeys(mutations) }),
  parse: (mutations, options) => {
    const atomic = options.atomic ?? false;
    check.checkBatchSize(mutations.length, 'mutations', atomic ? commandOpsMax : batchKeysMax);
    return mutations.map((mutation) => toBatchMutation(mutation, atomic));
  },
  run: async ({ core }, mutations, options) => {
    const atomic = options.atomic ?? false;
    const all = mutations.map((mutation) => toBatchItem(core, mutation.key, mutation, mutationBytes(mutation)));
    if (atomic) check.checkCommandBytes(all);
    const items = atomic ? all : [...new Map(all.map((item) => [toMapKey(item.encodedKey), item])).values()];
    if (items.length === 0) return { applied: true };
    const context = toBatchContext(core, options);
    const { applied } = await (atomic ? atomicWrite(context, items, {}) : batchWrite(context, items));
    return { applied };
  },
};

function toBatchMutation(mutation: ClientMutation, atomic: boolean): Mutation {
  if (!atomic && readsValue(mutation)) {
    throw invalidArgument('mutations', 'NEEDS_ATOMIC', `${mutation.type} in a batch needs { atomic: true }`);
  }
  return toWireMutation(mutation);
}

function declareWrite(lane: Lane): Call<WriteRequest, OperationOptions, CallerWrite, Promise<WriteAnswer>> {
  return {
    optionNames: check.writeOptionNames,
    isRefusable: lane === 'queued',
    describe: (request: WriteRequest | undefined) => ({
      operation: nameWrite(request?.mutations),
      keys: listKeys(request?.mutations),
    }),
    parse: (request) => parseWrite(request, clientOwner),
    run: async (target, request, options) => {
      const context = toBatchContext(target.core, options, lane);
      const isChecked = lane === 'queued' && request.checks.length > 0 && request.mutations.length > 0;
      const { applied, revision, findings, failedChecks } = await (isChecked
        ? target.transactions.commitChecked(context, request)
        : commitAtomically(context, request));
      if (applied) return { ok: true, revision, findings };
      return { ok: false, conflicts: failedChecks.flatMap((at) => request.checks[at]?.key ?? []) };
    },
  };
}

/** A write that a frontend makes for one of its users. */
export interface FrontendWrite extends WriteRequest {
  readonly caller: WriteCaller;
}

export function parseWrite(request: WriteRequest, caller: WriteCaller): CallerWrite {
  const mutations = (request.mutations ?? []).map(toWireMutation);
  return completeWrite(request, caller, mutations, (request.checks ?? []).map(parseCheck));
}

function completeWrite(
  request: WriteRequest,
  caller: WriteCaller,
  mutations: Mutation[],
  checks: Check[],
): CallerWrite {
  const { report = false } = request;
  const after = check.validateRevision(request.after ?? 0);
  if (mutations.length + checks.length > 0) return { mutations, checks, report, after, caller };
  throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
}

function parseCheck({ key, revision }: NonNullable<WriteRequest['checks']>[number]): Check {
  return { key: check.validateKey(key), revision: check.validateRevision(revision) };
}

/** Like parseWrite(), for a write that has no place in the order of the client's calls. */
export function* parseUnorderedWrite(request: FrontendWrite): Sliced<CallerWrite> {
  const mutations = yield* mapSliced(request.mutations ?? [], toWireMutation, (one) => weighCopy(mutationBytes(one)));
  const checks = yield* mapSliced(request.checks ?? [], parseCheck);
  return { ...completeWrite(request, request.caller, mutations, checks), isUnordered: true };
}

export const writeCall = declareWrite('queued');
export const frontendWriteCall = allowSilentShardOption({
  ...writeCall,
  parse: (request: FrontendWrite) => parseWrite(request, request.caller),
});
export const parsedWriteCall: Call<CallerWrite, OperationOptions, CallerWrite, Promise<WriteAnswer>> = {
  optionNames: writeCall.optionNames,
  isRefusable: true,
  parse: (request) => request,
  run: writeCall.run,
};
export const releaseCall: typeof writeCall = { ...writeCall, isRefusable: false };
export const urgentWriteCall = declareWrite('direct');

export const deleteRangeCall: Call<UserKeyRange, OperationOptions, KeyBounds, Promise<void>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  describe: () => ({ operation: 'deleteRange', keys: [] }),
  parse: (range) => {
    check.checkDeletionRange(range);
    return check.parseDeletionBounds(range);
  },
  run: async ({ core }, bounds, options) => {
    await deleteRange(toBatchContext(core, options), bounds);
  },
};

export const deleteRangeByShardCall: typeof deleteRangeCall = {
  ...deleteRangeCall,
  // The protocols of the frontends do not distinguish an absent bound from an empty one.
  parse: check.parseDeletionBounds,
  run: async ({ core }, bounds, options) => {
    await deleteRangeByShard(toBatchContext(core, options), bounds);
  },
};
