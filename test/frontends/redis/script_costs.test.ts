import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/base/node_runtime.js';
import { commands } from '../../../src/frontends/redis/commands/index.js';
import { type Commands, extractKeys } from '../../../src/frontends/redis/commands/command.js';
import { must } from '../../../src/base/assert.js';
import type { RowTransaction } from '../../../src/frontends/redis/data/row_transaction.js';
import { distinctSlots } from '../../../src/frontends/redis/data/rows.js';
import { callChannelBytes, scriptThreadsMax } from '../../../src/frontends/redis/limits.js';
import type { Reply } from '../../../src/frontends/redis/protocol/reply.js';
import { compilesQuickly, InlineScripts } from '../../../src/frontends/redis/scripts/inline_scripts.js';
import { toLuaList, type LuaValue, toLuaRecord } from '../../../src/frontends/redis/scripts/lua_value.js';
import { type ScriptHost, ScriptThreads } from '../../../src/frontends/redis/scripts/script_threads.js';
import { Scripts } from '../../../src/frontends/redis/scripts/scripts.js';
import { queuesFor } from './support.js';

/** Its clock stands still, so no script runs out of time however busy the machine is. */
const stoppedClock = Object.assign(Object.create(nodeRuntime()) as ReturnType<typeof nodeRuntime>, { nowMs: () => 0 });
const range = <T>(count: number, make: (at: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

const values: Readonly<Record<string, LuaValue>> = {
  nested: toLuaList([1.5, false, 'a\0\xff', toLuaList([]), toLuaRecord({ ok: 'OK' })]),
  large: 'x'.repeat(callChannelBytes),
};
const host: ScriptHost = {
  call: async ({ args: [name = '', first] }) =>
    name === 'fail' ? { ok: false, error: 'ERR no' } : { ok: true, value: name === 'echo' ? first : values[name] },
  log: () => undefined,
};

t.test('a script on the main thread has the same result as on a worker thread, or moves there', async (t) => {
  const threads = new ScriptThreads(stoppedClock);
  t.teardown(() => threads.close());
  const inline = new InlineScripts(stoppedClock);
  const scriptFor = (source: string): Parameters<typeof inline.run>[0] => ({ source, keys: ['k'], args: ['1', 'b'] });
  const staying = [
    '',
    'return KEYS, ARGV',
    "return {redis.call('nested'), #redis.call('large'), redis.pcall('fail').err, redis.call('nothing')}",
    "return #redis.call('echo', redis.call('large'))",
    "redis.setresp(3) local sum = 0 for at = 1, 200 do sum = sum + redis.call('echo', at) end return sum",
    "local all = {} table.insert(all, 'a') table.insert(all, 1, ('b'):rep(3)) return {table.remove(all), all}",
    "return {string.match('bull:mail:7', '.*:(.*)'), select(2, pcall(cjson.decode, '[1]'))}",
    'math.random() math.randomseed(7) return math.random(1000)',
    "string.len = nil rawset(_G, 'runs', (rawget(_G, 'runs') or 0) + 1) return runs",
  ];
  for (const source of staying) {
    // The third run starts from the image of the compiled script.
    for (let run = 0; run < 3; run++) {
      const expected = await threads.run(scriptFor(source), host);
      t.strictSame(
        [expected.outcome.ok, await inline.run(scriptFor(source), host, Infinity)],
        [true, expected],
        source,
      );
    }
  }
  const moving = [
    'return (',
    "redis.call('fail')",
    'return redis.pcall({})',
    "return pcall(redis.call, 'nested')",
    "return pcall(error, 'caught')",
    "return coroutine.wrap(function() return redis.call('nested') end)()",
    "return string.gsub('a', 'a', function() return redis.call('echo', 'b') end)",
    "redis.log(redis.LOG_NOTICE, 'text')",
    'while true do end',
    "return string.find(string.rep('a', 99), string.rep('a*', 99) .. 'b')",
    "return ('a'):rep(1e5):find(('a'):rep(200) .. 'b', 1, true)",
    "return string.rep('', 2e9)",
    'table.insert({}, -2e9, 1)',
    'table.sort({2, 1})',
    "return loadstring('return 1')",
    "local text = 'x' while true do text = text .. text end",
    'local all = {} all[1] = all return all',
  ];
  for (const source of moving) t.equal(await inline.run(scriptFor(source), host, Infinity), null, source);
  t.notOk(compilesQuickly(`return ${'a or '.repeat(10_000)}b`));
});

t.test('scripts that wait for a thread fail when the store closes', async (t) => {
  const threads = new ScriptThreads(stoppedClock);
  const runs = range(scriptThreadsMax + 2, () =>
    threads.run({ source: 'return 1', keys: [], args: [] }, host).catch(String),
  );
  await Promise.resolve();
  threads.close();
  for (const result of await Promise.all(runs)) t.match(result, /the store is shutting down/);
});

t.test('scripts of a job queue', async (t) => {
  const { queues, client } = await queuesFor(t);
  const threads = new ScriptThreads(stoppedClock);
  t.teardown(() => threads.close());
  const threadRuns = t.capture(threads, 'run', threads.run.bind(threads));
  const transactions = new Set<RowTransaction>();
  let waits = 0;
  const counting: Commands = Object.fromEntries(
    Object.entries(commands).map(([name, command]) => {
      const run: typeof command.run = async (keys, ...rest) => {
        const { roundTrips } = keys.tx;
        transactions.add(keys.tx);
        const reply = await command.run(keys, ...rest);
        if (keys.tx.roundTrips > roundTrips) waits++;
        return reply;
      };
      return [name, { ...command, run }];
    }),
  );
  const scripts = new Scripts(client, threads, stoppedClock, silentLogger, counting);
  const call = (name: string, ...words: (string | number)[]): Promise<Reply> => {
    const command = must({ ...commands, ...scripts.commands }[name], name);
    const args = words.map((word) => Buffer.from(String(word)));
    const keys = extractKeys(command, args);
    const scriptArgs = command.isScript === true ? args : undefined;
    const run = (found: Parameters<typeof command.run>[0]): Reply | Promise<Reply> =>
      command.run(found, args, { authorize: () => undefined });
    return new Promise((settle) =>
      queues.submit({ keys, slots: distinctSlots(keys), scriptArgs, isOrdered: true, run, settle }),
    );
  };
  const jobs = 60;
  const add = `
    local id = redis.call('INCR', KEYS[1])
    redis.call('HSET', 'job:' .. id, 'data', ARGV[1])
    return redis.call('LPUSH', KEYS[2], id)`;
  const finish = `
    redis.call('GET', KEYS[3] .. ':lock')
    redis.call('HINCRBY', KEYS[3], 'attempts', 1)
    redis.call('ZADD', KEYS[2], 0, ARGV[1])
    return redis.call('HGETALL', 'job:' .. redis.call('RPOP', KEYS[1]))[2]`;

  t.test('are batched, and wait for few round trips', async (t) => {
    await Promise.all(range(2 * jobs, (at) => call('EVAL', add, 2, 'id', 'waiting', `data ${at}`)));
    const finished = range(jobs, (at) => call('EVAL', finish, 3, 'waiting', 'done', `job:${jobs + at + 1}`, at));
    t.strictSame(
      (await Promise.all(finished)).map(String),
      range(jobs, (at) => `data ${at}`),
    );
    t.equal(await call('ZCARD', 'done'), jobs);
    t.ok(transactions.size <= 4, `${transactions.size} transactions`);
    t.ok(waits <= 20, `${waits} calls waited for a store`);
  });

  t.test('are applied once if they move to a thread halfway', async (t) => {
    const count = `
      local count = redis.call('INCR', KEYS[1])
      if ARGV[1] == 'sort' then table.sort({}) end
      return count`;
    t.equal(await call('EVAL', count, 1, 'count'), 1);
    t.equal(threadRuns().length, 0);
    t.equal(await call('EVAL', count, 1, 'count', 'sort'), 2);
    t.equal(threadRuns().length, 1);
  });
});
