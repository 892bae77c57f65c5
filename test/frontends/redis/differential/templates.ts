import type { Command } from './resp_client.js';

/**
 * The commands of the differential test, by family. grammar.ts describes the syntax, and arguments.ts defines
 * the placeholders, except for these:
 *
 * - `<key>` is a key of the family, or sometimes of another one. `<same>` repeats the first key.
 * - `<keys>` is a number followed by that many keys, and `<weights>` has one weight for each of them.
 * - `<lua:NAME>` is one of the `scripts`.
 *
 * Commands that are separated by `;` stay together.
 */
export interface Family {
  /** Returns the commands that create a key with these members. */
  readonly fill: (key: string, members: readonly string[]) => Command[];
  /** Commands that run on each key after it was filled. */
  readonly prepare?: readonly string[];
  readonly templates: readonly string[];
}

/** Fills a key with one command, which has the given words for each member. */
function filling(name: string, wordsFor: (member: string, at: number) => readonly (string | number)[]): Family['fill'] {
  return (key, members) => [[name, key, ...members.flatMap(wordsFor).map(String)]];
}
const fillStream: Family['fill'] = (key, members) => members.map((member, at) => ['XADD', key, `${at}-1`, 'f', member]);

const expiry = 'EX <seconds> | PX <milliseconds> | EXAT <unixSeconds> | PXAT <unixMilliseconds>';
const side = '(LEFT | RIGHT)';
const limit = '[LIMIT <index> <index>]';
const scan = '<cursor> [MATCH <pattern>] [COUNT <count>]';
const combining = '[WEIGHTS <weights>] [AGGREGATE (SUM | MIN | MAX)]';
const trimming = '(MAXLEN [=] <count> | MINID [=] <id>)';
const point = '<longitude> <latitude>';
const area = `(FROMMEMBER <member> | FROMLONLAT ${point}) (BYRADIUS <distance> | BYBOX <distance> <distance>) <unit>`;
const nearest = '[(ASC | DESC) [COUNT <count>]]';
const details = '[WITHCOORD] [WITHDIST] [WITHHASH]';

/** These apply to the keys of every family. */
export const genericTemplates: readonly string[] = [
  '(DEL | UNLINK) (<key>)+',
  '(EXISTS | TOUCH) (<key>)+',
  '(TYPE | PERSIST | TTL | PTTL) <key>',
  '(RENAME | RENAMENX) <key> <key>',
  'COPY <key> <key> [DB <database>] [REPLACE]',
  'MOVE <key> <database>',
  '(EXPIRE <key> <seconds> | PEXPIRE <key> <milliseconds>) [(NX | XX | GT | LT)+]',
  '(EXPIREAT <key> <unixSeconds> | PEXPIREAT <key> <unixMilliseconds>) [NX | XX | GT | LT]',
  'PEXPIREAT <key> <unixMilliseconds> ; (EXPIRETIME | PEXPIRETIME) <same>',
  '(KEYS <pattern> | DBSIZE | RANDOMKEY | SELECT <database>)',
  `SCAN ${scan} [TYPE (list | ZSET)]`,
  '(DUMP <key> | RESTORE <key> 0 <value> [REPLACE])',
  'EVAL <lua:dumpAndRestore> 2 <key> <key> (0 | <milliseconds>) [REPLACE]',
];

