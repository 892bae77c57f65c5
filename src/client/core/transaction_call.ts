import { validateKey, validateRevision, writeOptionNames } from './arguments.js';
import type { RawTransactionOptions } from './raw_types.js';
import type { Committed, TransactionRequest } from './transactions/runner.js';
import type { CheckedWrite } from './transactions/checked_write.js';
import type { RoundOutcome, RoundWrite } from './write_rounds.js';
import { type Call, type SilentShardOptions, toBatchContext } from './call.js';

/** The public options of a transaction, and the switches that the frontends need. */
export interface TransactionCallOptions<T = unknown>
  extends
    RawTransactionOptions,
    SilentShardOptions,
    Pick<TransactionRequest<T>, 'requestTimeoutMs' | 'isIndependent' | 'onConflict'> {
  /** With `mutations`, the write takes part in the rounds of a client whose callers have no writer ids. */
  readonly checked?: (CheckedWrite<T> & Partial<Pick<RoundWrite, 'mutations'>>) | undefined;
}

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
    const { checked } = options;
    const context = toBatchContext(core, options);
    context.call = { isAdmitted: false };
    const run = (): Promise<Committed<unknown>> =>
      transactions.run({
        body,
        keys,
        context,
        report: options.report,
        after,
        requestTimeoutMs: options.requestTimeoutMs,
        isIndependent: options.isIndependent,
        onConflict: options.onConflict,
        checked,
      });
    if (checked?.mutations === undefined) return run();
    const toOutcome = ({ value, revision }: Committed<unknown>): RoundOutcome => {
      const failed = checked.listFailed(value);
      return failed.length === 0 ? { revision } : { failed };
    };
    return core.rounds.run({ ...checked, mutations: checked.mutations }, context, run, toOutcome);
  },
};
