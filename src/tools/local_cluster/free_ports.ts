import { randomInt } from 'node:crypto';
import { type AddressInfo, createServer, type Server } from 'node:net';
import { freePortRange } from './limits.js';

/**
 * Returns distinct loopback ports that were free a moment ago. Another process may take one before the server
 * does, in which case the caller retries with new ports. The first port is `requested` if that is non-zero
 * and free.
 */
export async function freePorts(count: number, requested = 0): Promise<number[]> {
  const servers: Server[] = [];
  const pick = (): number => randomInt(freePortRange.start, freePortRange.end);
  try {
    for (let i = 0; i < count; i++) {
      const first = i === 0 && requested !== 0 ? requested : pick();
      servers.push(await listen(first, [pick(), pick(), 0]));
    }
    return servers.map((server) => (server.address() as AddressInfo).port);
  } finally {
    await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }
}

function listen(port: number, [next, ...later]: readonly number[]): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => {
      if (next !== undefined && error.code === 'EADDRINUSE') resolve(listen(next, later));
      else reject(error);
    });
    server.listen(port, '127.0.0.1', () => resolve(server));
  });
}
