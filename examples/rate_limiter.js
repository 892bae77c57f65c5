// An HTTP server that allows ten requests per minute from each address, counted across all of its processes.
//
//     npm install rate-limiter-flexible
//     node examples/rate_limiter.js
import { createServer } from 'node:http';
import { connect } from 'skerry';
import { RateLimiterSkerry } from 'skerry/adapters/rate-limiter-flexible';

// The limiter fails open: if the cluster does not respond within 500 ms, the request is allowed.
const kv = await connect({ placement: process.env.SKERRY_PLACEMENT ?? '127.0.0.1:4000', timeoutMs: 500 });
const limiter = new RateLimiterSkerry({
  storeClient: kv.at('limits'),
  points: 10,
  duration: 60,
  // An address that has exceeded the limit is rejected locally, without further requests to the cluster.
  inMemoryBlockOnConsumed: 11,
});

async function waitMsOf(address) {
  try {
    await limiter.consume(address);
    return 0;
  } catch (rejection) {
    if (!(rejection instanceof Error)) return rejection.msBeforeNext;
    console.error(rejection);
    return 0;
  }
}

const server = createServer(async (request, response) => {
  const waitMs = await waitMsOf(request.socket.remoteAddress);
  if (waitMs === 0) return response.end('hello\n');
  response.writeHead(429, { 'retry-after': Math.ceil(waitMs / 1000) }).end('slow down\n');
});
server.listen(process.env.PORT ?? 3000, '127.0.0.1', () => {
  console.log(`http://127.0.0.1:${server.address().port}`);
});
