import { CommandFormError, RedisError, type Reply, Status } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, checkArity, type RedisCommand, toKeyword } from './command.js';

/** A subcommand, such as CREATE in XGROUP CREATE. */
export interface Subcommand<Run> {
  /** As for a command. It counts the names of both the command and the subcommand. */
  readonly arity: number;
  /** The arguments, as HELP shows them. */
  readonly usage: string;
  /** Its `args` begin with the name of the subcommand. */
  readonly run: Run;
}

export type Subcommands<Run> = Readonly<Record<string, Subcommand<Run>>>;

/**
 * Returns the function of the subcommand that `args` name. Every command has the subcommand HELP.
 * @throws RedisError
 */
export function findSubcommand<Run>(name: string, subcommands: Subcommands<Run>, args: Request): Run | (() => Reply) {
  const word = toKeyword(args[0]);
  const found = word === 'HELP' ? { arity: 2, run: () => listUsage(name, subcommands) } : subcommands[word];
  if (found === undefined) {
    throw new CommandFormError(`ERR unknown subcommand '${shownName(args)}'. Try ${name} HELP.`);
  }
  checkArity(`${name}|${word}`, found, args);
  return found.run;
}

/** Defines a command whose subcommands all have one key as their first argument. */
export function withSubcommands(
  name: string,
  access: RedisCommand['access'],
  subcommands: Subcommands<RedisCommand['run']>,
): RedisCommand {
  return {
    arity: -2,
    access,
    keys: (args) => {
      findSubcommand(name, subcommands, args);
      return args.slice(1, 2);
    },
    run: (keys, args, caller) => findSubcommand(name, subcommands, args)(keys, args, caller),
  };
}

export function subcommandSyntaxError(name: string, args: Request): RedisError {
  return new RedisError(
    `ERR unknown subcommand or wrong number of arguments for '${shownName(args)}'. Try ${name} HELP.`,
  );
}

function shownName(args: Request): string {
  return argument(args, 0).toString('utf8', 0, 128);
}

function listUsage(name: string, subcommands: Subcommands<unknown>): Reply {
  const lines = Object.entries(subcommands).map(([word, { usage }]) => `${name} ${word} ${usage}`.trimEnd());
  return [...lines, `${name} HELP`].map((line) => new Status(line));
}
