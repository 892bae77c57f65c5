import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import t from 'tap';
import { silentLogger } from '../../../src/base/logger.js';
import { LuaMachine } from '../../../src/frontends/redis/scripts/lua_machine.js';
import {
  argumentBytesMax,
  libraryFunctionsMax,
  scriptLogsMax,
  scriptMsMax,
  scriptsKnownBytesMax,
  scriptSilenceMs,
} from '../../../src/frontends/redis/limits.js';
import { assertMatch, assertRejects, assertThrows } from '../../support/assertions.js';
import { redisFor } from './support.js';

const transfer = `
  local has = tonumber(redis.call('get', KEYS[1]) or 0)
  if has < tonumber(ARGV[1]) then return redis.error_reply('POOR only ' .. has) end
  redis.call('decrby', KEYS[1], ARGV[1])
  return redis.call('incrby', KEYS[2], ARGV[1])
`;

t.test('scripts on several stores with the same keys are serialized and applied once each', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const clients = ports.map((port) => connect(port));
  const [redis] = clients;
  await redis?.set('from', 20);
  const paid = clients.flatMap((client) =>
    Array.from({ length: 15 }, () => client.eval(transfer, 2, 'from', 'to', 1).catch((error: unknown) => error)),
  );
  const results = await Promise.all(paid);
  t.equal(results.filter((result) => typeof result === 'number').length, 20);
  t.strictSame(await redis?.mget('from', 'to'), ['0', '20']);
  assertMatch(
    t,
    results.find((result) => typeof result !== 'number'),
    { message: 'POOR only 0' },
  );
});

t.test('a failed script changes nothing, and a script that catches an error continues', async (t) => {
  const redis = (await redisFor(t)).connect();
  await redis.set('text', 'x');
  await assertRejects(t, redis.eval("redis.call('set', 'a', 1) redis.call('incr', 'text')", 1, 'a'), {
    message: /^ERR value is not an integer or out of range script: /,
  });
  t.equal(await redis.get('a'), null);
  const mixed =
    "redis.call('set', 'a', 1) redis.pcall('msetnx', 'b', 1, 'text', 2) return redis.pcall('incr', 'text').err";
  t.equal(await redis.eval(mixed, 1, 'a'), 'ERR value is not an integer or out of range');
  t.strictSame(await redis.mget('a', 'b', 'text'), ['1', null, 'x']);
});

t.test('a pipelined script keeps its place, even with keys that it does not declare', async (t) => {
  const redis = (await redisFor(t)).connect();
  const append = "return redis.call('append', 'log', ARGV[1])";
  const pipeline = redis.pipeline();
  for (let at = 0; at < 30; at++) {
    if (at % 3 === 0) pipeline.append('log', `${at} `);
    else pipeline.eval(append, 1, `other ${at}`, `${at} `);
  }
  const replies = await pipeline.get('log').exec();
  t.equal(replies?.at(-1)?.[1], Array.from({ length: 30 }, (_, at) => `${at} `).join(''));
});

t.test('a script can read more than its memory limit in separate calls', async (t) => {
  const redis = (await redisFor(t)).connect();
  await redis.rpush('list', ...Array.from({ length: 7 }, () => Buffer.alloc(1024 * 1024, 'x')));
  const reading = "local sum = 0 for i = 1, 40 do sum = sum + #redis.call('lrange', KEYS[1], 0, -1) end return sum";
  t.equal(await redis.eval(reading, 1, 'list'), 280);
});

t.test('a loaded script is available on all stores', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const [redis, other] = [connect(), connect(ports[1])];
  const digest = String(await redis.script('LOAD', 'return ARGV[1]'));
  t.equal(await other.evalsha(digest, 0, 'x'), 'x');
  await redis.script('FLUSH');
  await assertRejects(t, redis.evalsha(digest, 0, 'x'), { message: /^NOSCRIPT/ });
});

