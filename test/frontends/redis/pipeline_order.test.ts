import { once } from 'node:events';
import { createConnection } from 'node:net';
import { text } from 'node:stream/consumers';
import t from 'tap';
import { type CommandEffect, PipelineOrder } from '../../../src/frontends/redis/pipeline_order.js';
import { furtherTest } from '../../support/rounds.js';
import { findReorderings } from './differential/order_observer.js';
import { blocked, redisFor } from './support.js';
import { skipWithoutValkey, startValkey } from './valkey_server.js';

/** Returns how each command of a pipeline starts. A bar means that the earlier ones must finish first. */
function schedule(effects: string): string {
  const order = new PipelineOrder();
  const unfinished: { reply: unknown }[] = [];
  const steps = (effects.split(' ') as CommandEffect[]).map((effect, at, all) => {
    const waits = unfinished.length > 0 && !order.fits(effect);
    if (waits) for (const outcome of unfinished.splice(0)) outcome.reply = null;
    const outcome = { reply: undefined };
    const isAlone = unfinished.push(outcome) === 1 && at === all.length - 1;
    return `${waits ? '| ' : ''}${order.start(effect, outcome, isAlone) ? 'queued' : 'direct'}`;
  });
  return steps.join(' ');
}

t.test('messages, single commands and unordered commands run directly, and all others are queued', async (t) => {
  t.equal(schedule('ordered'), 'direct');
  t.equal(schedule('unordered unordered unordered'), 'direct direct direct');
  t.equal(schedule('ordered script ordered'), 'queued queued queued');
  t.equal(schedule('unordered script unordered'), 'direct | queued queued');
  t.equal(schedule('ordered message message ordered'), 'queued | direct direct | direct');
});

t.test('unordered commands become concurrent again once a script and its followers have finished', async (t) => {
  const order = new PipelineOrder();
  const script: { reply: unknown } = { reply: undefined };
  order.start('script', script, false);
  t.equal(order.start('unordered', { reply: undefined }, false), true);
  script.reply = null;
  t.equal(order.fits('unordered'), false);
  t.equal(order.start('unordered', { reply: undefined }, false), false);
  t.strictSame([order.fits('unordered'), order.fits('script')], [true, false]);
});

t.test('a client at another store sees the effects of a pipeline in order', async (t) => {
  const [first = 0, second = 0] = (await redisFor(t, {}, 3)).ports;
  t.strictSame(await findReorderings(first, second), []);
});

t.test('so does a client of Valkey', { skip: skipWithoutValkey('its order') }, async (t) => {
  const valkey = await startValkey();
  t.teardown(() => valkey.stop());
  t.strictSame(await findReorderings(valkey.port, valkey.port), []);
});

furtherTest(t, 'the observer notices when the setting for bulk loads gives up that order', async (t) => {
  const [first = 0, second = 0] = (await redisFor(t, { ordersPipelines: false }, 3)).ports;
  t.not((await findReorderings(first, second)).length, 0);
});

t.test('the received commands of a client that closes without reading are all applied', async (t) => {
  const { ports, connect } = await redisFor(t);
  const rounds = Array.from({ length: 20 }, (_, round) => `INCR count\r\nPUBLISH news ${round}\r\n`);
  const socket = createConnection({ port: ports[0] ?? 0, host: '127.0.0.1' });
  socket.write(`${rounds.join('')}RPUSH done 1\r\nBLPOP other 0\r\n`);
  await once(socket, 'data');
  socket.resetAndDestroy();
  const redis = connect();
  t.strictSame([await redis.blpop('done', 30), await redis.get('count')], [['done', '1'], '20']);
  await blocked(redis, 0);
});

t.test('so are those that arrive while the store has stopped reading the connection', async (t) => {
  const { cluster, ports, connect } = await redisFor(t);
  const redis = connect();
  const socket = createConnection({ port: ports[0] ?? 0, host: '127.0.0.1', noDelay: true });
  await cluster.stores[0]?.stall();
  socket.write('MULTI\r\nINCR count\r\nEXEC\r\nINCR count\r\n');
  await once(socket, 'data');
  // Each packet becomes a chunk of its own in the paused socket.
  for (const packet of ['INCR count\r\n', 'INCR count\r\n', 'RPUSH done 1\r\n']) {
    await new Promise((resolve) => socket.write(packet, resolve));
    await redis.ping();
  }
  socket.resetAndDestroy();
  await redis.ping();
  await cluster.stores[0]?.start();
  t.strictSame([await redis.blpop('done', 20), await redis.get('count')], [['done', '1'], '4']);
});

t.test('after the end of the input, commands run up to the first one that has to block', async (t) => {
  const { ports, connect } = await redisFor(t);
  const socket = createConnection({ port: ports[0] ?? 0, host: '127.0.0.1' });
  socket.end('RPUSH l a\r\nBLPOP l 0\r\nSET before 1\r\nBLPOP l 0\r\nSET after 1\r\n');
  t.equal((await text(socket)).replaceAll('\r\n', ' '), ':1 *2 $1 l $1 a +OK ');
  t.strictSame(await connect().mget('before', 'after'), ['1', null]);
});
