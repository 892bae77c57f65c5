import { commandOpsMax } from '../../base/limits.js';
import { toMapKey } from '../../model/encoded_key.js';
import type { Mutation, WriteResult } from '../../net/wire/kv_codec.js';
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
import { commitAtomically, type CommitRequest } from './transactions/commit.js';
import { atomicWrite } from './transactions/commit_operation.js';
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
    listMutations: (mutations) => mutations,
    tracksItself: true,
    run: ({ core, pending }, mutations, options) =>
      new Promise((resolve, reject) => {
        const mutation = mutations[0];
        const fail = (error: SkerryError): void => pending.fail(error, resolve, reject);
        const init = toOperationInit(core, core.encodedKey(mutation.key), mutationBytes(mutation), options, fail);
        const write = new WriteOperation(init, noKeys, mutations, (result) => {
          resolve(toResult(result));
          pending.end();
        });
        core.submit(write, options);
        pending.begin();
      }),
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
  listMutations: (mutations) => mutations,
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

function declareWrite(lane: Lane): Call<WriteRequest, OperationOptions, CommitRequest, Promise<WriteAnswer>> {
  return {
    optionNames: check.writeOptionNames,
    isRefusable: lane === 'queued',
    describe: (request: WriteRequest | undefined) => ({
      operation: nameWrite(request?.mutations),
      keys: listKeys(request?.mutations),
    }),
    parse: parseWrite,
    listMutations: ({ mutations }) => mutations,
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

export function parseWrite(request: WriteRequest & Pick<CommitRequest, 'mayHold'>): CommitRequest {
  const { report = false, mayHold } = request;
  const after = check.validateRevision(request.after ?? 0);
  const mutations = (request.mutations ?? []).map(toWireMutation);
  const checks = (request.checks ?? []).map(({ key, revision }) => ({
    key: check.validateKey(key),
    revision: check.validateRevision(revision),
  }));
  if (mutations.length + checks.length > 0) return { mutations, checks, report, after, mayHold };
  throw invalidArgument('mutations', 'BATCH_EMPTY', 'a write needs a mutation or a check');
}

export const writeCall = declareWrite('queued');
export const frontendWriteCall = allowSilentShardOption(writeCall);
export const releaseCall: typeof writeCall = { ...writeCall, isRefusable: false };
export const urgentWriteCall = declareWrite('direct');

export const deleteRangeCall: Call<UserKeyRange, OperationOptions, KeyBounds, Promise<void>> = {
  optionNames: check.writeOptionNames,
  isRefusable: true,
  describe: () => ({ operation: 'deleteRange', keys: [] }),
  parse: check.parseDeletionBounds,
  run: async ({ core }, bounds, options) => {
    await deleteRange(toBatchContext(core, options), bounds);
  },
};

export const deleteRangeByShardCall: typeof deleteRangeCall = {
  ...deleteRangeCall,
  run: async ({ core }, bounds, options) => {
    await deleteRangeByShard(toBatchContext(core, options), bounds);
  },
};
