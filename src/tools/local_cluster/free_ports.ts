import { randomInt } from 'node:crypto';
import { createServer, type Server } from 'node:net';
import { freePortRange, portPicksMax } from './limits.js';

/**
 * An even port is reserved by a listener on the odd port above it. Clusters in other processes therefore skip
 * the port while its server is stopped, and the kernel ends the reservation when this process exits.
 */
const reservations = new Map<number, Server>();

/**
 * Returns distinct free loopback ports, and reserves them until releasePorts(). The first port is
 * `requested`, without a reservation, if that is non-zero and free.
 */
export async function freePorts(count: number, requested = 0): Promise<number[]> {
  const ports = count > 0 && requested !== 0 && (await isFree(requested)) ? [requested] : [];
  while (ports.length < count) ports.push(await reservePort(requested));
  return ports;
}

export async function releasePorts(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const reservation = reservations.get(port);
    reservations.delete(port);
    if (reservation !== undefined) await close(reservation);
  }
}

async function reservePort(avoided: number): Promise<number> {
  const { start, end } = freePortRange;
  for (let pick = 0; pick < portPicksMax; pick++) {
    const port = 2 * randomInt(start / 2, end / 2);
    if (port === avoided || port + 1 === avoided) continue;
    const reservation = await tryListen(port + 1);
    if (reservation === null) continue;
    reservation.unref();
    reservations.set(port, reservation);
    if (await isFree(port)) return port;
    await releasePorts([port]);
  }
  throw new Error(`no free port was found between ${start} and ${end}: stop the processes that use these ports`);
}

async function isFree(port: number): Promise<boolean> {
  const server = await tryListen(port);
  if (server !== null) await close(server);
  return server !== null;
}

/** Resolves to null if the port is in use. */
function tryListen(port: number): Promise<Server | null> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE') resolve(null);
      else reject(error);
    });
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => resolve(server));
  });
}

function close(server: Server): Promise<void> {
  // An unreferenced server might let the process exit before the callback runs.
  server.ref();
  return new Promise((resolve) => server.close(() => resolve()));
}