export const families: Readonly<Record<string, Family>> = {
  string: {
    fill: (key, { length }) => [['SET', key, '1234567'.repeat(Math.ceil(length / 8))]],
    templates: [
      `SET <key> <value> [NX | XX] [GET] [${expiry} | KEEPTTL]`,
      'SET <key> <value> (NX | XX | GET | KEEPTTL | EX <seconds>)+',
      '(SETNX | GETSET | APPEND) <key> <value>',
      '(SETEX <key> <seconds> | PSETEX <key> <milliseconds>) <value>',
      '(GET | GETDEL | STRLEN | INCR | DECR) <key>',
      `GETEX <key> [${expiry} | PERSIST]`,
      '(GETRANGE | SUBSTR) <key> <index> <index>',
      'SETRANGE <key> <offset> <value>',
      'MGET (<key>)+',
      '(MSET | MSETNX) (<key> <value>)+',
      '(INCRBY | DECRBY) <key> <integer>',
      'INCRBYFLOAT <key> <increment>',
      'LCS <key> <key> [LEN] [IDX] [MINMATCHLEN <integer>] [WITHMATCHLEN]',
    ],
  },
  bitmap: {
    fill: (key, members) => [['SET', key, members.map((_, at) => String.fromCharCode((at * 37) % 256)).join('')]],
    templates: [
      'SETBIT <key> <offset> <bit>',
      'GETBIT <key> <offset>',
      'BITCOUNT <key> [<index> <index> [BYTE | BIT]]',
      'BITPOS <key> <bit> [<index> [<index> [BYTE | BIT]]]',
      'BITOP (AND | OR | XOR | NOT) <key> (<key>)+',
      'BITFIELD <key> ([OVERFLOW (WRAP | SAT | FAIL)] (SET | INCRBY) <bitType> <bitOffset> <integer>)+',
      '(BITFIELD | BITFIELD_RO) <key> (GET <bitType> <bitOffset>)+',
    ],
  },
  hyperloglog: {
    fill: filling('PFADD', (member) => [member]),
    templates: ['PFADD <key> [(<member>)+ | <members>]', 'PFCOUNT (<key>)+', 'PFMERGE (<key>)+'],
  },
  hash: {
    fill: filling('HSET', (member, at) => [member, at]),
    templates: [
      '(HSET | HMSET) <key> ((<member> <value>)+ | <fields>)',
      'HSETNX <key> <member> <value>',
      '(HGET | HEXISTS | HSTRLEN) <key> <member>',
      '(HMGET | HDEL) <key> ((<member>)+ | <members>)',
      '(HGETALL | HKEYS | HVALS | HLEN) <key>',
      'HINCRBY <key> <member> <integer>',
      'HINCRBYFLOAT <key> <member> <increment>',
      'HRANDFIELD <key> [<draws> [WITHVALUES]]',
      `HSCAN <key> ${scan} [NOVALUES]`,
    ],
  },
  list: {
    fill: filling('RPUSH', (member, at) => [at % 3 === 0 ? 'm00001' : member]),
    templates: [
      '(LPUSH | RPUSH | LPUSHX | RPUSHX) <key> ((<member>)+ | <members>)',
      '(LPOP | RPOP) <key> [<count>]',
      '(BLPOP | BRPOP) (<key>)+ <timeout>',
      `(LMPOP | BLMPOP <timeout>) <keys> ${side} [COUNT <count>]`,
      `(LMOVE <key> <key> ${side} ${side} | RPOPLPUSH <key> <key>)`,
      `(BLMOVE <key> <key> ${side} ${side} | BRPOPLPUSH <key> <key>) <timeout>`,
      '(LLEN <key> | LINDEX <key> <index>)',
      '(LRANGE | LTRIM) <key> <index> <index>',
      'LPOS <key> <member> [RANK <index>] [COUNT <count>] [MAXLEN <count>]',
      '(LSET | LREM) <key> <index> <member>',
      'LINSERT <key> (BEFORE | AFTER) <member> <member>',
      `(SORT | SORT_RO) <key> ${limit} [GET #] [ASC | DESC] [ALPHA]`,
      // Without sorting, the order of a set is unspecified, so the key must be a list.
      `RPUSH unsorted <members> ; SORT unsorted BY nosort ${limit} [DESC] ; DEL unsorted`,
      'SORT <key> [DESC] ALPHA STORE <key>',
    ],
  },
  set: {
    fill: filling('SADD', (member) => [member]),
    templates: [
      '(SADD | SREM | SMISMEMBER) <key> ((<member>)+ | <members>)',
      'SADD <key> (<member>)+',
      '(SMEMBERS <key> | SCARD <key> | SISMEMBER <key> <member>)',
      'SMOVE <key> <key> <member>',
      '(SINTER | SUNION | SDIFF) (<key>)+',
      '(SINTERSTORE | SUNIONSTORE | SDIFFSTORE) <key> (<key>)+',
      'SINTERCARD <keys> [LIMIT <count>]',
      'SRANDMEMBER <key> [<draws>]',
      // The servers pop different members, so the rest of the set is discarded.
      'SPOP <key> [<count>] ; SCARD <same> ; DEL <same>',
      `SSCAN <key> ${scan}`,
      `SORT <key> ${limit} [DESC] [ALPHA]`,
    ],
  },
  zset: {
    fill: filling('ZADD', (member, at) => [at >> 1, member]),
    templates: [
      'ZADD <key> [NX | XX] [GT | LT] [CH] ((<score> <member>)+ | <scoredMembers>)',
      'ZADD <key> [(NX | XX | GT | LT | CH | INCR)+] <score> <member>',
      'ZINCRBY <key> <score> <member>',
      '(ZREM | ZMSCORE) <key> ((<member>)+ | <members>)',
      '(ZCARD <key> | ZSCORE <key> <member>)',
      '(ZRANK | ZREVRANK) <key> <member> [WITHSCORE]',
      '(ZCOUNT | ZREMRANGEBYSCORE) <key> <scoreBound> <scoreBound>',
      '(ZRANGE <key> <index> <index> [REV] | ZREVRANGE <key> <index> <index>) [WITHSCORES]',
      `ZRANGE <key> <scoreBound> <scoreBound> BYSCORE [REV] ${limit} [WITHSCORES]`,
      `(ZRANGEBYSCORE | ZREVRANGEBYSCORE) <key> <scoreBound> <scoreBound> [WITHSCORES] ${limit}`,
      `ZRANGESTORE <key> <key> (<index> <index> | <scoreBound> <scoreBound> BYSCORE ${limit}) [REV]`,
      'ZREMRANGEBYRANK <key> <index> <index>',
      '(ZPOPMIN | ZPOPMAX) <key> [<count>]',
      '(BZPOPMIN | BZPOPMAX) (<key>)+ <timeout>',
      '(ZMPOP | BZMPOP <timeout>) <keys> (MIN | MAX) [COUNT <count>]',
      `((ZUNION | ZINTER) <keys> ${combining} | ZDIFF <keys>) [WITHSCORES]`,
      `((ZUNIONSTORE | ZINTERSTORE) <key> <keys> ${combining} | ZDIFFSTORE <key> <keys>)`,
      'ZINTERCARD <keys> [LIMIT <count>]',
      'ZRANDMEMBER <key> [<draws> [WITHSCORES]]',
      `ZSCAN <key> ${scan} [NOSCORES]`,
      `SORT <key> ${limit} [DESC] ALPHA`,
      `ZRANGESTORE unsorted <key> 0 -1 ; SORT unsorted BY nosort ${limit} [DESC] ; DEL unsorted`,
    ],
  },
  // Ranges by name are only specified for members that have the same score.
  lexical: {
    fill: filling('ZADD', (member) => [0, member]),
    templates: [
      'ZADD <key> (0 <member>)+',
      '(ZLEXCOUNT | ZREMRANGEBYLEX) <key> <nameBound> <nameBound>',
      `(ZRANGEBYLEX | ZREVRANGEBYLEX) <key> <nameBound> <nameBound> ${limit}`,
      `(ZRANGE | ZRANGESTORE <key>) <key> <nameBound> <nameBound> BYLEX [REV] ${limit}`,
    ],
  },
  geo: {
    fill: filling('GEOADD', (member, at) => [10 + ((at * 0.6180339) % 5), 40 + ((at * at * 0.4142135) % 5), member]),
    templates: [
      `GEOADD <key> [NX | XX] [CH] (${point} <member>)+`,
      '(GEOPOS | GEOHASH) <key> [(<member>)+]',
      'GEODIST <key> <member> <member> [<unit>]',
      `GEOSEARCH <key> ${area} ${nearest} ${details}`,
      `GEOSEARCHSTORE <key> <key> ${area} ${nearest}`,
      `GEOSEARCHSTORE distances <key> ${area} STOREDIST ; ZRANGE distances 0 -1 ; DEL distances`,
      `(GEORADIUS | GEORADIUS_RO) <key> ${point} <distance> <unit> ${details} ${nearest}`,
      `(GEORADIUSBYMEMBER | GEORADIUSBYMEMBER_RO) <key> <member> <distance> <unit> ${nearest} [STORE <key>]`,
    ],
  },
  stream: {
    fill: fillStream,
    templates: [
      `XADD <key> [NOMKSTREAM] [${trimming}] <newId> (<member> <value>)+`,
      'XLEN <key>',
      '(XRANGE | XREVRANGE) <key> <idBound> <idBound> [COUNT <count>]',
      'XDEL <key> (<id>)+',
      `XTRIM <key> ${trimming}`,
      'XREAD [COUNT <count>] [BLOCK <timeoutMs>] STREAMS (<key> (<id> | $) | <key> <key> <id> <id>)',
      'XSETID <key> <id> [ENTRIESADDED <count>] [MAXDELETEDID <id>]',
      'XINFO STREAM <key>',
    ],
  },
  group: {
    fill: fillStream,
    prepare: ['XGROUP CREATE <same> g1 0', 'XREADGROUP GROUP g1 c1 COUNT <count> STREAMS <same> >'],
    templates: [
      `XADD <key> [${trimming}] <newId> <member> <value>`,
      `(XDEL <key> (<id>)+ | XTRIM <key> ${trimming})`,
      'XGROUP (CREATE <key> <group> (<id> | $) [MKSTREAM] | SETID <key> <group> (<id> | $)) [ENTRIESREAD <count>]',
      'XGROUP (DESTROY <key> <group> | (CREATECONSUMER | DELCONSUMER) <key> <group> <consumer>)',
      'XREADGROUP GROUP <group> <consumer> [COUNT <count>] [BLOCK <timeoutMs>] [NOACK] STREAMS <key> >',
      'XREADGROUP GROUP <group> <consumer> [COUNT <count>] STREAMS (<key> <id> | <key> <key> > <id>)',
      'XACK <key> <group> (<id>)+',
      'XPENDING <key> <group> [[IDLE <idle>] <idBound> <idBound> <count> [<consumer>]]',
      'XPENDING <key> <group> - + <count>',
      'XCLAIM <key> <group> <consumer> <idle> (<id>)+ [RETRYCOUNT <integer>] [FORCE] [JUSTID] [LASTID <id>]',
      'XAUTOCLAIM <key> <group> <consumer> <idle> <idBound> [COUNT <count>] [JUSTID]',
      'XINFO (GROUPS <key> | CONSUMERS <key> <group> | STREAM <key> [FULL [COUNT <count>]])',
    ],
  },
  lua: {
    fill: (key) => [['SET', key, '1']],
    templates: [
      'EVAL (<lua:json> | <lua:messagePack>) 0 <json>',
      'EVAL <lua:struct> 0 <structFormat> <number> <number>',
      'EVAL (<lua:bit> | <lua:numbers>) 0 <number> <number>',
      'EVAL <lua:numberArgument> 1 <key> <number>',
      'EVAL <lua:replies> 0 <value>',
      '(EVAL | EVAL_RO) <lua:arguments> (<keys> | <integer>) [(<value>)+]',
    ],
  },
};

