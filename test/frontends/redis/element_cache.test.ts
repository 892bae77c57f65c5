import t from 'tap';
import { must } from '../../../src/base/assert.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { Prng } from '../../../src/base/prng.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { Keys } from '../../../src/frontends/redis/data/keys.js';
import { RetainedElements } from '../../../src/frontends/redis/data/retained_elements.js';
import { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import {
  readAheadValueBytesMax,
  retainedBytesMax,
  retainedBytesPerCollectionMax,
} from '../../../src/frontends/redis/limits.js';
import { RedisError } from '../../../src/frontends/redis/protocol/reply.js';
import { pick } from './differential/grammar.js';
import { MemoryRows } from './memory_rows.js';
import { rounds } from '../../support/rounds.js';

const runtime = nodeRuntime();
const options = { discard: () => undefined };
const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

/** Runs commands in one transaction. `FAIL` before a command rolls it back. */
async function transact(rows: MemoryRows, lines: readonly string[], retained?: RetainedElements): Promise<string[]> {
  const tx = new RowTransaction(rows.transaction(), { ...options, retained });
  const replies: string[] = [];
  for (const line of lines) {
    const [name = '', ...args] = line.replace(/^FAIL /, '').split(' ');
    const words = args.map((arg) => Buffer.from(arg));
    const reply = await tx.runAtomically(async () => {
      const result = await must(commands[name], name).run(new Keys(tx, runtime, 0, 1), words, {
        authorize: () => undefined,
      });
      if (line.startsWith('FAIL')) throw new RedisError('ERR');
      return result;
    });
    replies.push(`${line.slice(0, 60)}: ${format(reply)}`);
  }
  await tx.flush();
  tx.finish(rows.revision);
  return replies;
}

function format(reply: unknown): string {
  if (typeof reply !== 'object' || reply === null || Buffer.isBuffer(reply)) return String(reply).slice(0, 20);
  return `[${Object.values(reply).map(format).join(' ')}]`;
}

const size = 600;
/** `#` is a number below the size, `%` a small number, `@` a value and `&` a growing number. */
const families: Readonly<Record<string, { readonly fill: string[]; readonly templates: string }>> = {
  list: {
    fill: [`RPUSH k ${range(size, Number).join(' ')}`],
    templates:
      'LPOP k,RPOP k,LPOP k %,RPOP k %,LPUSH k @,RPUSH k @,LREM k -1 #,LREM k 1 #,LRANGE k % #,LRANGE k -% -1,' +
      'LINDEX k #,LSET k % @,LINSERT k BEFORE # @,LPOS k #',
  },
  zset: {
    fill: [`ZADD k ${range(size, (at) => `${at} ${at}`).join(' ')}`],
    templates:
      'ZPOPMIN k,ZPOPMAX k %,ZADD k # #,ZADD k % #,ZREM k #,ZSCORE k #,ZRANK k #,ZRANGE k % #,ZREVRANGE k 0 %,' +
      'ZRANGEBYSCORE k # # LIMIT 0 %,ZREVRANGEBYSCORE k # #,ZREMRANGEBYRANK k % %',
  },
  hash: {
    fill: [`HSET k ${range(20, (at) => `${at} ${at}`).join(' ')}`],
    templates: 'HGET k %,HMGET k % #,HSET k % @,HSET k # @,HDEL k % %,HKEYS k,HGETALL k,HVALS k',
  },
  stream: {
    fill: range(size, (at) => `XADD k ${at + 1} f ${at}`),
    templates:
      'XADD k & f @,XADD k MAXLEN ~ 1 LIMIT 2 & f @,XDEL k #,XRANGE k - + COUNT %,XREVRANGE k # - COUNT %,XRANGE k # +',
  },
  group: {
    fill: [...range(12, (at) => `XADD k ${at + 1} f ${at}`), 'XGROUP CREATE k g 0'],
    templates:
      'XADD k & f @,XREADGROUP GROUP g c% COUNT 1 STREAMS k >,XREADGROUP GROUP g c% STREAMS k 0,XACK k g %,' +
      'XCLAIM k g c% 0 %,XAUTOCLAIM k g c% 0 % COUNT 1,XPENDING k g - + 9,XGROUP DELCONSUMER k g c%,XDEL k %,' +
      'XGROUP CREATECONSUMER k g c%,XGROUP SETID k g %,XINFO GROUPS k,XINFO CONSUMERS k g',
  },
  'new hash': {
    fill: [],
    templates: 'HSET k % @,HSET k % @ % @,HDEL k % %,HGETALL k,HGET k %,DEL k,COPY k j REPLACE,RENAME j k,EXPIRE k #',
  },
};

for (const [name, { fill, templates }] of Object.entries(families)) {
  t.test(`${name} commands have the same replies with cached and retained elements as without`, async (t) => {
    const filled = new MemoryRows();
    await transact(filled, fill);
    for (let seed = 1; seed <= rounds(4); seed++) {
      const random = new Prng(seed);
      let next = size;
      const values: Readonly<Record<string, () => string | number>> = {
        '#': () => random.int(1, size),
        '%': () => random.int(1, 12),
        '@': () => (random.chance(0.05) ? 'x'.repeat(readAheadValueBytesMax + 1) : random.int(1, size)),
        '&': () => ++next,
      };
      const lines = range(120, () => {
        const template = (random.chance(0.02) ? 'FAIL ' : '') + pick(random, templates.split(','));
        return template.replace(/[#%@&]/g, (sign) => String(values[sign]?.()));
      });
      const separate = filled.clone();
      const expected: string[] = [];
      for (const line of lines) expected.push(...(await transact(separate, [line])));
      t.strictSame(await transact(filled.clone(), lines), expected, `seed ${seed}`);
      const [shared, usual, other] = [filled.clone(), new RetainedElements(), new RetainedElements()];
      const found: string[] = [];
      while (found.length < lines.length) {
        const batch = lines.slice(found.length, found.length + random.int(1, 4));
        found.push(...(await transact(shared, batch, random.chance(0.8) ? usual : other)));
      }
      t.strictSame(found, expected, `seed ${seed}, in the batches of two stores`);
    }
  });
}

t.test('repeated scans at one end of a collection read ahead', async (t) => {
  const calls = 200;
  for (const [family, line] of [
    ['list', (at: number) => `LREM k 1 ${at}`],
    ['list', (at: number) => `LREM k -1 ${size - 1 - at}`],
    ['stream', (at: number) => `XTRIM k MAXLEN ${size - 1 - at}`],
    ['zset', () => 'ZPOPMIN k'],
    ['zset', (at: number) => `ZRANGEBYSCORE k -inf ${at - calls}`],
  ] as const) {
    const rows = new MemoryRows();
    await transact(rows, must(families[family], family).fill);
    const before = rows.counts.reads;
    await transact(rows, range(calls, line));
    const reads = rows.counts.reads - before;
    t.ok(reads <= 10, `${line(0)} took ${reads} reads`);
  }
});

t.test('a batch reads no element that earlier ones have retained, up to the limits', async (t) => {
  const [rows, retained] = [new MemoryRows(), new RetainedElements()];
  const readsElements = async (key: string): Promise<boolean> => {
    const before = rows.counts.reads;
    await transact(rows, [`HGETALL ${key}`], retained);
    return rows.counts.reads > before + 1;
  };
  const fill = (key: string, bytes: number): Promise<string[]> => {
    const fields = range(bytes / readAheadValueBytesMax, (at) => `${at} ${'x'.repeat(readAheadValueBytesMax)}`);
    return transact(rows, [`HSET ${key} ${fields.join(' ')}`], retained);
  };
  await transact(rows, ['HSET small a 1'], retained);
  await fill('large', retainedBytesPerCollectionMax);
  t.strictSame([await readsElements('small'), await readsElements('large')], [false, true]);
  const bytes = retainedBytesPerCollectionMax / 2;
  for (let at = 0; at < retainedBytesMax / bytes; at++) await fill(`other${at}`, bytes);
  t.strictSame([await readsElements('small'), await readsElements('small')], [true, false]);
});
