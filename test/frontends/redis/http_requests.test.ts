import { createConnection } from 'node:net';
import t from 'tap';
import { redisFor } from './support.js';

const { ports, connect } = await redisFor(t);
const redis = connect();
const body = 'SET written 1\r\n';

/** Resolves when the store has closed the connection. */
function send(request: string): Promise<unknown> {
  const socket = createConnection({ port: ports[0] ?? 0, host: '127.0.0.1' });
  // The store resets a connection with unread input.
  socket.on('error', () => undefined).write(request);
  return new Promise((resolve) => socket.resume().on('close', resolve));
}

for (const [title, head] of Object.entries({
  'a POST': 'POST / HTTP/1.1\r\nHost: localhost',
  'a POST without a host': 'POST / HTTP/1.0',
  'another method': 'PUT / HTTP/1.1\r\nhost: localhost',
  'a method that is also a command': 'GET / HTTP/1.1\r\nHost: localhost',
})) {
  t.test(`${title} ends the connection, and its body does not run`, async (t) => {
    await send(`${head}\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
    t.equal(await redis.get('written'), null);
  });
}

t.test('the words are ordinary keys and values', async (t) => {
  await redis.set('POST', 'Host:');
  t.equal(await redis.get('POST'), 'Host:');
});
