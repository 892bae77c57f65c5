import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { must } from '../../../src/base/assert.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { Channels } from '../../../src/frontends/redis/channels.js';
import type { RedisCaller, RedisCommand } from '../../../src/frontends/redis/commands/command.js';
import { publishingWithin } from '../../../src/frontends/redis/commands/publishing.js';
import { Peers } from '../../../src/frontends/redis/peers.js';
import { VirtualClock, VirtualRuntime } from '../../../src/testing/simulated/virtual_runtime.js';
import { until } from '../../placement/support/running_members.js';

/* This store has one subscriber. The other store has ten, and replies when a test says so. */

type Batch = Parameters<RedisCommand['run']>[0];

const newBatch = (): Batch => ({ tx: { afterCommit: () => undefined } }) as unknown as Batch;

interface TwoStores {
  readonly clock: VirtualClock;
  readonly peers: Peers;
  readonly publish: (batch: Batch, channel: string) => Promise<unknown>;
  /** Waits until the other store has received a text, and replies to all requests so far. */
  readonly replyUpTo: (text: string) => Promise<void>;
}

async function startStores(t: Test): Promise<TwoStores> {
  const sockets: Socket[] = [];
  let received = '';
  const other = createServer((socket) =>
    sockets.push(socket.on('data', (chunk: Buffer) => (received += chunk.toString()))),
  );
  await once(other.listen(0, '127.0.0.1'), 'listening');
  const address = `127.0.0.1:${(other.address() as AddressInfo).port}`;
  const nodes = { clusterId: 1, own: { storeId: 1, address: '' }, all: () => [{ storeId: 2, address }] };
  const clock = new VirtualClock();
  const peers = new Peers(nodes, null, new VirtualRuntime(clock, 1), silentLogger);
  t.teardown(() => {
    for (const socket of sockets) socket.destroy();
    peers.close();
    other.close();
  });
  const channels = { countReceivers: () => 1 } as unknown as Channels;
  const command = must(publishingWithin(channels, peers)['PUBLISH'], 'the command');
  return {
    clock,
    peers,
    publish: async (batch, channel) =>
      command.run(batch, [Buffer.from(channel), Buffer.from('message')], {} as RedisCaller),
    replyUpTo: async (text) => {
      await until(text, () => Promise.resolve(received.includes(text)));
      sockets.at(-1)?.write('+10\r\n'.repeat(received.split('*').length - 1));
      received = '';
    },
  };
}

const unlessWaiting = (reply: Promise<unknown>): Promise<unknown> => Promise.race([reply, nextTurn('waiting')]);

t.test('a frozen store delays one batch that publishes, and is counted again once it responds', async (t) => {
  const { clock, peers, publish, replyUpTo } = await startStores(t);
  const first = publish(newBatch(), 'first');
  await clock.advance(1_000);
  t.equal(await unlessWaiting(first), 1);
  t.equal(await unlessWaiting(publish(newBatch(), 'second')), 1);
  await Promise.all([peers.sendRequest(['PUBLISH', 'channel', 'third']), replyUpTo('third')]);
  t.strictSame(await Promise.all([publish(newBatch(), 'fourth'), replyUpTo('fourth')]), [11, undefined]);
});

t.test('a store at another site is counted, but the round trips of one batch are limited', async (t) => {
  const { clock, publish, replyUpTo } = await startStores(t);
  const batch = newBatch();
  const first = publish(batch, 'first');
  await clock.advance(300);
  await replyUpTo('first');
  t.equal(await first, 11);
  const second = publish(batch, 'second');
  await clock.advance(300);
  t.equal(await unlessWaiting(second), 1);
  t.equal(await unlessWaiting(publish(batch, 'third')), 1);
  t.equal(await publish(batch, 'first'), 11);
  t.strictSame(await Promise.all([publish(newBatch(), 'fourth'), replyUpTo('fourth')]), [11, undefined]);
});
