import type { Command } from 'commander';
import type { ClientMutation, SkerryClient, WriteAnswer } from '../../../client/index.js';
import { toLockCheck } from '../../../client/kv/atomic.js';
import { revisionNumber } from '../../../client/kv/entry.js';
import { CommandError, exitCodes } from '../command_errors.js';

/** The environment variables that `skerry lock` passes to its command. */
export const lockVariables = { name: 'SKERRY_LOCK', token: 'SKERRY_LOCK_TOKEN' } as const;

export interface ConditionFlags {
  readonly ifRevision?: string;
  readonly holding?: boolean;
}

/** Adds the options for conditional writes. */
export function withConditions<C extends Command>(command: C): C {
  return command
    .option('--if-revision <revision>', 'only if the key still has this revision; none: only if it has no value')
    .option('--holding', 'only while the enclosing `skerry lock` command holds its lock');
}

/** Writes if all conditions hold. @throws CommandError with the conflict exit code if one does not */
export async function writeIf(
  client: SkerryClient,
  mutation: ClientMutation,
  { ifRevision, holding }: ConditionFlags,
): Promise<Extract<WriteAnswer, { ok: true }>> {
  const checks = [];
  if (ifRevision !== undefined) {
    checks.push({ key: mutation.key, revision: revisionNumber(ifRevision === 'none' ? null : ifRevision) });
  }
  if (holding === true) {
    const name = process.env[lockVariables.name];
    const token = process.env[lockVariables.token];
    if (name === undefined || token === undefined) {
      throw new CommandError(exitCodes.usage, '--holding can only be used inside skerry lock NAME -- COMMAND ...');
    }
    checks.push(toLockCheck({ name, token }));
  }
  const response = await client.write({ checks, mutations: [mutation], report: true });
  if (response.ok) return response;
  const lost = response.conflicts.some((key) => key.compare(Buffer.from(mutation.key)) !== 0);
  const reason = lost
    ? `the lock ${process.env[lockVariables.name] ?? ''} was lost`
    : 'the key has a different revision';
  throw new CommandError(exitCodes.conflict, `${reason}; nothing was written`);
}
