import { Command, CommanderError } from 'commander';
import { redactSecrets } from '../base/redact.js';
import { accessCommand, roleCommand, tokenCommand, userCommand } from './commands/access_command.js';
import { backupCommand } from './commands/backup_command.js';
import { certCommand } from './commands/cert_command.js';
import { clusterCommand } from './commands/cluster_command.js';
import { addCommonOptions, commonOptions } from './command_context.js';
import { CommandError, describeError, errorJson, chooseExitCode, exitCodes } from './command_errors.js';
import { keyspaceCommand } from './commands/keyspace_command.js';
import { kvCommand } from './commands/kv_command.js';
import { operatorCommand } from './commands/operator_command.js';
import { metaCommand } from './commands/meta_command.js';
import { lockCommand } from './commands/lock_command.js';
import { message, printAs } from './output.js';
import { packageVersion } from '../base/package_root.js';
import { placementCommand } from './commands/placement_command.js';
import { playgroundCommand } from './playground/command.js';
import { recoverCommand } from './commands/recover_command.js';
import { scheduleCommand } from './commands/schedule_command.js';
import { shardCommand } from './commands/shard_command.js';
import { storeCommand } from './commands/store_command.js';

/**
 * The `skerry` command. The subcommands (kv, keyspace, shard, ...) are in commands/, and the playground is in
 * playground/. This file assembles the program and handles errors and exit codes.
 */
export function program(json: boolean): Command {
  const words = (name: string): string => name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  const codes = Object.entries(exitCodes).map(([name, code]) => `${code} ${words(name)}`);
  const root = addCommonOptions(new Command('skerry'))
    .description('Skerry, a Multi-Raft sharded key-value store')
    .version(packageVersion)
    .addHelpText('after', `\nExit codes: ${codes.join(', ')}`)
    .hook('preAction', (_program, command) => printAs(commonOptions(command).output))
    .addCommand(playgroundCommand())
    .addCommand(kvCommand())
    .addCommand(keyspaceCommand())
    .addCommand(shardCommand())
    .addCommand(scheduleCommand())
    .addCommand(storeCommand())
    .addCommand(operatorCommand())
    .addCommand(clusterCommand())
    .addCommand(backupCommand())
    .addCommand(certCommand())
    .addCommand(placementCommand())
    .addCommand(recoverCommand())
    .addCommand(lockCommand())
    .addCommand(metaCommand())
    .addCommand(accessCommand())
    .addCommand(roleCommand())
    .addCommand(userCommand())
    .addCommand(tokenCommand());
  throwInsteadOfExit(root, json);
  return root;
}

function throwInsteadOfExit(command: Command, json: boolean): void {
  command.exitOverride().showHelpAfterError('(use --help for usage)').showSuggestionAfterError();
  // Commander prints usage errors itself.
  command.configureOutput({ outputError: (text, write) => write(redactSecrets(text)) });
  if (json) command.configureOutput({ writeErr: () => undefined });
  for (const sub of command.commands) throwInsteadOfExit(sub, json);
}

/** Whether the command line asks for JSON. This does not use the parser, because parsing may fail. */
function asksForJson(args: readonly string[]): boolean {
  const end = args.indexOf('--');
  const options = end === -1 ? args : args.slice(0, end);
  return options.some((arg, i) => arg === '--output=json' || (arg === '--output' && options[i + 1] === 'json'));
}

function usageError({ code, message: text }: CommanderError): CommandError {
  const words = code === 'commander.help' ? 'specify a command; use --help to list them' : text;
  return new CommandError(exitCodes.usage, words.replace(/^error: /, ''));
}

/** Runs one command line (without node and script) and sets the exit code. */
export async function main(args: readonly string[]): Promise<void> {
  const json = asksForJson(args);
  const printError = (error: unknown): void =>
    message(json ? JSON.stringify(errorJson(error)) : `error: ${describeError(error)}`);
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // A reader that exits early (`skerry kv scan | head`) is not an error.
    if (error.code === 'EPIPE') process.exit(exitCodes.ok);
    printError(error);
    process.exit(exitCodes.failure);
  });
  try {
    await program(json).parseAsync(args, { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) {
      printError(error);
      process.exitCode = chooseExitCode(error);
      return;
    }
    // Commander also throws, with exit code 0, for --help and --version. Anything else is a usage error.
    process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
    if (json && error.exitCode !== 0) printError(usageError(error));
  }
}
