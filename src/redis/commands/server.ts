import { databases } from '../data/rows.js';
import { Pattern } from '../glob.js';
import { ok, Pairs, RedisError, type Reply, Verbatim } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import type { Front, RedisSession, SessionCommands } from '../front.js';
import { argument, type RedisCommand, keysOf, wordOf } from './command.js';

/** The Redis version whose commands are implemented. Clients check it. */
export const redisVersion = '7.2.0';

/** Formats fields as the `name:value` lines of INFO. */
export function linesOf(facts: Readonly<Record<string, string | number>>): string {
  const lines = Object.entries(facts).map(([name, value]) => `${name}:${value}\r\n`);
  return lines.join('');
}

export function serverInfo(front: Front, sections: Request): Reply {
  const { runtime, connections, sinceMs, waiters } = front;
  const facts: Readonly<Record<string, Readonly<Record<string, string | number>>>> = {
    Server: {
      redis_version: redisVersion,
      redis_mode: 'standalone',
      process_id: process.pid,
      uptime_in_seconds: Math.floor((runtime.wallMs() - sinceMs) / 1000),
    },
    Clients: { connected_clients: connections.size, blocked_clients: waiters.count },
    Memory: { used_memory: process.memoryUsage.rss(), maxmemory: 0, maxmemory_policy: 'noeviction' },
    Persistence: { loading: 0, aof_enabled: 1 },
    Replication: { role: 'master', connected_slaves: 0 },
    Cluster: { cluster_enabled: front.redirects ? 1 : 0 },
  };
  const wanted = sections.map((section) => section.toString('latin1').toLowerCase());
  const isAll = wanted.length === 0 || wanted.some((word) => ['all', 'default', 'everything'].includes(word));
  const shown = Object.entries(facts).filter(([title]) => isAll || wanted.includes(title.toLowerCase()));
  return new Verbatim(shown.map(([title, lines]) => `# ${title}\r\n${linesOf(lines)}`).join('\r\n'));
}

/** The settings that clients query with CONFIG GET. They are read-only. */
const settings: Readonly<Record<string, string>> = {
  appendonly: 'yes',
  appendfsync: 'always',
  databases: String(databases),
  maxmemory: '0',
  'maxmemory-policy': 'noeviction',
  save: '',
  timeout: '0',
};

function config(_connection: RedisSession, [verb, ...patterns]: Request): Reply {
  const word = wordOf(verb);
  if (word === 'GET') {
    const wanted = patterns.map((pattern) => new Pattern(Buffer.from(pattern.toString('latin1').toLowerCase())));
    const found = Object.entries(settings).filter(([name]) =>
      wanted.some((pattern) => pattern.matches(Buffer.from(name))),
    );
    return new Pairs(found);
  }
  if (word === 'RESETSTAT') return ok;
  throw new RedisError('ERR CONFIG cannot change settings; change them in the configuration of the store');
}

/** Describes a command in the format of COMMAND: name, arity, flags, first key, last key and step. */
function describe(name: string, { arity, access, keys }: RedisCommand): Reply {
  const flags = [access === 'read' ? 'readonly' : 'write', ...(typeof keys === 'function' ? ['movablekeys'] : [])];
  const { first, last, step } = typeof keys === 'function' ? { first: -1, last: -1, step: 0 } : keys;
  return [name.toLowerCase(), arity, flags, first + 1, last < 0 && step > 0 ? last : last + 1, step, [], [], [], []];
}

function command({ front: { commands } }: RedisSession, [verb, ...args]: Request): Reply {
  const names = Object.keys(commands);
  const asked = args.map(wordOf);
  switch (verb && wordOf(verb)) {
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
      return keysOf(one, args.slice(1));
    }
    default:
      throw new RedisError('ERR unknown subcommand of COMMAND');
  }
}

function describeClient(session: RedisSession): string {
  const { subscriptions, transaction } = session;
  const isSubscribed = subscriptions.channel.size + subscriptions.pattern.size + subscriptions.shard.size > 0;
  const fields = {
    id: session.id,
    addr: session.address,
    laddr: session.localAddress,
    name: session.name,
    age: Math.floor((session.front.runtime.wallMs() - session.sinceMs) / 1000),
    flags: `${isSubscribed ? 'P' : ''}${transaction === null ? '' : 'x'}` || 'N',
    db: session.database,
    sub: subscriptions.channel.size,
    psub: subscriptions.pattern.size,
    ssub: subscriptions.shard.size,
    multi: transaction?.commands.length ?? -1,
    resp: session.protocol,
  };
  const pairs = Object.entries(fields).map(([name, value]) => `${name}=${value}`);
  return `${pairs.join(' ')}\n`;
}

function client(session: RedisSession, [verb, ...args]: Request): Reply {
  const word = wordOf(verb);
  switch (word) {
    case 'ID':
      return session.id;
    case 'GETNAME':
      return session.name === '' ? null : session.name;
    case 'SETNAME':
      if (!/^[\x21-\x7e]*$/.test(argument(args, 0).toString('latin1'))) {
        throw new RedisError('ERR Client names cannot contain spaces, newlines or special characters.');
      }
      session.name = argument(args, 0).toString('latin1');
      return ok;
    case 'INFO':
      return describeClient(session);
    case 'LIST':
      session.judgeAll('read');
      return [...session.front.connections.keys()].map(describeClient).join('');
    // These are no-ops: client library information is not recorded, and there is no eviction.
    case 'SETINFO':
    case 'NO-EVICT':
    case 'NO-TOUCH':
      return ok;
    default:
      throw new RedisError(`ERR CLIENT ${word.slice(0, 128)} is not supported`);
  }
}

/** The commands about the server and its connections. */
export const serverCommands: SessionCommands = {
  INFO: { arity: -1, run: ({ front }, args) => serverInfo(front, args) },
  CONFIG: { arity: -2, run: config },
  COMMAND: { arity: -1, run: command },
  CLIENT: { arity: -2, inTransaction: 'queued', run: client },
  // An acknowledged write is already on a majority, so with three replicas at least one follower has it.
  WAIT: { arity: 3, run: () => 1 },
};
