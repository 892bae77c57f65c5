import assert from 'node:assert/strict';
import { type EventEmitter, once } from 'node:events';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { hasFault, loadPackage, scaled, url, waitForCount } from './node_support.js';

/** Socket.IO's streams adapter: one server broadcasts to the clients of two others. */
const { Server: SocketServer } = loadPackage('socket.io') as {
  Server: new (http: Server, options: object) => { emit(event: string, value?: number): void };
};
const { io } = loadPackage('socket.io-client') as { io: (address: string, options: object) => EventEmitter };
const { createAdapter } = loadPackage('@socket.io/redis-streams-adapter') as {
  createAdapter: (redis: Redis) => unknown;
};
const total = scaled(600);

const servers = await Promise.all(
  [0, 1, 2].map(async () => {
    const http = createServer();
    const server = new SocketServer(http, { adapter: createAdapter(new Redis(url)) });
    await once(http.listen(0, '127.0.0.1'), 'listening');
    return { server, port: (http.address() as AddressInfo).port };
  }),
);
const [sender, ...receivers] = servers;
assert(sender !== undefined);
const clients = receivers.map(({ port }) => {
  const client = { isReached: false, received: new Array<number>() };
  io(`http://127.0.0.1:${port}`, { transports: ['websocket'] })
    .on('hello', () => (client.isReached = true))
    .on('news', (id: number) => client.received.push(id));
  return client;
});
// An adapter reads from the end of the stream until its first entry, so it misses earlier ones on Redis too.
const greeting = setInterval(() => sender.server.emit('hello'), 50);
await waitForCount(clients.length, () => clients.filter(({ isReached }) => isReached).length);
clearInterval(greeting);

for (let id = 0; id < total; id++) {
  sender.server.emit('news', id);
  if (id === total >> 1) console.log('HALFWAY');
  await sleep(10);
}
for (const { received } of clients) {
  await waitForCount(total, () => new Set(received).size);
  console.log(`a client has received all ${total} messages, ${received.length - total} of them twice`);
  // After a reconnect, ioredis repeats the commands without a reply.
  assert.deepEqual(hasFault ? [...new Set(received)] : received, [...new Array<number>(total).keys()]);
}
process.exit(0);
