import t from 'tap';
import { redisFor } from './support.js';
import { WireClient } from './wire_client.js';

const { ports } = await redisFor(t);
const client = new WireClient(ports[0] ?? 0);
t.teardown(() => client.close());
const call = (line: string): Promise<string> => client.call(...line.split(' '));

t.test('a BLMOVE that times out replies with a null array', async (t) => {
  t.equal(await call('BLMOVE from to LEFT LEFT 0.01'), '*-1');
});

t.test('accepts an expiry in the distant future, unless it overflows', async (t) => {
  t.equal(await call('SET k v EX 9999999999'), '+OK');
  t.match(await call('TTL k'), /^:\d{10}$/);
  t.match(await call('SET k v EX 9223372036854775807'), /^-ERR invalid expire time/);
  t.match(await call('PEXPIRE k 9223372036854775807'), /^-ERR invalid expire time/);
});

t.test('a score bound may overflow to infinity, but a score may not', async (t) => {
  await call('ZADD z 1 a');
  t.equal(await call('ZCOUNT z -1e400 1e400'), ':1');
  t.match(await call('ZADD z 1e400 b'), /^-ERR value is not a valid float/);
  t.match(await call('ZADD z 1e-400 b'), /^-ERR value is not a valid float/, 'nor may it underflow');
});

t.test('UNWATCH in a transaction is queued, so the watched keys still count', async (t) => {
  for (const line of ['MULTI', 'UNWATCH']) await call(line);
  t.equal(await call('EXEC'), '*1 +OK');
  for (const line of ['WATCH k', 'SET k v', 'MULTI', 'UNWATCH']) await call(line);
  t.equal(await call('EXEC'), '*-1');
});

t.test('XREAD rejects a bad id even if the stream does not exist', async (t) => {
  t.match(await call('XREAD STREAMS none bad'), /^-ERR Invalid stream ID/);
  t.match(await call('XREAD BLOCK 0 STREAMS none bad'), /^-ERR Invalid stream ID/);
});

t.test('invalid arguments that hide the keys of a command do not abort its transaction', async (t) => {
  for (const line of ['MULTI', 'SET k 1', 'SINTERCARD 0 k', 'INCR k']) await call(line);
  t.equal(await call('EXEC'), '*3 +OK -ERR numkeys should be greater than 0 :2');
});

t.test('an unknown subcommand, or one with a wrong arity, aborts its transaction', async (t) => {
  for (const invalid of ['XGROUP DESTROY k', 'XGROUP UNKNOWN k']) {
    for (const line of ['MULTI', invalid]) await call(line);
    t.match(await call('EXEC'), /^-EXECABORT/);
  }
});

t.test('a script without declared keys keeps its place in a pipeline', async (t) => {
  const replies = await Promise.all([
    call('RPUSH order a'),
    client.call('EVAL', "return redis.call('RPUSH', 'order', 'b')", '0'),
    call('RPUSH order c'),
  ]);
  t.strictSame(replies, [':1', ':2', ':3']);
});

t.test('the last value of a repeated expiry option counts', async (t) => {
  t.equal(await call('SET k v EXAT 1 EXAT 4000000000'), '+OK');
  t.equal(await call('EXPIRETIME k'), ':4000000000');
  t.equal(await call('GETEX k EXAT 1 EXAT 5000000000'), '$1 v');
  t.equal(await call('EXPIRETIME k'), ':5000000000');
  t.equal(await call('SET k v EX 1 PX 1'), '-ERR syntax error');
});

t.test('the Lua libraries round ties to even, take numbers in strings, and keep the bytes of JSON', async (t) => {
  const run = (expression: string): Promise<string> => client.call('EVAL', `return ${expression}`, '0');
  t.equal(await run("{bit.tobit(2.5), bit.tobit(3.5), bit.band('257', 255)}"), '*3 :2 :4 :1');
  t.equal(await run('cjson.encode(999999999999745)'), '$19 9.9999999999974e+14');
  t.equal(await run(String.raw`cjson.decode('"\255\\u00e9\\\\u00e9"')`), '$9 \xff\xc3\xa9\\u00e9');
});