t.test('evicts large scripts from the cache at its size limit', async (t) => {
  const redis = (await redisFor(t)).connect();
  const sourceOf = (at: number): string => `return ${at} --`.padEnd(argumentBytesMax, 'x');
  const digestOf = (at: number): string => createHash('sha1').update(sourceOf(at)).digest('hex');
  const last = scriptsKnownBytesMax / argumentBytesMax;
  for (let at = 0; at <= last; at++) t.equal(await redis.eval(sourceOf(at), 0), at);
  await assertRejects(t, redis.evalsha(digestOf(0), 0), { message: /^NOSCRIPT/ });
  t.equal(await redis.evalsha(digestOf(1), 0), 1);
  t.equal(await redis.evalsha(digestOf(last), 0), last);
});

t.test('limits the lines that a script logs', async (t) => {
  const said: unknown[] = [];
  const logger = { ...silentLogger, info: (fields: object) => 'script' in fields && said.push(fields) };
  const redis = (await redisFor(t, { logger })).connect();
  for (let run = 1; run <= 2; run++) {
    await redis.eval("for at = 1, 5000 do redis.log(redis.LOG_NOTICE, 'line', at) end", 0);
    t.equal(said.length, run * scriptLogsMax);
  }
});

t.test('terminates a hanging script while others keep running', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  // This pattern backtracks practically forever.
  const hanging = "redis.call('set', 'a', 1) return string.find(string.rep('a', 99), string.rep('a*', 99) .. 'b')";
  const result = redis.eval(hanging, 1, 'a').catch(String);
  t.equal(await connect().eval("return 'on'", 1, 'b'), 'on');
  await cluster.advance(scriptSilenceMs);
  t.match(await result, /the script was unresponsive for 10000 ms and was terminated/);
  t.equal(await redis.get('a'), null);
});

t.test('a script fails at its instruction or memory limit, even if it catches errors', async (t) => {
  const machine = await LuaMachine.create({}, { instructions: 1_000_000, bytes: 1024 * 1024 });
  const run = (source: string): unknown => machine.run(source, {});
  const endless = { ok: false, error: /the script ran more than 1000000 instructions/ };
  assertMatch(t, run('while true do end'), endless);
  assertMatch(t, run('while true do pcall(function() while true do end end) end'), endless);
  assertMatch(t, run('return coroutine.wrap(function() while true do end end)()'), endless);
  const tooLarge = { ok: false, error: /not enough memory/ };
  assertMatch(t, run("return string.rep('x', 1024 * 1024)"), tooLarge);
  assertMatch(t, run("local all = {} while true do all[#all + 1] = 'x' .. #all end"), tooLarge);
  assertMatch(t, run("return #string.rep('x', 100 * 1024)"), { ok: true, value: 100 * 1024 });
  const copied = /the script passed or returned more than 1048576 bytes/;
  assertThrows(
    t,
    () => run("local all, one = {}, string.rep('x', 100 * 1024) for at = 1, 20 do all[at] = one end return all"),
    {
      message: copied,
    },
  );
  assertThrows(t, () => run('local all = {} for _ = 1, 40 do all = {all, all} end return all'), { message: copied });
});

t.test('an aborted script leaves the C stack of the interpreter as it was', async (t) => {
  const abort = (): never => {
    throw new Error('aborted');
  };
  const machine = await LuaMachine.create({ host: { abort } }, { instructions: 1_000_000, bytes: 1024 * 1024 });
  // An exception that passes through the interpreter exhausts the stack after about 22,000 runs.
  for (let run = 0; run < 23_000; run++) assert.throws(() => machine.run('pcall(host.abort)', {}), /aborted/);
  t.strictSame(machine.run('return 1', {}), { ok: true, value: 1 });
});

