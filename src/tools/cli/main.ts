import { Command, CommanderError } from 'commander';
import { redactSecrets } from '../../base/redact.js';
import { addCommonOptions, commonOptions } from './command_context.js';
import { CommandError, errorJson, chooseExitCode, exitCodes, listErrorLines } from './command_errors.js';
import { attachDatabase } from './database_option.js';
import { escapeLines, message, printAs } from './output.js';
import { checkPathArguments } from './path_arguments.js';
import { packageVersion } from '../../base/package_root.js';

/**
 * The subcommands, in the order in which `--help` lists them. They are loaded on demand, because loading all
 * of them takes longer than most commands do.
 */
const subcommands: ReadonlyMap<string, () => Promise<Command>> = new Map([
  ['playground', async () => (await import('./playground/command.js')).playgroundCommand()],
  ['serve', async () => (await import('./serve/command.js')).serveCommand()],
  ['deploy', async () => (await import('./commands/deploy_command.js')).deployCommand()],
  ['kv', async () => (await import('./commands/kv_command.js')).kvCommand()],
  ['keyspace', async () => (await import('./commands/keyspace_command.js')).keyspaceCommand()],
  ['shard', async () => (await import('./commands/shard_command.js')).shardCommand()],
  ['schedule', async () => (await import('./commands/schedule_command.js')).scheduleCommand()],
  ['store', async () => (await import('./commands/store_command.js')).storeCommand()],
  ['operator', async () => (await import('./commands/operator_command.js')).operatorCommand()],
  ['cluster', async () => (await import('./commands/cluster_command.js')).clusterCommand()],
  ['events', async () => (await import('./commands/events_command.js')).eventsCommand()],
  ['top', async () => (await import('./commands/top_command.js')).topCommand()],
  ['slow', async () => (await import('./commands/slow_command.js')).slowCommand()],
  ['debug', async () => (await import('./commands/debug_command.js')).debugCommand()],
  ['backup', async () => (await import('./commands/backup_command.js')).backupCommand()],
  ['mirror', async () => (await import('./commands/mirror_command.js')).mirrorCommand()],
  ['cert', async () => (await import('./commands/cert_command.js')).certCommand()],
  ['placement', async () => (await import('./commands/placement_command.js')).placementCommand()],
  ['recover', async () => (await import('./commands/recover_command.js')).recoverCommand()],
  ['queue', async () => (await import('./commands/queue_command.js')).queueCommand()],
  ['lock', async () => (await import('./commands/lock_command.js')).lockCommand()],
  ['meta', async () => (await import('./commands/meta_command.js')).metaCommand()],
  ['access', async () => (await import('./commands/access_command.js')).accessCommand()],
  ['role', async () => (await import('./commands/access_command.js')).roleCommand()],
  ['user', async () => (await import('./commands/access_command.js')).userCommand()],
  ['token', async () => (await import('./commands/access_command.js')).tokenCommand()],
]);

/**
 * The `skerry` command. The subcommands (kv, keyspace, shard, ...) are in commands/, and the playground is in
 * playground/. This file assembles the program and handles errors and exit codes.
 *
 * If `firstArgument` names a subcommand, the program contains only that one. If it asks for the version, it has none.
 */
export async function program(json: boolean, firstArgument = ''): Promise<Command> {
  const words = (name: string): string => name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  const codes = Object.entries(exitCodes).map(([name, code]) => `${code} ${words(name)}`);
  const root = addCommonOptions(new Command('skerry'))
    .description('Skerry, a Multi-Raft sharded key-value store')
    .version(packageVersion)
    .addHelpText('after', `\nExit codes: ${codes.join(', ')}`)
    .hook('preAction', (_program, command) => printAs(commonOptions(command).output))
    .hook('preAction', (_program, command) => checkPathArguments(command));
  const named = subcommands.get(firstArgument);
  const others = firstArgument === '--version' || firstArgument === '-V' ? [] : [...subcommands.values()];
  const loaders = named === undefined ? others : [named];
  for (const command of await Promise.all(loaders.map((load) => load()))) root.addCommand(command);
  throwInsteadOfExit(root, json);
  return root;
}

function throwInsteadOfExit(command: Command, json: boolean): void {
  command.exitOverride().showHelpAfterError('(use --help for usage)').showSuggestionAfterError();
  // Commander prints usage errors itself.
  command.configureOutput({ outputError: (text, write) => write(escapeLines(redactSecrets(text))) });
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
  const printError = (error: unknown): void => {
    for (const line of json ? [JSON.stringify(errorJson(error))] : listErrorLines(error)) message(line);
  };
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // A reader that exits early (`skerry kv scan | head`) is not an error.
    if (error.code === 'EPIPE') process.exit(exitCodes.ok);
    printError(error);
    process.exit(exitCodes.failure);
  });
  let release = (): Promise<void> => Promise.resolve();
  let explain = (error: unknown): unknown => error;
  try {
    const root = await program(json, args[0]);
    root.hook('preAction', async () => {
      const database = await attachDatabase(root);
      if (database === null) return;
      release = () => database.release();
      explain = (error) => database.explain(error);
    });
    await root.parseAsync(args, { from: 'user' });
  } catch (error) {
    if (!(error instanceof CommanderError)) {
      printError(explain(error));
      process.exitCode = chooseExitCode(error);
      return;
    }
    // Commander also throws, with exit code 0, for --help and --version. Anything else is a usage error.
    process.exitCode = error.exitCode === 0 ? exitCodes.ok : exitCodes.usage;
    if (json && error.exitCode !== 0) printError(usageError(error));
  } finally {
    await release();
  }
}
