import type { Command } from 'commander';
import type { MemberInfo } from '../../../client/index.js';
import { adminCommand, noun, wholeNumber } from '../command_context.js';
import { withAdvice } from '../interrupts.js';
import { type Column, message, printJson, printRows, wantsJson } from '../output.js';

const memberColumns: readonly Column<MemberInfo>[] = [
  { title: 'MEMBER', value: (m) => m.memberId },
  { title: 'ADDRESS', value: (m) => m.address },
  { title: 'ROLE', value: (m) => (m.leader ? `${m.role}, leads` : m.role) },
  {
    title: 'STATE',
    value: (m) => [m.reachable ? 'reachable' : 'silent', ...(m.leaving ? ['leaving'] : [])].join(', '),
  },
  { title: 'LAG', value: (m) => m.lag },
  { title: 'WAITS FOR', value: (m) => m.waitsFor },
];

export function placementCommand(): Command {
  const show = 'placement member list';
  const list = adminCommand('list')
    .description('list the members')
    .run(async (admin) => printRows(await admin.listMembers(), memberColumns));
  const add = adminCommand('add')
    .description('add a member; it votes once it has caught up')
    .argument('<address>', 'host:port at which the other members reach it')
    .option('--wait', 'wait until it is a voter')
    .run(async (admin, address: string, flags: { wait?: boolean }) => {
      const wait = flags.wait ?? false;
      const advice = { work: `the addition of ${address}`, show, cancel: 'placement member remove MEMBER' };
      const memberId = await withAdvice(advice, () => admin.addMember(address, { wait }));
      if (wantsJson()) await printJson({ memberId, address });
      if (wait) message(`placement member ${memberId} is now a voter`);
      else
        message(`placement member ${memberId}: start it with --join and --address ${address}, on an empty directory`);
    });
  const remove = adminCommand('remove')
    .description('remove a member; a leader transfers leadership first')
    .argument('<member>', 'member id', wholeNumber(1))
    .option('--wait', 'wait until it is removed')
    .option(
      '--force',
      'remove it even if some stores know none of the remaining members; you must then add one to their configuration',
    )
    .run(async (admin, memberId: number, flags: { wait?: boolean; force?: boolean }) => {
      const { wait = false, force = false } = flags;
      const advice = { work: `the removal of placement member ${memberId}`, show };
      await withAdvice(advice, () => admin.removeMember(memberId, { wait, force }));
      message(wait ? `placement member ${memberId} is removed` : `placement member ${memberId} is being removed`);
    });
  const member = noun('member', 'list, add and remove placement members', [list, add, remove]);
  return noun('placement', 'manage the placement service', [member]);
}
