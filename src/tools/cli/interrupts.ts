import { setTimeout } from 'node:timers/promises';
import { hasErrorCode } from '../../client/errors.js';
import { type AdminClient, SkerryError, type OperatorInfo } from '../../client/index.js';
import { message } from './output.js';

/** The cluster continues its work when a command stops waiting for it. This file tells the user what to do then. */

/** The commands lack the leading `skerry`. */
export interface Advice {
  /** What the command waited for, such as "the drain of store 2". */
  readonly work: string;
  readonly wait?: string;
  readonly show?: string;
  /** Absent if the work cannot be cancelled. */
  readonly cancel?: string;
}

/** The user may have pressed Ctrl-C because placement does not respond, so a lookup must not hold the exit up. */
const lookupMs = 1_000;
const signals = ['SIGINT', 'SIGTERM'] as const;

/** Runs `wait`. If a signal interrupts it, prints the advice and lets the signal end the process. */
export async function withAdvice<T>(advice: Advice | (() => Promise<Advice>), wait: () => Promise<T>): Promise<T> {
  const stopListening = (): void => signals.forEach((signal) => process.removeListener(signal, onSignal));
  const onSignal = (signal: NodeJS.Signals): void => {
    // A second signal then ends the process immediately.
    stopListening();
    void Promise.resolve(typeof advice === 'function' ? advice() : advice)
      .then(printAdvice)
      // Unlike an exit code, this also makes a shell stop its script.
      .finally(() => process.kill(process.pid, signal));
  };
  for (const signal of signals) process.on(signal, onSignal);
  try {
    return await wait();
  } finally {
    stopListening();
  }
}

function printAdvice({ work, wait, show, cancel }: Advice): void {
  message(`interrupted; this does not cancel ${work}`);
  if (wait !== undefined) message(`to wait: skerry ${wait}`);
  if (show !== undefined) message(`to see its state: skerry ${show}`);
  if (cancel !== undefined) message(`to cancel: skerry ${cancel}`);
}

export function adviseOnOperator(operatorId: number): Advice & { wait: string; cancel: string } {
  return {
    work: `operator ${operatorId}`,
    wait: `operator wait ${operatorId}`,
    cancel: `operator cancel ${operatorId}`,
  };
}

/** Runs a change of a shard. An interruption, and the rejection of a repeated change, name its operator. */
export async function withOperatorAdvice<T>(
  admin: Pick<AdminClient, 'listOperators'>,
  shardId: number,
  change: () => Promise<T>,
): Promise<T> {
  const findOperator = async (): Promise<OperatorInfo | undefined> => {
    const timeout = setTimeout(lookupMs, [], { ref: false });
    // The advice is optional, and a failed lookup must not replace the command's own result.
    const operators = await Promise.race([admin.listOperators({ shardId }).catch(() => []), timeout]);
    return operators[0];
  };
  const advise = async (): Promise<Advice> => {
    const operator = await findOperator();
    if (operator?.source === 'admin') return adviseOnOperator(operator.operatorId);
    return { work: `the change of shard ${shardId}`, show: `shard show ${shardId}` };
  };
  try {
    return await withAdvice(advise, change);
  } catch (error) {
    if (!hasErrorCode(error, 'FAILED_PRECONDITION') || error.details['reason'] !== 'OPERATOR_RUNNING') throw error;
    const operator = await findOperator();
    if (operator === undefined) throw error;
    const { wait, cancel } = adviseOnOperator(operator.operatorId);
    const remedy = `wait for it with \`skerry ${wait}\`, or stop it with \`skerry ${cancel}\``;
    throw new SkerryError(error.code, `${error.message}: ${remedy}`, { details: error.details, cause: error });
  }
}