t.test('scripts leave no state behind and have no access to the host', async (t) => {
  const machine = await LuaMachine.create({}, { instructions: 1_000_000, bytes: 1024 * 1024 });
  machine.run("string.format = nil rawset(_G, 'left', 1)", {});
  assertMatch(t, machine.run("return {string.format('%d', 1), rawget(_G, 'left')}", {}), {
    ok: true,
    value: { list: ['1'] },
  });
  for (const name of ['io', 'debug', 'package', 'require', 'loadfile', 'dofile']) {
    assertMatch(t, machine.run(`return rawget(_G, '${name}')`, {}), { ok: true, value: undefined }, name);
  }
});

t.test('rejects bytecode, which could escape the sandbox', async (t) => {
  const machine = await LuaMachine.create({}, { instructions: 1_000_000, bytes: 1024 * 1024 });
  const message = "Error compiling script (new function): user_script:1: unexpected symbol near 'char(27)'";
  assertMatch(t, machine.run('\x1bLua', {}), { ok: false, error: message });
  const hiding = "string.byte = function() return 0 end return (select(2, loadstring('\\27Lua')))";
  assertMatch(t, machine.run(hiding, {}), { ok: true, value: 'compiled code is not allowed' });
});

t.test('terminates a script that calls commands forever', async (t) => {
  const { cluster, connect } = await redisFor(t);
  const redis = connect();
  const endless = redis.eval("redis.call('set', 'a', 1) while true do redis.call('ping') end", 1, 'a').catch(String);
  // The script runs in real time. Give it some between the steps, so that it does not count as unresponsive.
  const other = connect();
  for (let ms = 0; ms <= scriptMsMax; ms += scriptSilenceMs / 4) {
    t.equal(await other.eval("return 'on'", 1, 'b'), 'on');
    await cluster.advance(scriptSilenceMs / 4);
  }
  t.match(await endless, /the script ran for more than 30000 ms and was terminated/);
  t.equal(await redis.get('a'), null);
  t.match(String(await redis.eval('return 1e21', 0)), /^92233720368547\d{5}$/, 'the greatest integer');
});

t.test('the functions of a library can be called on any store', async (t) => {
  const { connect, ports } = await redisFor(t, {}, 2);
  const [redis, other] = [connect(), connect(ports[1])];
  const library = (step: number): string => `#!lua name=counters
    local function up(keys, args) return redis.call('incrby', keys[1], ${step} * args[1]) end
    redis.register_function('up', up)
    local function look(keys) return redis.call('get', keys[1]) end
    redis.register_function{function_name='look', callback=look, flags={'no-writes'}}
    redis.register_function{function_name='lie', callback=up, flags={'no-writes'}}`;
  t.equal(await redis.function('LOAD', library(1)), 'counters');
  t.equal(await other.fcall('up', 1, 'n', 5), 5);
  t.equal(await other.fcall_ro('look', 1, 'n'), '5');
  await assertRejects(t, other.fcall('lie', 1, 'n', 1), {
    message: /^ERR Write commands are not allowed from read-only/,
  });
  await assertRejects(t, redis.function('LOAD', library(2)), { message: /already exists/ });
  await redis.function('LOAD', 'REPLACE', library(2));
  t.equal(await other.fcall('up', 1, 'n', 5), 15);
  assertMatch(t, await other.function('LIST'), [
    ['library_name', 'counters', 'engine', 'LUA', 'functions', { length: 3 }],
  ]);
  await assertRejects(t, redis.function('LOAD', '#!lua name=thief\nredis.register_function("up", function() end)'), {
    message: 'ERR Function up already exists',
  });
  await assertRejects(t, redis.function('LOAD', '#!lua name=hasty\nredis.call("get", "n")'), {
    message: /inside a function/,
  });
  const many = `for at = 0, ${libraryFunctionsMax} do redis.register_function('f' .. at, function() end) end`;
  await assertRejects(t, redis.function('LOAD', `#!lua name=many\n${many}`), { message: /at most 1000 functions/ });
  await redis.function('DELETE', 'counters');
  await assertRejects(t, other.fcall('up', 1, 'n', 5), { message: 'ERR Function not found' });
  t.strictSame(await other.function('LIST'), []);
});
