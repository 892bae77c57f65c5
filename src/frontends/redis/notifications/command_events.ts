import { none, toKeyword } from '../commands/command.js';
import { decodeHead } from '../data/head.js';
import type { RedisRow } from '../data/rows.js';
import type { Request } from '../protocol/request_parser.js';
import type { EventClass } from './event_flags.js';

/** A key whose row a command has written. A null row means that the key does not exist. */
export interface WrittenKey {
  readonly database: number;
  readonly key: Buffer;
  readonly before: RedisRow | null;
  readonly after: RedisRow | null;
}

export interface KeyEvent {
  readonly eventClass: EventClass;
  readonly name: string;
  readonly database: number;
  readonly key: Buffer;
}

/** Derives a command's events from its arguments and from the keys that it has written. */
type EventRule = (written: readonly WrittenKey[], args: Request) => KeyEvent[];
/** An event name, or a function that chooses it. */
type Name = string | ((args: Request) => string);

function eventOn({ database, key }: WrittenKey, eventClass: EventClass, name: string): KeyEvent {
  return { eventClass, name, database, key };
}

function deletion(one: WrittenKey): KeyEvent[] {
  return one.after === null ? [eventOn(one, 'g', 'del')] : [];
}

/** The command changes each key in place. A collection that becomes empty is also deleted. */
function changes(eventClass: EventClass, name: Name): EventRule {
  return (written, args) =>
    written.flatMap((one) => [
      eventOn(one, eventClass, typeof name === 'string' ? name : name(args)),
      ...deletion(one),
    ]);
}

function collectionSize(row: RedisRow | null): number {
  return row === null ? 0 : decodeHead(row.value).size;
}

/** Like changes(), for a command that may write a collection without adding or removing an element. */
function resizes(eventClass: EventClass, name: string): EventRule {
  const rule = changes(eventClass, name);
  return (written, args) =>
    rule(
      written.filter(({ before, after }) => collectionSize(before) !== collectionSize(after)),
      args,
    );
}

/** The command replaces each key, or deletes it if there is no result. */
function replaces(eventClass: EventClass, name: string): EventRule {
  return (written) => written.map((one) => deletion(one)[0] ?? eventOn(one, eventClass, name));
}

/** The rule for commands whose event has the name of the command. */
function rulesByCommandName(
  rule: typeof replaces,
  eventClass: EventClass,
  commands: string,
): Record<string, EventRule> {
  return Object.fromEntries(commands.split(' ').map((name) => [name, rule(eventClass, name.toLowerCase())]));
}

function sameRule(commands: string, rule: EventRule): Record<string, EventRule> {
  return Object.fromEntries(commands.split(' ').map((name) => [name, rule]));
}

const setsString: EventRule = (written, args) => {
  const keepsExpiry = args.slice(2).some((option) => toKeyword(option) === 'KEEPTTL');
  const expiring = written.filter(({ after }) => !keepsExpiry && after !== null && after.expiresAtMs !== 0);
  return [...replaces('$', 'set')(written, args), ...expiring.map((one) => eventOn(one, 'g', 'expire'))];
};

const changesExpiry: EventRule = (written) =>
  written.flatMap((one) => {
    const { before, after } = one;
    if (after === null) return deletion(one);
    if (after.expiresAtMs !== 0) return [eventOn(one, 'g', 'expire')];
    return before?.expiresAtMs === 0 ? [] : [eventOn(one, 'g', 'persist')];
  });

function relocates(verb: 'rename' | 'move'): EventRule {
  return (written) => [
    ...written.filter(({ after }) => after === null).map((one) => eventOn(one, 'g', `${verb}_from`)),
    ...written.filter(({ after }) => after !== null).map((one) => eventOn(one, 'g', `${verb}_to`)),
  ];
}

/** Applies a rule only to the key that an argument names. */
function onArgument(at: number, rule: EventRule): EventRule {
  return (written, args) =>
    rule(
      written.filter(({ key }) => key.equals(args[at] ?? none)),
      args,
    );
}

function both(first: EventRule, second: EventRule): EventRule {
  return (written, args) => [...first(written, args), ...second(written, args)];
}

function movesElement(pop: Name, push: Name): EventRule {
  return both(onArgument(1, changes('l', push)), onArgument(0, changes('l', pop)));
}

const listEnd = (text: Buffer | undefined): string => (toKeyword(text) === 'LEFT' ? 'l' : 'r');

/** Returns the argument after `numkeys key [key ...]`, which starts at `at`. */
function afterKeys(args: Request, at: number): Buffer | undefined {
  return args[at + 1 + Number(args[at]?.toString('latin1'))];
}

const addsEntry: EventRule = (written) =>
  written.flatMap((one) => {
    const hasGrown = collectionSize(one.after) > collectionSize(one.before);
    return [eventOn(one, 't', 'xadd'), ...(hasGrown ? [] : [eventOn(one, 't', 'xtrim')])];
  });