export const scripts: Readonly<Record<string, string>> = {
  dumpAndRestore:
    "local d = redis.call('DUMP', KEYS[1]) return d and redis.pcall('RESTORE', KEYS[2], ARGV[1], d, unpack(ARGV, 2))",
  json: 'local ok, v = pcall(cjson.decode, ARGV[1]) return ok and cjson.encode(v)',
  messagePack:
    'local ok, v = pcall(cjson.decode, ARGV[1]) ' +
    'return ok and {cmsgpack.pack(v), cjson.encode({cmsgpack.unpack(cmsgpack.pack(v))})}',
  struct:
    'local ok, s = pcall(struct.pack, ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3])) ' +
    'return ok and {s, cjson.encode({pcall(struct.unpack, ARGV[1], s) and struct.unpack(ARGV[1], s)})}',
  bit:
    'local a, b = tonumber(ARGV[1]), tonumber(ARGV[2]) ' +
    'return {bit.band(a, b), bit.bor(a, b), bit.bxor(a, b), bit.bnot(a), bit.lshift(a, b), bit.rshift(a, b), ' +
    'bit.arshift(a, b), bit.rol(a, b), bit.bswap(a), bit.tobit(a), bit.tohex(a), bit.band(ARGV[1], 255)}',
  numbers:
    'local a, b = tonumber(ARGV[1]), tonumber(ARGV[2]) ' +
    "return {a, tostring(a * b), {double = a + b}, string.format('%.3f %g', a, b), cjson.encode(a - b)}",
  numberArgument: "redis.call('SET', KEYS[1], tonumber(ARGV[1])) return redis.call('GET', KEYS[1])",
  replies:
    'local a = ARGV[1] return {true, false, redis.sha1hex(a), {map = {[a] = 1}}, {set = {[a] = true}}, ' +
    "redis.status_reply('fine'), redis.error_reply('MY error'), {1, nil, 2}}",
  arguments: 'return {KEYS, ARGV}',
};
