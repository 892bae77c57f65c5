import { commandBytesMax, commandOpsMax } from '../../base/limits.js';
import { fenceRevision, type WriteResult } from '../../net/wire/kv_codec.js';
import { invalidArgument } from '../errors.js';
import { type OperationOptions, writeOptionNames } from './arguments.js';
import { type Call, toBatchContext } from './call.js';
import type { BatchContext } from './router/batch.js';
import { isTicketExpired, type Ticket } from './router/ticket.js';
import { type CallerWrite, commitAtomically, type CommitRequest, isLargeCommit } from './transactions/commit.js';
import { type FrontendWrite, parseWrite } from './write_calls.js';

/** The calls that the gateway makes with the ticket of a caller (router/ticket.ts). */

export interface Ticketed {
  readonly ticket: Ticket;
  /** Identifies a caller that should get a retry hold when its checks keep failing. Otherwise it is 0. */
  readonly writerId: number;
}

export const ticketWriteCall: Call<
  FrontendWrite & Ticketed,
  OperationOptions,
  CallerWrite & Ticketed,
  Promise<WriteResult>
> = {
  optionNames: writeOptionNames,
  isRefusable: true,
  parse: (request) => {
    const parsed = { ...parseWrite(request, request.caller), ticket: request.ticket, writerId: request.writerId };
    if (!isLargeCommit(parsed)) return parsed;
    const limit = `${commandOpsMax} mutations and checks, and ${commandBytesMax} bytes`;
    throw invalidArgument('ticket', 'BATCH_TOO_LARGE', `a ticket allows ${limit}: use an idempotency key`);
  },
  run: async ({ core, transactions }, request, options) => {
    const context = toBatchContext(core, options);
    const { writerId, checks } = request;
    if (writerId === 0) return commitOnce(context, request);
    if (transactions.mayHaveHold(checks)) context.lane = 'direct';
    return transactions.commitChecked(context, request, () => commitOnce(context, request));
  },
};

export const resolveTicketCall: Call<Ticket, OperationOptions, Ticket, Promise<WriteResult>> = {
  optionNames: writeOptionNames,
  parse: (ticket) => ticket,
  run: async ({ core }, ticket, options) => sendFence(toBatchContext(core, options), ticket),
};

/** The result holds for all attempts with the ticket, including those that are still in flight. */
async function commitOnce(context: BatchContext, request: CommitRequest & Ticketed): Promise<WriteResult> {
  const { ticket, checks } = request;
  let result: WriteResult;
  try {
    result = await commitAtomically(context, request);
  } catch (error) {
    // The shard responds in the same way if an earlier attempt has failed a check that would now pass.
    if (isTicketExpired(error)) return sendFence(context, ticket);
    throw error;
  }
  if (result.applied || result.failedChecks.some((at) => checks[at]?.key.equals(ticket.key))) return result;
  // The shard of the ticket may not have seen this attempt, and an earlier one may be why the check has
  // failed.
  const earlier = await sendFence(context, ticket);
  return earlier.applied ? earlier : result;
}

async function sendFence(context: BatchContext, ticket: Ticket): Promise<WriteResult> {
  const checks = [{ key: ticket.key, revision: fenceRevision }];
  const result = await commitAtomically({ ...context, lane: 'direct' }, { mutations: [], checks, ticket });
  return { ...result, failedChecks: [] };
}
