import { databases } from '../data/rows.js';
import type { Frontend, RedisSession, SessionCommand, SessionCommands } from '../frontend.js';
import { Pattern } from '../glob.js';
import { isNotified } from '../notifications/event_flags.js';
import { expiryIndexPrefix, startBackfill } from '../notifications/expiry_index.js';
import { ok, Pairs, RedisError, type Reply, syntaxError } from '../protocol/reply.js';
import type { Request } from '../protocol/request_parser.js';
import { changeableSettings, isChangeableSetting, type SettingName } from '../settings.js';
import { argument } from './command.js';
import { findSubcommand, type Subcommands } from './subcommands.js';

/** The settings of Redis that describe how Skerry always behaves. */
const fixedSettings: Readonly<Record<string, string>> = {
  appendonly: 'yes',
  appendfsync: 'always',
  databases: String(databases),
  maxmemory: '0',
  'maxmemory-policy': 'noeviction',
  save: '',
  timeout: '0',
};

const changeableNames = Object.keys(changeableSettings).filter(isChangeableSetting);

function getSettings({ frontend: { settings } }: RedisSession, [, ...patterns]: Request): Reply {
  const wanted = patterns.map((pattern) => new Pattern(Buffer.from(pattern.toString('latin1').toLowerCase())));
  const all = [...Object.entries(fixedSettings), ...changeableNames.map((name) => [name, settings.get(name)] as const)];
  return new Pairs(all.filter(([name]) => wanted.some((pattern) => pattern.matches(Buffer.from(name)))));
}

function parseChanges(args: Request): Map<SettingName, string> {
  if (args.length % 2 !== 0) throw syntaxError();
  const values = new Map<SettingName, string>();
  for (let at = 0; at < args.length; at += 2) {
    const name = argument(args, at).toString('latin1', 0, 128).toLowerCase();
    if (!isChangeableSetting(name)) {
      throw new RedisError(
        `ERR CONFIG cannot change '${name}'; it can change only ${changeableNames.join(', ')}. Other settings ` +
          'are in the configuration of the store',
      );
    }
    const { normalize, expected } = changeableSettings[name];
    const value = normalize(argument(args, at + 1).toString('latin1'));
    const problem = values.has(name) ? 'duplicate parameter' : expected;
    if (value === null || values.has(name)) {
      throw new RedisError(`ERR CONFIG SET failed (possibly related to argument '${name}') - ${problem}`);
    }
    values.set(name, value);
  }
  return values;
}

async function setSettings(session: RedisSession, [, ...args]: Request): Promise<Reply> {
  session.requireAdmin('config|set');
  const values = parseChanges(args);
  await changeSettings(session.frontend, values);
  return ok;
}

async function changeSettings({ settings, peers, client }: Frontend, values: Map<SettingName, string>): Promise<void> {
  await settings.load();
  const hadIndex = isNotified(settings.eventFlags, 'x');
  const needsIndex = isNotified(values.get('notify-keyspace-events') ?? settings.eventFlags, 'x');
  const isNewIndex = needsIndex && !hadIndex;
  const deleteIndex = (): Promise<void> => client.deleteRangeByShard({ prefix: expiryIndexPrefix() });
  // An interrupted CONFIG SET may have left rows that no command has kept up to date.
  if (isNewIndex) await deleteIndex();
  await settings.store(values, isNewIndex ? [startBackfill] : []);
  await Promise.all([settings.load(), peers.sendRequest(['SETTINGS', 'load'])]);
  // The backfill starts again, because it may have passed keys that other stores changed before they knew.
  if (isNewIndex) await client.batchWrite([startBackfill]);
  if (hadIndex && !needsIndex) await deleteIndex();
}

/** Needs no grant, because released servers accept the command from every user. */
function resetStatistics(session: RedisSession): Reply {
  session.frontend.statistics.reset();
  return ok;
}

const subcommands: Subcommands<SessionCommand['run']> = {
  GET: { arity: -3, usage: 'pattern [pattern ...]', run: getSettings },
  SET: { arity: -4, usage: 'name value [name value ...]', run: setSettings },
  RESETSTAT: { arity: 2, usage: '', run: resetStatistics },
  // CONFIG SET has already stored every change durably.
  REWRITE: { arity: 2, usage: '', run: () => ok },
};

export const configCommands: SessionCommands = {
  CONFIG: {
    arity: -2,
    isExclusive: true,
    run: (session, args) => findSubcommand('CONFIG', subcommands, args)(session, args),
  },
};
