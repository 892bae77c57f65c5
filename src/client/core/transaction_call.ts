import { validateKey, validateRevision, writeOptionNames } from './arguments.js';
import type { BaseTransactionOptions } from './raw_types.js';
import type { Committed, TransactionRequest } from './transactions/runner.js';
import { type Call, type SilentShardOptions, toBatchContext } from './call.js';

/** The public options of a transaction, and the switches that the frontends need. */
export interface TransactionCallOptions<T = unknown>
  extends
    BaseTransactionOptions,
    SilentShardOptions,
    Pick<TransactionRequest<T>, 'allowUnlockedRanges' | 'requestTimeoutMs' | 'isIndependent' | 'checked'> {}

type Body = TransactionRequest<unknown>['body'];
type Parsed = Pick<TransactionRequest<unknown>, 'body' | 'keys' | 'after'>;

export const transactionCall: Call<Body, TransactionCallOptions, Parsed, Promise<Committed<unknown>>> = {
  optionNames: new Set([
    ...writeOptionNames,
    'keys',
    'requestTimeoutMs',
    'isIndependent',
    'checked',
    'onSilentShard',
    'report',
    'after',
    'allowUnlockedRanges',
  ]),
  isRefusable: true,
  describe: () => ({ operation: 'transaction', keys: [] }),
  parse: (body, options) => ({
    body,
    keys: options.keys?.map((key) => validateKey(key)) ?? [],
    after: validateRevision(options.after ?? 0),
  }),
  run: async ({ core, transactions }, { body, keys, after }, options) =>
    transactions.run({
      body,
      keys,
      context: toBatchContext(core, options),
      report: options.report,
      after,
      allowUnlockedRanges: options.allowUnlockedRanges,
      requestTimeoutMs: options.requestTimeoutMs,
      isIndependent: options.isIndependent,
      checked: options.checked,
    }),
};
