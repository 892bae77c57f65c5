// An application written for Redis, with sessions, a cache and a rate limiter. To run it on Skerry, set its URL
// to that of a store, or of a load balancer in front of all stores.
//
//     npm install express express-session redis connect-redis rate-limiter-flexible
//     REDIS_URL=redis://127.0.0.1:6379 node examples/redis_app.js
//     curl --cookie-jar jar --cookie jar http://127.0.0.1:3000/add/apple
import { RedisStore } from 'connect-redis';
import express from 'express';
import session from 'express-session';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';

const client = createClient({ url: process.env.REDIS_URL ?? 'redis://127.0.0.1:6379' });
client.on('error', (error) => console.error(error.message));
await client.connect();

const limiter = new RateLimiterRedis({ storeClient: client, useRedisPackage: true, points: 100, duration: 60 });

async function limit(request, response, next) {
  try {
    await limiter.consume(request.ip);
    next();
  } catch (rejection) {
    if (rejection instanceof Error) next(rejection);
    else response.status(429).send('slow down\n');
  }
}

/** Caches the result of `make` for one minute. All processes share the cache. */
async function cached(key, make) {
  const found = await client.get(key);
  if (found !== null) return found;
  const made = await make();
  await client.set(key, made, { expiration: { type: 'EX', value: 60 } });
  return made;
}

const app = express();
app.use(limit);
app.get('/time', async (_request, response) => {
  response.send(`${await cached('time', () => new Date().toISOString())}\n`);
});
app.use(session({ store: new RedisStore({ client }), secret: 'change me', resave: false, saveUninitialized: false }));
app.get('/', (request, response) => response.send(`${(request.session.cart ?? []).join(', ')}\n`));
app.get('/add/:item', (request, response) => {
  request.session.cart = [...(request.session.cart ?? []), request.params.item];
  response.send(`${request.session.cart.join(', ')}\n`);
});
const server = app.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}`);
});
