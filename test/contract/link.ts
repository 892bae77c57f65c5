import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { Transform } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';

/** Where a connection goes: to a port of 127.0.0.1, or with null nowhere. */
export type LinkRoute = { readonly port: number; readonly bytesPerSecond?: number | undefined } | null;

/** The address under which a port of a store is known. It routes each connection by its source. */
export class Link {
  readonly #server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  readonly #routes = new Map<Socket, { readonly source: number; readonly route: LinkRoute }>();
  #findRoute: (source: number) => LinkRoute = () => null;

  static async listen(): Promise<Link> {
    const link = new Link();
    await once(link.#server.listen(0, '127.0.0.1'), 'listening');
    return link;
  }

  get address(): string {
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** The source is the number of a store, or 0 for a client. Connections whose route changes are closed. */
  route(findRoute: (source: number) => LinkRoute): void {
    this.#findRoute = findRoute;
    for (const [socket, { source, route }] of this.#routes) {
      if (JSON.stringify(findRoute(source)) !== JSON.stringify(route)) socket.destroy();
    }
  }

  /** Resets the connections of one source. */
  reset(resetSource: number): void {
    for (const [socket, { source }] of this.#routes) if (source === resetSource) socket.resetAndDestroy();
  }

  /** Holds back the requests or the responses on the connections of one source, until they are reset. */
  stall(stalledSource: number, direction: 'requests' | 'responses'): void {
    for (const [socket, { source }] of this.#routes) {
      if (source !== stalledSource) continue;
      if (direction === 'requests') socket.unpipe();
      else socket.cork();
    }
  }

  close(): void {
    this.route(() => null);
    this.#server.close();
  }

  #accept(socket: Socket): void {
    const source = Number(socket.remoteAddress?.split('.').at(-1)) - 1;
    const route = this.#findRoute(source);
    if (route === null) {
      socket.destroy();
      return;
    }
    const server = connect({ host: '127.0.0.1', port: route.port, noDelay: true });
    this.#routes.set(socket, { source, route });
    socket
      .on('error', () => server.destroy())
      .once('close', () => {
        this.#routes.delete(socket);
        server.destroy();
      });
    server.on('error', () => socket.destroy());
    socket.pipe(server);
    (route.bytesPerSecond === undefined ? server : server.pipe(throttle(route.bytesPerSecond))).pipe(socket);
  }
}

function throttle(bytesPerSecond: number): Transform {
  const stepBytes = Math.ceil(bytesPerSecond / 10);
  return new Transform({
    transform(chunk: Buffer, _, done) {
      const forward = async (): Promise<void> => {
        for (let at = 0; at < chunk.length; at += stepBytes) {
          const part = chunk.subarray(at, at + stepBytes);
          this.push(part);
          await sleep((1000 * part.length) / bytesPerSecond);
        }
      };
      void forward().then(() => done());
    },
  });
}
