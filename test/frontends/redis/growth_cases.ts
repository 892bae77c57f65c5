/** The commands whose rows growth.test.ts counts. */

export type CommandLine = readonly [name: string, ...args: (string | number)[]];

interface GrowthCase {
  readonly name: string;
  /**
   * Returns the commands of one call on a collection of `size` elements. `at` is the index of an element, and
   * differs between calls. Together, the commands leave the size of the collection unchanged.
   */
  readonly commands: (key: string, at: number, size: number) => readonly CommandLine[];
}

interface GrowthFamily {
  /** Returns the commands that add the elements with these indexes. */
  readonly fill: (key: string, indexes: readonly number[]) => readonly CommandLine[];
  readonly cases: readonly GrowthCase[];
}

const member = (at: number): string => `member:${String(at).padStart(8, '0')}`;
const one = (name: string, command: (...call: Parameters<GrowthCase['commands']>) => CommandLine): GrowthCase => ({
  name,
  commands: (...call) => [command(...call)],
});

/** Redis documents all of these as O(1) or O(log n) in the size of the collection. */
export const growthFamilies = {
  zset: {
    fill: (key, indexes) => [['ZADD', key, ...indexes.flatMap((at) => [at, member(at)])]],
    cases: [
      one('ZRANK', (key, at) => ['ZRANK', key, member(at)]),
      one('ZREVRANK', (key, at) => ['ZREVRANK', key, member(at)]),
      one('ZSCORE', (key, at) => ['ZSCORE', key, member(at)]),
      one('ZRANGE of 10', (key, at) => ['ZRANGE', key, at, at + 9]),
      one('ZRANGEBYSCORE LIMIT', (key, at) => ['ZRANGEBYSCORE', key, 5, '+inf', 'LIMIT', at, 10]),
      one('ZCOUNT', (key, at, size) => ['ZCOUNT', key, at >> 1, (at + size) >> 1]),
      one('ZRANDMEMBER', (key) => ['ZRANDMEMBER', key]),
      one('ZSCAN', (key, at, size) => ['ZSCAN', key, Math.floor((at / size) * 2 ** 32)]),
      one('ZINCRBY', (key, at) => ['ZINCRBY', key, 0.001, member(at)]),
      {
        name: 'ZADD, ZREMRANGEBYRANK',
        commands: (key, at) => [
          ['ZADD', key, at - 0.5, 'added'],
          ['ZREMRANGEBYRANK', key, at, at],
        ],
      },
      {
        name: 'ZADD, ZPOPMIN',
        commands: (key, at, size) => [
          ['ZADD', key, size + at, `added:${at}`],
          ['ZPOPMIN', key],
        ],
      },
    ],
  },
  lex: {
    fill: (key, indexes) => [['ZADD', key, ...indexes.flatMap((at) => [0, member(at)])]],
    cases: [
      one('ZLEXCOUNT', (key, at) => ['ZLEXCOUNT', key, '-', `[${member(at)}`]),
      one('ZREVRANGEBYLEX LIMIT', (key, at) => ['ZREVRANGEBYLEX', key, '+', '-', 'LIMIT', at, 10]),
    ],
  },
  list: {
    fill: (key, indexes) => [['RPUSH', key, ...indexes.map(member)]],
    cases: [
      one('LINDEX', (key, at) => ['LINDEX', key, at]),
      one('LRANGE of 10', (key, at) => ['LRANGE', key, at, at + 9]),
      one('LSET', (key, at) => ['LSET', key, at, member(at)]),
      one('LPOS near the head', (key) => ['LPOS', key, member(5)]),
      {
        name: 'LINSERT, LREM near the head',
        commands: (key) => [
          ['LINSERT', key, 'BEFORE', member(5), 'added'],
          ['LREM', key, 1, 'added'],
        ],
      },
      {
        name: 'LPUSH, LTRIM',
        commands: (key, at, size) => [
          ['LPUSH', key, member(at)],
          ['LTRIM', key, 0, size - 1],
        ],
      },
      {
        name: 'RPUSH, LPOP',
        commands: (key, at) => [
          ['RPUSH', key, member(at)],
          ['LPOP', key],
        ],
      },
    ],
  },
  set: {
    fill: (key, indexes) => [['SADD', key, ...indexes.map(member)]],
    cases: [
      one('SISMEMBER', (key, at) => ['SISMEMBER', key, member(at)]),
      one('SRANDMEMBER', (key) => ['SRANDMEMBER', key]),
      {
        name: 'SADD, SINTER with a small set',
        commands: (key) => [
          ['SADD', `{${key}}small`, member(5)],
          ['SINTER', key, `{${key}}small`],
        ],
      },
      {
        name: 'SADD, SPOP',
        commands: (key, at) => [
          ['SADD', key, `added:${at}`],
          ['SPOP', key],
        ],
      },
    ],
  },
  hash: {
    fill: (key, indexes) => [['HSET', key, ...indexes.flatMap((at) => [member(at), at])]],
    cases: [
      one('HGET', (key, at) => ['HGET', key, member(at)]),
      one('HINCRBY', (key, at) => ['HINCRBY', key, member(at), 1]),
      one('HRANDFIELD', (key) => ['HRANDFIELD', key]),
      one('HSCAN', (key, at, size) => ['HSCAN', key, Math.floor((at / size) * 2 ** 32)]),
    ],
  },
  stream: {
    fill: (key, indexes) => indexes.map((at) => ['XADD', key, `${at + 1}-0`, 'field', at]),
    cases: [
      one('XRANGE of 10', (key, at) => ['XRANGE', key, at, '+', 'COUNT', 10]),
      one('XADD MAXLEN', (key, at, size) => ['XADD', key, 'MAXLEN', size, '*', 'field', at]),
    ],
  },
  string: {
    fill: (key, indexes) => indexes.map((at) => ['SET', `${key}:${at}`, at]),
    cases: [one('GET', (key, at) => ['GET', `${key}:${at}`]), one('INCR', (key, at) => ['INCR', `${key}:${at}`])],
  },
} as const satisfies Readonly<Record<string, GrowthFamily>>;

/** Returns the index of the element for a call. Multiples of the golden ratio spread evenly at every size. */
export function elementFor(call: number, size: number): number {
  return Math.floor(((call * 0.618_033_988_75) % 1) * size);
}
