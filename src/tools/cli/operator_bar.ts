import { errorMessage } from '../../base/thrown.js';
import type { AdminClient, OperatorInfo } from '../../client/index.js';
import { CopyBar } from './copy_progress.js';

/** How often the operator is polled, in milliseconds. A change that ends sooner shows no bar. */
const pollMs = 250;

/**
 * Runs `wait`, and meanwhile shows the progress of an operator on a terminal. The polls are separate from the
 * wait, so that they can neither delay nor change its result.
 */
export async function withOperatorBar<T>(
  admin: Pick<AdminClient, 'listOperators'>,
  subject: { readonly shardId: number } | { readonly operatorId: number },
  wait: () => Promise<T>,
): Promise<T> {
  if (!process.stderr.isTTY) return wait();
  const bar = new CopyBar();
  let shardId = 'shardId' in subject ? subject.shardId : 0;
  let isWaiting = true;
  const isSubject = ({ operatorId, source }: OperatorInfo): boolean =>
    'operatorId' in subject ? operatorId === subject.operatorId : source === 'admin';
  const poll = async (): Promise<void> => {
    try {
      const operator = (await admin.listOperators({ shardId })).find(isSubject);
      shardId = operator?.shardId ?? shardId;
      if (isWaiting && operator !== undefined) bar.show(operator.progress, describeStep(operator));
    } catch (error) {
      if (isWaiting) bar.show(undefined, `the progress is not known: ${errorMessage(error)}`);
    }
    if (isWaiting) timer.refresh();
  };
  const timer = setTimeout(() => void poll(), pollMs);
  try {
    return await wait();
  } finally {
    isWaiting = false;
    clearTimeout(timer);
    bar.clear();
  }
}

/** While data is copied, the figures need the whole line. */
function describeStep({ steps, currentStep, progress }: OperatorInfo): string {
  const step = steps[currentStep];
  const isCopying = progress !== undefined && progress.totalBytes > 0 && progress.state !== 'done';
  return step === undefined || isCopying
    ? ''
    : `step ${currentStep + 1} of ${steps.length}: ${step.replace(/:.*/, '')}`;
}
