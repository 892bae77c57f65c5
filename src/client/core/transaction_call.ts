import { validateKey, validateRevision, writeOptionNames } from './arguments.js';
import type { RawTransactionOptions } from './raw_types.js';
import type { Committed, TransactionRequest } from './transactions/runner.js';
import { type Call, type SilentShardOptions, toBatchContext } from './call.js';

/** The public options of a transaction, and the switches that the frontends need. */
export interface TransactionCallOptions<T = unknown>
  extends
    RawTransactionOptions,
    SilentShardOptions,
    Pick<TransactionRequest<T>, 'requestTimeoutMs' | 'isIndependent' | 'onConflict' | 'checked'> {}

type Body = TransactionRequest<unknown>['body'];
type Parsed = Pick<TransactionRequest<unknown>, 'body' | 'keys' | 'after'>;

export const transactionCall: Call<Body, TransactionCallOptions, Parsed, Promise<Committed<unknown>>> = {
  optionNames: new Set([
    ...writeOptionNames,
    'keys',
    'requestTimeoutMs',
    'isIndependent',
    'onConflict',
    'checked',
    'onSilentShard',
    'report',
    'after',
  ]),
  isRefusable: true,
  describe: () => ({ operation: 'transaction', keys: [] }),
  parse: (body, options) => ({
    body,
    keys: options.keys?.map((key) => validateKey(key)) ?? [],
    after: validateRevision(options.after ?? 0),
  }),
  run: async ({ core, transactions }, { body, keys, after }, options) => {
    const context = toBatchContext(core, options);
    context.call = { isAdmitted: false };
    return transactions.run({
      body,
      keys,
      context,
      report: options.report,
      after,
      requestTimeoutMs: options.requestTimeoutMs,
      isIndependent: options.isIndependent,
      onConflict: options.onConflict,
      checked: options.checked,
    });
  },
};
