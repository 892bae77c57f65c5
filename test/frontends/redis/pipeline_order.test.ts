import { once } from 'node:events';
import { createConnection } from 'node:net';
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

t.test('reads, messages and single writes run directly, and everything around a write is queued', async (t) => {
  t.equal(schedule('write'), 'direct');
  t.equal(schedule('read read read'), 'direct direct direct');
  t.equal(schedule('write read write'), 'queued queued queued');
  t.equal(schedule('read write'), 'direct | direct');
  t.equal(schedule('read script read'), 'direct | queued queued');
  t.equal(schedule('write message message read write'), 'queued | direct direct | direct | direct');
});

t.test('reads become concurrent again once the last write has finished', async (t) => {
  const order = new PipelineOrder();
  const write: { reply: unknown } = { reply: undefined };
  order.start('write', write, false);
  t.equal(order.start('read', { reply: undefined }, false), true);
  write.reply = null;
  t.strictSame(
    [order.fits('read'), order.start('read', { reply: undefined }, false), order.fits('write')],
    [true, false, false],
  );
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
