import { MemoryBudget } from '../data/memory_budget.js';
import { openPayload, rdbTypes, rdbVersions, sealPayload } from '../dump/payload.js';
import { RdbWriter } from '../dump/rdb_encoding.js';
import type { RedisSession, SessionCommands } from '../frontend.js';
import { Pattern } from '../glob.js';
import { Members, ok, Pairs, RedisError, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, toKeyword } from './command.js';

/** A script never makes the store busy, and the store terminates one that runs too long. */
function notBusyError(): RedisError {
  return new RedisError('NOTBUSY No scripts in execution right now.');
}

async function script(session: RedisSession, [verb, ...args]: Request): Promise<Reply> {
  const { scripts } = session.frontend;
  const word = toKeyword(verb);
  const [first] = args;
  if (word === 'LOAD' && first !== undefined)
    return scripts.load(first, session.may({ of: 'keyspace', grant: 'write' }));
  if (word === 'EXISTS' && first !== undefined) return scripts.exist(args.map((arg) => arg.toString('latin1')));
  if (word === 'FLUSH') {
    if (args.length > 0 && !/^(a?sync)$/i.test(args.join(' '))) {
      throw new RedisError('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
    }
    session.requireKeyspaceGrant('write');
    await session.auditDeletion('SCRIPT FLUSH', () => scripts.flush());
    return ok;
  }
  if (word === 'KILL') throw notBusyError();
  if (word === 'LOAD' || word === 'EXISTS') throw syntaxError();
  throw new RedisError(`ERR unknown subcommand '${word.slice(0, 128)}'. Try LOAD, EXISTS or FLUSH.`);
}

async function functionCommand(session: RedisSession, [verb, ...args]: Request): Promise<Reply> {
  const { functions } = session.frontend.scripts;
  const word = toKeyword(verb);
  const [first = '', ...more] = args.map((arg) => arg.toString('latin1'));
  if (word === 'LIST') return listFunctions(session, [first, ...more]);
  if (word === 'STATS' && args.length === 0) return describeEngine(session);
  if (word === 'DUMP' && args.length === 0) return dumpLibraries(session);
  if (word === 'KILL' && args.length === 0) throw notBusyError();
  session.requireKeyspaceGrant('write');
  if (word === 'RESTORE' && args.length >= 1 && args.length <= 2) return restoreLibraries(session, args);
  const replaces = first.toUpperCase() === 'REPLACE';
  if (word === 'LOAD' && args.length === (replaces ? 2 : 1)) {
    const [name = null] = await functions.load(replaces ? more : [first], replaces ? 'REPLACE' : 'APPEND');
    return name;
  }
  if (word === 'DELETE' && args.length === 1) await functions.delete(first);
  else if (word === 'FLUSH' && /^(a?sync)?$/i.test([first, ...more].join(' ')))
    await session.auditDeletion('FUNCTION FLUSH', () => functions.flush());
  else throw new RedisError(`ERR unknown subcommand or wrong number of arguments for '${word.slice(0, 128)}'`);
  return ok;
}

/** `running_script` names the function that blocks the server, which never happens here. */
async function describeEngine(session: RedisSession): Promise<Reply> {
  session.requireKeyspaceGrant('read');
  const libraries = await session.frontend.scripts.functions.all();
  const counts = new Pairs([
    ['libraries_count', libraries.length],
    ['functions_count', libraries.reduce((sum, { functions }) => sum + functions.length, 0)],
  ]);
  return new Pairs([
    ['running_script', null],
    ['engines', new Pairs([['LUA', counts]])],
  ]);
}

function yieldToEventLoop({ frontend }: RedisSession): Promise<void> {
  return new Promise((resolve) => frontend.runtime.nextTurn(resolve));
}

async function dumpLibraries(session: RedisSession): Promise<Reply> {
  session.requireKeyspaceGrant('read');
  const body = new RdbWriter();
  for (const { source } of await session.frontend.scripts.functions.all()) {
    body.writeByte(rdbTypes.functionLibrary);
    body.writeString(Buffer.from(source, 'latin1'));
  }
  return sealPayload(body, rdbVersions.redis7, () => yieldToEventLoop(session));
}

/** FUNCTION RESTORE payload [FLUSH | APPEND | REPLACE] */
async function restoreLibraries(session: RedisSession, args: Request): Promise<Reply> {
  const policy = args[1] === undefined ? 'APPEND' : toKeyword(args[1]);
  if (policy !== 'APPEND' && policy !== 'REPLACE' && policy !== 'FLUSH') {
    throw new RedisError('ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.');
  }
  const body = await openPayload(argument(args, 0), () => yieldToEventLoop(session));
  if (body === null) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  const sources: string[] = [];
  const memory = new MemoryBudget();
  while (!body.isAtEnd) {
    if (body.readByte() !== rdbTypes.functionLibrary) throw new RedisError('ERR given type is not a function');
    sources.push(memory.add(body.readString()).toString('latin1'));
    await yieldToEventLoop(session);
  }
  await session.frontend.scripts.functions.load(sources, policy);
  return ok;
}

/** FUNCTION LIST [LIBRARYNAME pattern] [WITHCODE] */
async function listFunctions(session: RedisSession, args: readonly string[]): Promise<Reply> {
  const words = args.filter((arg) => arg !== '');
  const withCode = words.at(-1)?.toUpperCase() === 'WITHCODE';
  const [option, pattern = '*', ...more] = withCode ? words.slice(0, -1) : words;
  if ((option !== undefined && option.toUpperCase() !== 'LIBRARYNAME') || more.length > 0) throw syntaxError();
  session.requireKeyspaceGrant('read');
  const wanted = new Pattern(Buffer.from(pattern, 'latin1'));
  const found = (await session.frontend.scripts.functions.all()).filter(({ name }) =>
    wanted.matches(Buffer.from(name)),
  );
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
