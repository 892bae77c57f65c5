import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';

/** A round-robin TCP load balancer on the loopback interface. It skips backends that refuse a connection. */
export class LoadBalancer {
  readonly #server: Server;
  readonly #backends: () => readonly number[];
  /** The backend port of each open client connection. */
  readonly #routes = new Map<Socket, number>();
  #next = 0;

  private constructor(backends: () => readonly number[]) {
    this.#backends = backends;
    this.#server = createServer({ noDelay: true }, (client) => void this.#forward(client));
  }

  /** `backends` returns the current ports of the backends. */
  static async start(backends: () => readonly number[]): Promise<LoadBalancer> {
    const balancer = new LoadBalancer(backends);
    await once(balancer.#server.listen(0, '127.0.0.1'), 'listening');
    return balancer;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  connectionsTo(port: number): number {
    return [...this.#routes.values()].filter((backend) => backend === port).length;
  }

  close(): void {
    this.#server.close();
    for (const client of this.#routes.keys()) client.destroy();
  }

  async #forward(client: Socket): Promise<void> {
    client.on('error', () => client.destroy());
    const [ports, first] = [this.#backends(), this.#next++];
    for (let tried = 0; tried < ports.length && !client.destroyed; tried++) {
      const port = ports[(first + tried) % ports.length] ?? 0;
      const backend = connect({ port, host: '127.0.0.1', noDelay: true });
      const isConnected = await new Promise<boolean>((resolve) => {
        backend.on('connect', () => resolve(true)).on('error', () => resolve(false));
      });
      if (isConnected) {
        this.#join(client, backend, port);
        return;
      }
    }
    client.destroy();
  }

  #join(client: Socket, backend: Socket, port: number): void {
    if (client.destroyed) return void backend.destroy();
    this.#routes.set(client, port);
    client.pipe(backend).pipe(client);
    backend.on('close', () => client.end());
    client.on('close', () => {
      this.#routes.delete(client);
      backend.destroy();
    });
  }
}
