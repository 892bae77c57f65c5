import { hashToken } from '../../../access/token.js';
import { redactSecrets } from '../../../base/redact.js';
import type { RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { ok, Pairs, RedisError, Status, syntaxError, type Reply } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { type PlainCommand, plainCommands } from '../scripts/scripts.js';
import { clientCommands, parseClientName } from './clients.js';
import { clusterCommands } from './cluster.js';
import { argument } from './command.js';
import { configCommands } from './config.js';
import { infoCommands, redisVersion } from './info.js';
import { keyspaceCommands } from './keyspace.js';
import { parseDatabase } from './numbers.js';
import { peerCommands } from './peer_requests.js';
import { publishingCommands } from './publishing.js';
import { scriptingCommands } from './scripting.js';
import { serverCommands } from './server.js';
import { transactionCommands } from './transactions.js';

function authenticate(session: RedisSession, token: string): void {
  const caller = session.caller.withToken(hashToken(token));
  if (!caller.isAuthenticated) throw new RedisError('WRONGPASS invalid username-password pair or user is disabled.');
  session.caller = caller;
}

function auth(session: RedisSession, args: Request): Reply {
  if (args.length > 2) throw syntaxError();
  authenticate(session, args.at(-1)?.toString('latin1') ?? '');
  return ok;
}

function hello(session: RedisSession, args: Request): Reply {
  const [requestedVersion, ...options] = args.map((arg) => arg.toString('latin1'));
  const protocol = requestedVersion === undefined ? session.protocol : Number(requestedVersion);
  if (protocol !== 2 && protocol !== 3) throw new RedisError('NOPROTO unsupported protocol version');
  for (let at = 0; at < options.length; at++) {
    const word = options[at]?.toUpperCase();
    if (word === 'AUTH' && at + 2 < options.length) authenticate(session, options[(at += 2)] ?? '');
    else if (word === 'SETNAME' && at + 1 < options.length) session.name = parseClientName(argument(args, ++at + 1));
    else throw new RedisError(`ERR Syntax error in HELLO option '${redactSecrets(options[at] ?? '')}'`);
  }
  session.authenticate();
  session.protocol = protocol;
  return new Pairs([
    ['server', 'redis'],
    ['version', redisVersion],
    ['proto', protocol],
    ['id', session.id],
    ['mode', 'standalone'],
    ['role', 'master'],
    ['modules', []],
  ]);
}

function simpleCommand({ arity, run }: PlainCommand): SessionCommand {
  return { arity, inTransaction: 'queued', run: ({ frontend }, args) => run(args, frontend.runtime.wallMs()) };
}

export const sessionCommands: SessionCommands = {
  ...serverCommands,
  ...clientCommands,
  ...configCommands,
  ...infoCommands,
  ...peerCommands,
  ...clusterCommands,
  ...keyspaceCommands,
  ...transactionCommands,
  ...scriptingCommands,
  ...publishingCommands,
  PING: {
    arity: -1,
    inTransaction: 'queued',
    run: (session, args) => {
      const reply = plainCommands.PING.run(args);
      return session.isInSubscribedMode ? ['pong', args[0] ?? ''] : reply;
    },
  },
  ECHO: simpleCommand(plainCommands.ECHO),
  SELECT: {
    arity: 2,
    run: (session, args) => {
      session.database = parseDatabase(argument(args, 0));
      return ok;
    },
  },
  TIME: simpleCommand(plainCommands.TIME),
  AUTH: { arity: -2, allowsUnauthenticated: true, run: auth },
  HELLO: { arity: -1, allowsUnauthenticated: true, run: hello },
  QUIT: {
    arity: -1,
    allowsUnauthenticated: true,
    inTransaction: 'now',
    run: (session) => {
      session.finish();
      return ok;
    },
  },
  RESET: {
    arity: 1,
    allowsUnauthenticated: true,
    inTransaction: 'now',
    run: (session) => {
      session.reset();
      return new Status('RESET');
    },
  },
};
