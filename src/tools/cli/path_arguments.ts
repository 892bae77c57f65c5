import type { Command } from 'commander';
import { hasUnexpandedTilde, tildeProblem } from '../../base/config/tilde_path.js';
import { CommandError, exitCodes } from './command_errors.js';

/** The names that the help gives to values that are paths. */
const pathNames = /^(file|path|dir|directory|directories|location)$/;

/** A shell leaves `~` alone in quotes, in `--dir=~/certs` and in files of variables. @throws CommandError */
export function checkPaths(values: readonly unknown[]): void {
  for (const value of values) {
    if (typeof value === 'string' && hasUnexpandedTilde(value))
      throw new CommandError(exitCodes.usage, `${value} ${tildeProblem}`);
  }
}

/** Checks the command's own options and arguments. The shared options are checked where they are used. */
export function checkPathArguments(command: Command): void {
  const options = command.options.filter(({ flags }) => pathNames.test(/<(\w+)>/.exec(flags)?.[1] ?? ''));
  checkPaths(options.map((option): unknown => command.getOptionValue(option.attributeName())));
  for (const [at, argument] of command.registeredArguments.entries())
    if (pathNames.test(argument.name())) checkPaths([command.processedArgs[at]].flat());
}
