import { ok, Pairs, RedisError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import type { RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { type RedisCommand, extractKeys, noKeys, toKeyword } from './command.js';
import { integerWithin } from './numbers.js';
import { findSubcommand, subcommandSyntaxError, type Subcommands } from './subcommands.js';

/** Describes a command in the format of COMMAND: name, arity, flags, first key, last key and step. */
function describe(name: string, { arity, access, keys }: RedisCommand): Reply {
  const flags = [access === 'read' ? 'readonly' : 'write', ...(typeof keys === 'function' ? ['movablekeys'] : [])];
  const hasPositions = typeof keys !== 'function' && keys !== noKeys;
  const { first, last, step } = hasPositions ? keys : { first: -1, last: -1, step: 0 };
  return [name.toLowerCase(), arity, flags, first + 1, last < 0 && step > 0 ? last : last + 1, step, [], [], [], []];
}

function command({ frontend: { commands } }: RedisSession, [verb, ...args]: Request): Reply {
  const names = Object.keys(commands);
  const asked = args.map(toKeyword);
  switch (verb && toKeyword(verb)) {
    case undefined:
      return Object.entries(commands).map(([name, one]) => describe(name, one));
    case 'COUNT':
      return names.length;
    case 'LIST':
      return names.map((name) => name.toLowerCase());
    case 'DOCS':
      return new Pairs([]);
    case 'INFO':
      return (asked.length === 0 ? names : asked).map((name) => {
        const one = commands[name];
        return one === undefined ? null : describe(name, one);
      });
    case 'GETKEYS': {
      const one = commands[asked[0] ?? ''];
      if (one === undefined) throw new RedisError('ERR Invalid command specified');
      return extractKeys(one, args.slice(1));
    }
    default:
      throw new RedisError('ERR unknown subcommand of COMMAND');
  }
}

/** The entries that SLOWLOG GET returns without a count. */
const slowLogCountDefault = 10;

function readSlowLog({ frontend: { slowLog, settings } }: RedisSession, args: Request): Reply {
  const [, text, more] = args;
  if (more !== undefined) throw subcommandSyntaxError('SLOWLOG', args);
  const problem = 'ERR count should be greater than or equal to -1';
  const count = text === undefined ? slowLogCountDefault : integerWithin(text, -1, problem);
  return slowLog
    .latest(Math.min(count < 0 ? Infinity : count, settings.slowLogLength))
    .map(({ id, atMs, durationMs, words, clientAddress, clientName }) => {
      const request = words.map((word) => Buffer.from(word, 'latin1'));
      return [id, Math.floor(atMs / 1000), Math.round(durationMs * 1000), request, clientAddress, clientName];
    });
}

function resetSlowLog(session: RedisSession): Reply {
  session.requireAdmin('slowlog|reset');
  session.frontend.slowLog.reset();
  return ok;
}

const slowLogSubcommands: Subcommands<SessionCommand['run']> = {
  GET: { arity: -2, usage: '[count]', run: readSlowLog },
  LEN: { arity: 2, usage: '', run: ({ frontend }) => frontend.slowLog.latest(frontend.settings.slowLogLength).length },
  RESET: { arity: 2, usage: '', run: resetSlowLog },
};

/** The commands about the server. */
export const serverCommands: SessionCommands = {
  COMMAND: { arity: -1, run: command },
  // Every store accepts writes. Replication is by Raft, so there is no offset and there are no Redis
  // replicas.
  ROLE: { arity: 1, inTransaction: 'queued', run: () => ['master', 0, []] },
  SLOWLOG: {
    arity: -2,
    isExclusive: true,
    // The log contains the keys and values of all users.
    access: 'read',
    run: (session, args) => findSubcommand('SLOWLOG', slowLogSubcommands, args)(session, args),
  },
  // An acknowledged write is already on a majority, so with three replicas at least one follower has it.
  WAIT: { arity: 3, run: () => 1 },
};
