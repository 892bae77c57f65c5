import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import type { Prng } from '../../../src/base/prng.js';
import { freePorts } from '../../../src/tools/local_cluster/free_ports.js';
import { type Endpoint, type Fault, type FaultyNetwork, type Host, outageMs, pick, type Role } from './network.js';
import type { ProxyCommand } from './proxy_worker.js';
import { connectionFaults } from './relay.js';

const backlog = 16;

/** The proxy in front of one server (proxy_worker.ts). */
export class ProxiedHost implements Host {
  readonly launcher = [];
  readonly name: string;
  readonly role: Role;
  readonly #frozen = new Int32Array(new SharedArrayBuffer(4));
  readonly #worker = new Worker(new URL('proxy_worker.js', import.meta.url), {
    execArgv: [],
    workerData: this.#frozen,
  });
  /** The connections that fill the backlog during an outage. */
  #fillers: Socket[] = [];
  #outages = 0;
  readonly #ports: number[] = [];
  #lastReply: Promise<unknown> = Promise.resolve();

  constructor(name: string, role: Role) {
    this.name = name;
    this.role = role;
  }

  async endpoint(hasKeepalive: boolean): Promise<Endpoint> {
    const [target = 0] = await freePorts(1);
    const port = Number(await this.command({ kind: 'listen', target, backlog, hasKeepalive }));
    this.#ports.push(port);
    return { listen: `127.0.0.1:${target}`, dial: `127.0.0.1:${port}` };
  }

  command(command: ProxyCommand): Promise<unknown> {
    return (this.#lastReply = this.#lastReply.then(async () => {
      this.#worker.postMessage(command);
      return ((await once(this.#worker, 'message')) as unknown[])[0];
    }));
  }

  /**
   * Forwards nothing and completes no connect until restore(), as if all packets were lost.
   * @param resets whether open connections are reset first, so that their clients dial again immediately
   */
  async dropPackets(resets: boolean): Promise<void> {
    if (this.#outages++ > 0) return;
    Atomics.store(this.#frozen, 0, 1);
    await this.command({ kind: 'freeze', resets });
    this.#fillers = this.#ports.flatMap((port) =>
      Array.from({ length: backlog + 2 }, () => connect(port, '127.0.0.1').on('error', () => undefined)),
    );
  }

  /** Packets pass again once every overlapping outage has ended. */
  restore(): void {
    if (--this.#outages > 0) return;
    for (const filler of this.#fillers.splice(0)) filler.destroy();
    Atomics.store(this.#frozen, 0, 0);
    Atomics.notify(this.#frozen, 0);
  }

  async close(): Promise<void> {
    for (const filler of this.#fillers) filler.destroy();
    await this.#worker.terminate();
  }
}

/** A network on the loopback interface in which every connection passes through a faulty proxy. */
export class ProxyNetwork implements FaultyNetwork {
  readonly servers: ProxiedHost[] = [];

  addHost(name: string, role: Role): Promise<Host> {
    if (role === 'client') {
      return Promise.resolve({ launcher: [], endpoint: () => Promise.reject(new Error('a client has no port')) });
    }
    const host = new ProxiedHost(name, role);
    this.servers.push(host);
    return Promise.resolve(host);
  }

  begin(random: Prng): Fault[] {
    for (const host of this.servers) void host.command({ kind: 'begin', seed: random.nextU32() });
    const members = this.servers.filter(({ role }) => role === 'placement');
    const stores = this.servers.filter(({ role }) => role === 'store');
    const outage = (hosts: readonly ProxiedHost[]): Fault => {
      const [durationMs, resets] = [outageMs(random), random.chance(0.5)];
      return {
        name: `drop packets to ${hosts.map(({ name }) => name).join(', ')} for ${durationMs} ms`,
        run: async () => {
          await Promise.all(hosts.map((host) => host.dropPackets(resets)));
          await sleep(durationMs);
          for (const host of hosts) host.restore();
        },
      };
    };
    const disturb: Fault = {
      name: 'disturb open connections',
      run: async () => {
        await Promise.all(this.servers.map((host) => host.command({ kind: 'disturb' })));
      },
    };
    const outages = [members, [pick(random, members)], [pick(random, stores)], [pick(random, stores)]].map(outage);
    return [...outages, disturb, disturb, disturb, disturb];
  }

  async heal(): Promise<string> {
    const injected = (await Promise.all(this.servers.map((host) => host.command({ kind: 'heal' })))).flat();
    if (injected.length === 0) throw new Error('the proxies injected no fault');
    return connectionFaults.map((kind) => `${injected.filter((one) => one === kind).length} ${kind}`).join(', ');
  }

  async close(): Promise<void> {
    await Promise.all(this.servers.map((host) => host.close()));
  }
}
