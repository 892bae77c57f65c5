import type { RedisSession, SessionCommands } from '../front.js';
import { Pattern } from '../glob.js';
import { Members, ok, Pairs, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { wordOf } from './command.js';

async function script(session: RedisSession, [verb, ...args]: Request): Promise<Reply> {
  const { scripts } = session.front;
  const word = wordOf(verb);
  const [first] = args;
  if (word === 'LOAD' && first !== undefined) return scripts.load(first, session.rights()?.write.isAll ?? true);
  if (word === 'EXISTS' && first !== undefined) return scripts.exist(args.map((arg) => arg.toString('latin1')));
  if (word === 'FLUSH') {
    if (args.length > 0 && !/^(a?sync)$/i.test(args.join(' '))) {
      throw new RedisError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
    }
    session.judgeAll('write');
    await scripts.flush();
    return ok;
  }
  // SCRIPT KILL is not needed, because the store terminates a script that runs too long.
  if (word === 'KILL') throw new RedisError('NOTBUSY No scripts in execution right now.');
  if (word === 'LOAD' || word === 'EXISTS') throw syntaxError();
  throw new RedisError(`ERR unknown subcommand '${word.slice(0, 128)}'. Try LOAD, EXISTS or FLUSH.`);
}

async function functionCommand(session: RedisSession, [verb, ...args]: Request): Promise<Reply> {
  const { functions } = session.front.scripts;
  const word = wordOf(verb);
  const [first = '', ...more] = args.map((arg) => arg.toString('latin1'));
  if (word === 'LIST') return listOf(session, [first, ...more]);
  session.judgeAll('write');
  const replaces = first.toUpperCase() === 'REPLACE';
  if (word === 'LOAD' && args.length === (replaces ? 2 : 1)) {
    return functions.load(replaces ? (more[0] ?? '') : first, replaces);
  }
  if (word === 'DELETE' && args.length === 1) await functions.delete(first);
  else if (word === 'FLUSH' && /^(a?sync)?$/i.test([first, ...more].join(' '))) await functions.flush();
  else throw new RedisError(`ERR unknown subcommand or wrong number of arguments for '${word.slice(0, 128)}'`);
  return ok;
}

/** FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE] */
async function listOf(session: RedisSession, args: readonly string[]): Promise<Reply> {
  const words = args.filter((arg) => arg !== '');
  const withCode = words.at(-1)?.toUpperCase() === 'WITHCODE';
  const [option, pattern = '*', ...more] = withCode ? words.slice(0, -1) : words;
  if ((option !== undefined && option.toUpperCase() !== 'LIBRARYNAME') || more.length > 0) throw syntaxError();
  session.judgeAll('read');
  const wanted = new Pattern(Buffer.from(pattern, 'latin1'));
  const found = (await session.front.scripts.functions.all()).filter(({ name }) => wanted.matches(Buffer.from(name)));
  return found.map(({ name, source, functions }) => {
    const about = functions.map((one) => {
      return new Pairs([
        ['name', one.name],
        ['description', null],
        ['flags', new Members(one.flags)],
      ]);
    });
    const code: readonly [Reply, Reply][] = withCode ? [['library_code', Buffer.from(source, 'latin1')]] : [];
    return new Pairs([['library_name', name], ['engine', 'LUA'], ['functions', about], ...code]);
  });
}

export const scriptingCommands: SessionCommands = {
  SCRIPT: { arity: -2, isExclusive: true, run: script },
  FUNCTION: { arity: -2, isExclusive: true, run: functionCommand },
};