/** The options of ZADD precede its first score. */
function nameOfZadd(args: Request): string {
  const words = args.slice(1, 8).map(toKeyword);
  const end = words.findIndex((word) => !/^(NX|XX|GT|LT|CH|INCR)$/.test(word));
  return words.slice(0, end).includes('INCR') ? 'zincr' : 'zadd';
}

const noEvents: EventRule = () => [];

/** The rule of every command that writes. The names and classes of the events are those of Redis. */
export const eventRules: Readonly<Record<string, EventRule>> = {
  ...sameRule('DEL UNLINK GETDEL', (written) => written.flatMap(deletion)),
  ...sameRule('EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST GETEX', changesExpiry),
  ...sameRule('RENAME RENAMENX', relocates('rename')),
  MOVE: relocates('move'),
  COPY: replaces('g', 'copy_to'),
  ...sameRule('RESTORE RESTORE-ASKING', replaces('g', 'restore')),

  SET: setsString,
  ...sameRule('SETEX PSETEX', (written) => setsString(written, [])),
  ...sameRule('SETNX GETSET MSET MSETNX BITOP', replaces('$', 'set')),
  ...sameRule('INCR DECR INCRBY DECRBY', changes('$', 'incrby')),
  ...rulesByCommandName(changes, '$', 'SETRANGE APPEND INCRBYFLOAT'),
  ...sameRule('SETBIT BITFIELD', changes('$', 'setbit')),
  ...sameRule('PFADD PFMERGE', changes('$', 'pfadd')),

  ...sameRule('HSET HMSET HSETNX', changes('h', 'hset')),
  ...rulesByCommandName(changes, 'h', 'HDEL HINCRBY HINCRBYFLOAT'),

  ...sameRule('LPUSH LPUSHX', changes('l', 'lpush')),
  ...sameRule('RPUSH RPUSHX', changes('l', 'rpush')),
  ...sameRule('LPOP BLPOP', resizes('l', 'lpop')),
  ...sameRule('RPOP BRPOP', resizes('l', 'rpop')),
  LMPOP: changes('l', (args) => `${listEnd(afterKeys(args, 0))}pop`),
  BLMPOP: changes('l', (args) => `${listEnd(afterKeys(args, 1))}pop`),
  ...sameRule(
    'LMOVE BLMOVE',
    movesElement(
      (args) => `${listEnd(args[2])}pop`,
      (args) => `${listEnd(args[3])}push`,
    ),
  ),
  ...sameRule('RPOPLPUSH BRPOPLPUSH', movesElement('rpop', 'lpush')),
  ...rulesByCommandName(changes, 'l', 'LSET LTRIM LINSERT LREM'),
  SORT: replaces('l', 'sortstore'),

  ...rulesByCommandName(resizes, 's', 'SADD SREM SPOP'),
  SMOVE: both(onArgument(0, resizes('s', 'srem')), onArgument(1, resizes('s', 'sadd'))),
  ...rulesByCommandName(replaces, 's', 'SINTERSTORE SUNIONSTORE SDIFFSTORE'),

  ZADD: changes('z', nameOfZadd),
  ZINCRBY: changes('z', 'zincr'),
  ...rulesByCommandName(changes, 'z', 'ZREM ZREMRANGEBYRANK ZREMRANGEBYSCORE ZREMRANGEBYLEX'),
  ...sameRule('ZPOPMIN BZPOPMIN', resizes('z', 'zpopmin')),
  ...sameRule('ZPOPMAX BZPOPMAX', resizes('z', 'zpopmax')),
  ZMPOP: changes('z', (args) => `zpop${toKeyword(afterKeys(args, 0)).toLowerCase()}`),
  BZMPOP: changes('z', (args) => `zpop${toKeyword(afterKeys(args, 1)).toLowerCase()}`),
  ...rulesByCommandName(replaces, 'z', 'ZUNIONSTORE ZINTERSTORE ZDIFFSTORE ZRANGESTORE GEOSEARCHSTORE'),
  GEOADD: changes('z', 'zadd'),
  ...sameRule('GEORADIUS GEORADIUSBYMEMBER', replaces('z', 'georadiusstore')),

  XADD: addsEntry,
  ...rulesByCommandName(changes, 't', 'XDEL XTRIM XSETID'),
  XGROUP: changes('t', (args) => `xgroup-${toKeyword(args[0]).toLowerCase()}`),
  ...sameRule('XREADGROUP XACK XCLAIM XAUTOCLAIM', noEvents),
};

/** Returns the events of a command that has succeeded. */
export function listEvents(rule: EventRule, written: readonly WrittenKey[], args: Request): KeyEvent[] {
  const changed = written.filter(({ before, after }) => before !== null || after !== null);
  const created = changed.filter(({ before }) => before === null).map((one) => eventOn(one, 'n', 'new'));
  return [...created, ...rule(changed, args)];
}
