import type { Command } from 'commander';
import type { OperatorInfo } from '../../../client/index.js';
import { adminCommand, noun, wholeNumber } from '../command_context.js';
import { type Column, printRows } from '../output.js';
import { copyView, describeCopyView } from '../copy_progress.js';
import { adviseOnOperator, withAdvice } from '../interrupts.js';
import { withOperatorBar } from '../operator_bar.js';

export type OperatorView = ReturnType<typeof operatorView>;

/** An operator as the CLI prints it. `endedAgeMs` is null while it is running. */
export function operatorView(operator: OperatorInfo) {
  return {
    ...operator,
    state: operator.state,
    endedAgeMs: operator.endedAgeMs ?? null,
    keyspace: operator.keyspace ?? null,
    progress: copyView(operator.progress),
    warnings: operator.warnings?.values ?? [],
  };
}

export const operatorColumns: readonly Column<OperatorView>[] = [
  { title: 'OPERATOR', value: (o) => o.operatorId },
  { title: 'SHARD', value: (o) => o.shardId },
  { title: 'KIND', value: (o) => o.kind },
  { title: 'STATE', value: (o) => o.state },
  { title: 'STEP', value: (o) => `${Math.min(o.currentStep + 1, o.steps.length)}/${o.steps.length}` },
  { title: 'AGE', value: (o) => `${(o.ageMs / 1000).toFixed(1)} s` },
  { title: 'BY', value: (o) => o.source },
  { title: 'COPIED', value: (o) => (o.progress === null ? '-' : describeCopyView(o.progress)) },
  { title: 'STEPS', value: (o) => o.steps.join('; ') },
  { title: 'REASON', value: (o) => o.reason },
];

/** Finished operators show the time since they ended, instead of their step and age. */
const historyColumns: readonly Column<OperatorView>[] = [
  ...operatorColumns.filter(({ title }) => title !== 'STEP' && title !== 'AGE'),
  { title: 'ENDED', value: (o) => `${((o.endedAgeMs ?? 0) / 1000).toFixed(1)} s ago` },
];

export function operatorCommand(): Command {
  const list = adminCommand('list')
    .description('list running operators')
    .option('--history', 'also list finished operators')
    .run(async (admin, flags: { history?: boolean }) => {
      const operators = await admin.listOperators({ history: flags.history });
      await printRows(operators.map(operatorView), operatorColumns);
    });
  const history = adminCommand('history')
    .description('list the most recently finished operators')
    .option('--shard <shard>', 'only operators of this shard, and merges with it', wholeNumber(1))
    .run(async (admin, flags: { shard?: number }) => {
      const operators = (await admin.listOperators({ history: true, shardId: flags.shard })).map(operatorView);
      const ended = operators.filter(({ endedAgeMs }) => endedAgeMs !== null);
      await printRows(ended, historyColumns);
    });
  const cancel = adminCommand('cancel')
    .description('stop an operator and roll back its move or merge, or fail if it is too late')
    .argument('<operator>', 'operator id', wholeNumber(1))
    .option('--no-wait', 'do not wait until the rollback has ended')
    .run(async (admin, operatorId: number, flags: { wait: boolean }) => {
      const operator = await withAdvice(
        { work: `the rollback of operator ${operatorId}`, show: 'operator list --history' },
        () => admin.cancelOperator(operatorId, { wait: flags.wait }),
      );
      await printRows([operatorView(operator)], operatorColumns);
    });
  const wait = adminCommand('wait')
    .description('wait until an operator has ended, and fail unless it has succeeded')
    .argument('<operator>', 'operator id', wholeNumber(1))
    .run(async (admin, operatorId: number) => {
      const operator = await withAdvice(adviseOnOperator(operatorId), () =>
        withOperatorBar(admin, { operatorId }, () => admin.waitOperator(operatorId)),
      );
      await printRows([operatorView(operator)], operatorColumns);
    });
  return noun('operator', 'list, wait for and cancel operators', [list, history, wait, cancel]);
}
