import type { Command } from 'commander';
import type { AdminClient } from '../../../client/index.js';
import type { Decision } from '../../../gen/skerry/v1/admin.js';
import { adminCommand } from '../command_context.js';
import { printRows, type Column } from '../output.js';

const columns: readonly Column<Decision>[] = [
  { title: 'BY', value: (d) => d.by },
  { title: 'WANTS', value: (d) => (d.wants === '' ? 'nothing' : d.wants) },
  { title: 'HELD BACK BY', value: (d) => (d.heldBy === '' ? '-' : d.detail) },
  { title: 'NEXT CHECK', value: (d) => `within ${(d.looksAgainMs / 1000).toFixed(1)} s` },
];

export function whyCommand<Name>(
  argument: readonly [name: string, help: string, parse: (text: string) => Name],
  explain: (admin: AdminClient, name: Name) => Promise<Decision[]>,
): Command {
  const noun = argument[0].slice(1, -1);
  return adminCommand('why')
    .description(`explain what placement wants to do with a ${noun}, what prevents it, and when it tries again`)
    .argument(...argument)
    .run(async (admin, name: Name) => printRows(await explain(admin, name), columns));
}
