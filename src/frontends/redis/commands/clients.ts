import type { Frontend, RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { ok, RedisError, type Reply, syntaxError, Verbatim } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { argument, none, toKeyword } from './command.js';
import { integerWithin, parseInt64Argument } from './numbers.js';
import { findSubcommand, type Subcommands } from './subcommands.js';

/** CLIENT. LIST, KILL and UNBLOCK cover the connections of all stores, so a filter travels as its arguments. */

type ClientFilter = (session: RedisSession) => boolean;

/** @throws RedisError unless the text fits into a field of CLIENT LIST */
export function parseClientName(text: Buffer, what = 'Client names'): string {
  const name = text.toString('latin1');
  if (/^[\x21-\x7e]*$/.test(name)) return name;
  throw new RedisError(`ERR ${what} cannot contain spaces, newlines or special characters.`);
}

/** Returns the connections of a store without those from other stores. */
export function listClients({ connections }: Frontend): RedisSession[] {
  return [...connections.keys()].filter(({ isPeer, isClosed }) => !isPeer && !isClosed);
}

function ageInSeconds({ frontend, sinceMs }: RedisSession): number {
  return Math.floor((frontend.runtime.wallMs() - sinceMs) / 1000);
}

function describeClient(session: RedisSession): string {
  const { frontend, subscriptions, transaction } = session;
  const flags = `${session.isSubscribed ? 'P' : ''}${transaction === null ? '' : 'x'}${session.isBlocked ? 'b' : ''}`;
  const fields = {
    id: session.id,
    addr: session.address,
    laddr: session.localAddress,
    name: session.name,
    age: ageInSeconds(session),
    idle: Math.floor((frontend.runtime.nowMs() - session.activeAtMs) / 1000),
    flags: flags || 'N',
    db: session.database,
    sub: subscriptions.channel.size,
    psub: subscriptions.pattern.size,
    ssub: subscriptions.shard.size,
    multi: transaction?.commands.length ?? -1,
    omem: session.unsentBytes,
    cmd: session.lastCommand?.toLowerCase() ?? 'NULL',
    user: session.user,
    resp: session.protocol,
    'lib-name': session.library.name,
    'lib-ver': session.library.version,
  };
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
  return `${pairs.join(' ')}\n`;
}

function parseType(text: Buffer): ClientFilter {
  const type = toKeyword(text);
  if (type === 'NORMAL' || type === 'PUBSUB') return ({ isSubscribed }) => isSubscribed === (type === 'PUBSUB');
  if (['MASTER', 'REPLICA', 'SLAVE'].includes(type)) return () => false;
  throw new RedisError(`ERR Unknown client type '${text.toString('utf8', 0, 128)}'`);
}

/** `[TYPE type | ID id [id ...]]` */
function parseListFilter([option, ...values]: Request): ClientFilter {
  if (option === undefined) return () => true;
  if (toKeyword(option) === 'TYPE' && values.length === 1) return parseType(argument(values, 0));
  if (toKeyword(option) !== 'ID' || values.length === 0) throw syntaxError();
  const ids = new Set(values.map((text) => Number(parseInt64Argument(text, 'ERR Invalid client ID'))));
  return ({ id }) => ids.has(id);
}

/** Describes the matching clients of this store. @throws RedisError */
export function describeOwnClients(frontend: Frontend, filter: Request): string {
  return listClients(frontend).filter(parseListFilter(filter)).map(describeClient).join('');
}

async function describeAllClients(session: RedisSession, [, ...filter]: Request): Promise<Reply> {
  session.requireKeyspaceGrant('read');
  const here = describeOwnClients(session.frontend, filter);
  const elsewhere = await session.frontend.peers.sendRequest(['CLIENTS', 'list', ...filter]);
  return new Verbatim([here, ...elsewhere.filter((text) => typeof text === 'string')].join(''));
}

function parseKillOption(option: string, value: Buffer): ClientFilter {
  const text = value.toString();
  switch (option) {
    case 'ID': {
      const wanted = integerWithin(value, 1, 'ERR client-id should be greater than 0');
      return ({ id }) => id === wanted;
    }
    case 'MAXAGE': {
      const seconds = integerWithin(value, 1, 'ERR maxage should be greater than 0');
      return (session) => ageInSeconds(session) >= seconds;
    }
    case 'TYPE':
      return parseType(value);
    case 'ADDR':
      return ({ address }) => address === text;
    case 'LADDR':
      return ({ localAddress }) => localAddress === text;
    case 'USER':
      return ({ user }) => user === text;
    default:
      throw syntaxError();
  }
}

/**
 * Disconnects the clients of this store that match all options, and returns their number.
 * @throws RedisError
 */
export function killOwnClients(frontend: Frontend, options: Request, caller: RedisSession): number {
  const filters: ClientFilter[] = [];
  let skipsCaller = true;
  for (let at = 0; at < options.length; at += 2) {
    const [option, value] = [toKeyword(options[at]), argument(options, at + 1)];
    if (option !== 'SKIPME') filters.push(parseKillOption(option, value));
    else if (toKeyword(value) === 'YES' || toKeyword(value) === 'NO') skipsCaller = toKeyword(value) === 'YES';
    else throw syntaxError();
  }
  const found = listClients(frontend).filter(
    (session) => !(skipsCaller && session === caller) && filters.every((matches) => matches(session)),
  );
  // The caller still gets its reply.
  for (const session of found)
    if (session === caller) session.finish();
    else session.kill();
  return found.length;
}

async function killClients(session: RedisSession, [, ...args]: Request): Promise<Reply> {
  session.requireAdmin('client|kill');
  const isAddress = args.length === 1;
  const options = isAddress ? [Buffer.from('ADDR'), ...args, Buffer.from('SKIPME'), Buffer.from('no')] : args;
  const here = killOwnClients(session.frontend, options, session);
  const elsewhere = await session.frontend.peers.sendRequest(['CLIENTS', 'kill', ...options]);
  const count = elsewhere.reduce((sum: number, killed) => sum + Number(killed), here);
  if (isAddress && count === 0) throw new RedisError('ERR No such client');
  return isAddress ? ok : count;
}

/**
 * `id [TIMEOUT | ERROR]`. Returns whether that client was blocked at this store.
 * @throws RedisError
 */
export function unblockOwnClient(frontend: Frontend, [text = none, option, more]: Request): boolean {
  if (more !== undefined) throw syntaxError();
  const reason = option === undefined ? 'TIMEOUT' : toKeyword(option);
  if (reason !== 'TIMEOUT' && reason !== 'ERROR') {
    throw new RedisError('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  }
  const wanted = Number(parseInt64Argument(text));
  const error = reason === 'ERROR' ? new RedisError('UNBLOCKED client unblocked via CLIENT UNBLOCK') : undefined;
  return listClients(frontend).some((session) => session.id === wanted && session.unblock(error));
}

async function unblockClient(session: RedisSession, [, ...args]: Request): Promise<Reply> {
  session.requireAdmin('client|unblock');
  if (unblockOwnClient(session.frontend, args)) return 1;
  const elsewhere = await session.frontend.peers.sendRequest(['CLIENTS', 'unblock', ...args]);
  return elsewhere.includes(true) ? 1 : 0;
}

function setReplyMode(session: RedisSession, [, option]: Request): Reply {
  const mode = toKeyword(option);
  if (mode === 'ON') session.replyMode = 'on';
  else if (mode === 'OFF') session.replyMode = 'off';
  else if (mode !== 'SKIP') throw syntaxError();
  else if (session.replyMode !== 'off') session.replyMode = 'skip-next';
  return ok;
}

function setName(session: RedisSession, [, name = none]: Request): Reply {
  session.name = parseClientName(name);
  return ok;
}

function setLibraryInfo({ library }: RedisSession, [, attribute = none, value = none]: Request): Reply {
  const shown = attribute.toString('utf8', 0, 128);
  if (toKeyword(attribute) === 'LIB-NAME') library.name = parseClientName(value, shown);
  else if (toKeyword(attribute) === 'LIB-VER') library.version = parseClientName(value, shown);
  else throw new RedisError(`ERR Unrecognized option '${shown}'`);
  return ok;
}

const subcommands: Subcommands<SessionCommand['run']> = {
  ID: { arity: 2, usage: '', run: ({ id }) => id },
  GETNAME: { arity: 2, usage: '', run: ({ name }) => (name === '' ? null : name) },
  SETNAME: { arity: 3, usage: 'name', run: setName },
  SETINFO: { arity: 4, usage: 'LIB-NAME|LIB-VER value', run: setLibraryInfo },
  INFO: { arity: 2, usage: '', run: (session) => new Verbatim(describeClient(session)) },
  LIST: { arity: -2, usage: '[TYPE NORMAL|PUBSUB | ID id [id ...]]', run: describeAllClients },
  KILL: { arity: -3, usage: 'address | (ID|TYPE|USER|ADDR|LADDR|MAXAGE|SKIPME value) ...', run: killClients },
  UNBLOCK: { arity: -3, usage: 'id [TIMEOUT|ERROR]', run: unblockClient },
  REPLY: { arity: 3, usage: 'ON|OFF|SKIP', run: setReplyMode },
  // These are no-ops, because there is no eviction.
  'NO-EVICT': { arity: 3, usage: 'ON|OFF', run: () => ok },
  'NO-TOUCH': { arity: 3, usage: 'ON|OFF', run: () => ok },
};

export const clientCommands: SessionCommands = {
  CLIENT: {
    arity: -2,
    inTransaction: 'queued',
    // KILL and UNBLOCK act on other clients.
    isMessage: true,
    run: (session, args) => findSubcommand('CLIENT', subcommands, args)(session, args),
  },
};
