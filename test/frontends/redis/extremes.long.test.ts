import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { Prng } from '../../../src/base/prng.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { sessionCommands } from '../../../src/frontends/redis/commands/session.js';
import { firstSeed } from '../../support/seeds.js';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

/**
 * Sends random commands with extreme arguments. Each must get a reply, the replies must stay in order, and
 * none may report an internal error. To use another seed: `SEED=7 node
 * dist/test/frontends/redis/extremes.long.test.js`.
 */
const seed = firstSeed;
const batches = 80;

/** One key of each type. They are recreated before each batch, so that most commands find data. */
const made = [
  'SET string 12',
  'RPUSH list 1 2 3 2 1',
  'HSET hash 1 a 2 b',
  'SADD set 1 2 3',
  'ZADD zset 1 1 2 2 3 a',
  'XADD stream * 1 2',
];
/** For each collection, the command that returns its size and commands that must list as many elements. */
const sizes = [
  ['LLEN list', 'LRANGE list 0 -1'],
  ['HLEN hash', 'HKEYS hash'],
  ['SCARD set', 'SMEMBERS set'],
  ['ZCARD zset', 'ZRANGE zset 0 -1', 'ZRANDMEMBER zset 9999'],
  ['XLEN stream', 'XRANGE stream - +'],
];

const keys = ['string', 'list', 'hash', 'set', 'zset', 'stream', 'none', '', 'k'.repeat(4_092), 'k'.repeat(9_000)];
const numbers =
  '0 1 2 3 -1 -2 -0 007 1.5 -1e-320 1e308 inf -inf nan 4096 1048576 2147483648 -4294967296 9007199254740993 ' +
  '9223372036854775807 -9223372036854775808 18446744073709551615 18446744073709551616';
const words =
  'a * - + ( [a (1 (a [ # ~ = $ 0-0 1-* 18446744073709551615-18446744073709551615 (18446744073709551615 ' +
  'NX XX GT LT CH INCR GET EX PX KEEPTTL PERSIST COUNT MATCH LIMIT RANK MAXLEN MINID BEFORE AFTER LEFT RIGHT MIN MAX ' +
  'WITHSCORES WITHSCORE WITHVALUES BYSCORE BYLEX REV STORE BY ALPHA DESC WEIGHTS AGGREGATE SUM REPLACE STREAMS BLOCK ' +
  'NOMKSTREAM USAGE ENCODING LOAD EXISTS INFO LIST';
const odd = ['', '\r\n', '\0', '*'.repeat(3_000), `${'1'.repeat(200_000)}x`, 'return redis.call(KEYS[1], ARGV[1])'];
const values = [keys, numbers.split(' '), numbers.split(' '), words.split(' '), words.split(' '), odd];

/** These commands end the connection or the transaction, or have several replies. */
const leftOut = /^(QUIT|RESET|DISCARD|EXEC|MULTI|[PS]?(UN)?SUBSCRIBE)$/;
const scripting = { EVAL: { arity: -3 }, EVALSHA_RO: { arity: -3 }, FCALL: { arity: -3 } };
const alone = { ...sessionCommands, ...commands, ...scripting };

function randomCommand(random: Prng, table: Readonly<Record<string, { readonly arity: number }>>): string[] {
  const one = <T>(list: readonly T[]): T => must(list[random.int(0, list.length - 1)], 'there is one');
  const [name, { arity }] = one(Object.entries(table).filter(([name]) => !leftOut.test(name)));
  const given = Math.abs(arity) - 1 + (arity < 0 ? random.int(0, 5) : 0);
  return [name, ...Array.from({ length: given }, (_, at) => one(at === 0 && random.chance(0.8) ? keys : one(values)))];
}

/** Returns one command or a short transaction. It is short because one rejected command aborts it. */
function randomCommands(random: Prng): string[][] {
  if (random.chance(0.3)) {
    return [['MULTI'], randomCommand(random, commands), randomCommand(random, commands), ['EXEC']];
  }
  const command = randomCommand(random, alone);
  // Outside a transaction, a blocking command could wait forever.
  return commands[command[0] ?? '']?.waiting === undefined ? [command] : [];
}

t.test('extreme arguments break neither the store nor the connection', async (t) => {
  const random = new Prng(seed);
  const client = new WireClient((await redisFor(t)).ports[0] ?? 0);
  t.teardown(() => client.close());
  /** Returns the number at the start of a reply, which is an integer or the length of an array. */
  const countOf = async (line: string): Promise<string> => {
    const reply = await client.call(...line.split(' '));
    return reply.startsWith('-') ? 'another type' : (reply.slice(1).split(' ', 1)[0] ?? '');
  };
  for (let batch = 0; batch < batches; batch++) {
    for (const line of made) await client.call(...line.split(' '));
    const sent = Array.from({ length: 20 }, () => randomCommands(random)).flat();
    for (const command of sent) client.send(...command);
    const shown = { seed, batch, sent: sent.map((command) => command.map((word) => word.slice(0, 40)).join(' ')) };
    for (let answered = 0; answered < sent.length; answered++) {
      const reply = await client.next();
      if (reply.includes('internal error')) t.fail(reply.slice(0, 200), shown);
    }
    const mark = String(1_000 + batch);
    t.equal(await client.call('PING', mark), `$4 ${mark}`, 'answers are in step', shown);
    for (const [size = '', ...lists] of sizes) {
      const expected = await countOf(size);
      for (const list of lists) t.equal(await countOf(list), expected, `${list} has what ${size} says`, shown);
    }
  }
});