t.test('the settings of cjson apply until the end of the script', async (t) => {
  // A script that sorts runs on a worker thread.
  for (const prefix of ['', 'table.sort({})']) {
    const run = async (setting: string, expression: string): Promise<string> =>
      (await client.call('EVAL', `${prefix} cjson.${setting} return cjson.${expression}`, '0')).replace(/^\$\d+ /, '');
    t.equal(await run('encode_number_precision(3)', 'encode({math.pi, 12345, 1.125})'), '[3.14,1.23e+04,1.12]');
    t.equal(await run('encode_number_precision(1)', 'encode({2.5, 3.5, 96})'), '[2,4,1e+02]');
    t.equal(await run('encode_keep_buffer(false)', 'encode_number_precision()'), ':14');
    t.equal(await run('encode_sparse_array(true)', 'encode({[20] = 1})'), '{"20":1}');
    t.equal(await run('encode_sparse_array(true, 1, 0)', 'encode({[2] = 1})'), '{"2":1}');
    t.equal(await run('encode_sparse_array(nil, 0)', 'encode({[11] = 1})'), `[${'null,'.repeat(10)}1]`);
    t.match(await run('encode_sparse_array(nil, 0)', 'encode({[2e9] = 1})'), /more than 1000000 gaps/);
    t.equal(await run('encode_invalid_numbers(true)', 'encode({0/0, 1/0, -1/0})'), '[nan,inf,-inf]');
    t.equal(await run('encode_invalid_numbers("null")', 'encode({1/0})'), '[null]');
    t.match(await run('encode_max_depth(1)', 'encode({{}})'), /excessive nesting \(2\)/);
    t.match(await run('decode_max_depth(1)', 'decode("[[]]")'), /too many nested data structures \(2\)/);
    t.match(await run('encode_number_precision(15)', 'null'), /expected integer between 1 and 14/);
  }
});

t.test('LPOS rejects a rank that cannot be negated', async (t) => {
  t.match(await call('LPOS none a RANK -9223372036854775808'), /^-ERR value is out of range, /);
  t.equal(await call('LPOS none a RANK -9223372036854775807'), '$-1');
});

t.test('timeouts and float increments can be hexadecimal', async (t) => {
  t.equal(await call('BLPOP none 0x.01'), '*-1');
  t.equal(await call('BLPOP none 0xffffffffffffffff'), '-ERR timeout is out of range');
  t.equal(await call('BLPOP none -0x1'), '-ERR timeout is negative');
  t.equal(await call('INCRBYFLOAT float 0X1.8p-1'), '$4 0.75');
  t.equal(await call('HINCRBYFLOAT floats a -0x20000000000001'), '$17 -9007199254740993');
  for (const invalid of ['0x', '0x.', '0x1p', '0x1p99999999999', '0x1p16384']) {
    t.equal(await call(`INCRBYFLOAT float ${invalid}`), '-ERR value is not a valid float', invalid);
  }
});

t.test('PING, ECHO and TIME check the number of their arguments, also in a script', async (t) => {
  t.equal(await call('PING a b'), "-ERR wrong number of arguments for 'ping' command");
  for (const words of ["'PING', 'a', 'b'", "'ECHO'", "'TIME', 'a'"]) {
    t.match(await client.call('EVAL', `return redis.pcall(${words})`, '0'), /^-ERR wrong number of arg/i, words);
  }
  await call('SUBSCRIBE news');
  t.equal(await call('PING a b'), "-ERR wrong number of arguments for 'ping' command");
  await call('UNSUBSCRIBE');
});

t.test('INFO reports that no change is unsaved', async (t) => {
  await call('SET k v');
  t.match(await call('INFO persistence'), / rdb_changes_since_last_save:0 /);
});

t.test('math.random() differs between the runs of a script, unless the script sets a seed', async (t) => {
  const countResults = async (source: string): Promise<number> =>
    new Set(await Promise.all([1, 2, 3, 4].map(() => client.call('EVAL', source, '0')))).size;
  // table.sort() moves a script to a worker thread.
  for (const begin of ['', 'table.sort({})']) {
    t.equal(await countResults(`${begin} return math.random(2e9)`), 4);
    t.equal(await countResults(`${begin} math.randomseed(1) return math.random(2e9)`), 1);
  }
});

t.test('a script with a misspelled flag does not run', async (t) => {
  const run = (flags: string): Promise<string> => client.call('EVAL', `#!lua flags=${flags}\nreturn 1`, '0');
  t.equal(await run('no-write'), '-ERR Unexpected flag in script shebang: no-write');
  for (const flags of ['', 'no-writes,allow-oom,allow-stale,no-cluster,allow-cross-slot-keys'])
    t.equal(await run(flags), ':1');
});

t.test('redis.sha1hex() takes one argument', async (t) => {
  for (const args of ['', "'a', 'b'"]) {
    t.match(await client.call('EVAL', `return redis.sha1hex(${args})`, '0'), /^-ERR wrong number of arguments/);
  }
});

t.test('ZSCAN can leave out the scores', async (t) => {
  await call('ZADD scanned 1 a');
  t.equal(await call('ZSCAN scanned 0 NOSCORES'), '*2 $1 0 *1 $1 a');
  t.equal(await call('ZSCAN scanned 0 NOVALUES'), '-ERR syntax error');
});

t.test('a script can pass a command as many values as unpack() returns', async (t) => {
  const source = "return redis.call('EXISTS', 'none', unpack(ARGV))";
  t.equal(await client.call('EVAL', source, '0', ...new Array<string>(7_999).fill('none')), ':0');
});
