import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { certificatePaths, writeCertificates } from '../../../src/tools/certificates/certificates.js';
import { packageRoot } from '../../../src/base/package_root.js';
import type { Endpoint, FaultyNetwork, Host } from './network.js';
import { openSockets } from './open_sockets.js';
import { hangMs, TestProcess } from './test_process.js';
import type { ClientSettings } from './workload.js';

/** CHECKOUT names another built checkout, whose servers and client library are then tested. */
const root = resolve(process.env['CHECKOUT'] ?? packageRoot);
/** A store has the most connections to one address: its own and those of its Redis and Deno KV clients. */
const connectionsPerAddressMax = { server: 3, client: 2 };

/** A server whose addresses are reserved. */
interface Server {
  readonly name: string;
  readonly host: Host;
  readonly main: Endpoint;
  readonly flags: string[];
}

/** Placement members, stores and client processes in a faulty network. */
export class FaultCluster {
  readonly members: TestProcess[] = [];
  readonly stores: TestProcess[] = [];
  readonly clients: TestProcess[] = [];
  readonly placement: string[] = [];
  readonly #network: FaultyNetwork;
  readonly #hasTls: boolean;
  readonly #directory = mkdtempSync(join(tmpdir(), 'skerry-faults-'));
  readonly #endpoints: Endpoint[] = [];
  readonly #ports: Record<keyof ClientSettings['ports'], string[]> = {
    redis: [],
    denoKv: [],
    dashboard: [],
    metrics: [],
  };

  constructor(network: FaultyNetwork, hasTls: boolean) {
    this.#network = network;
    this.#hasTls = hasTls;
  }

  get processes(): TestProcess[] {
    return [...this.members, ...this.stores, ...this.clients];
  }

  /** The certificate files of a client, or undefined without TLS. */
  get tls(): ClientSettings['tls'] {
    return this.#hasTls
      ? { ca: certificatePaths(this.#directory, 'ca').cert, ...certificatePaths(this.#directory, 'user-admin') }
      : undefined;
  }

  /** Starts the given number of placement members, and three stores. */
  async start(memberCount: number): Promise<void> {
    const members: Server[] = [];
    const stores: Server[] = [];
    for (let id = 1; id <= memberCount; id++) members.push(await this.#reserveMember(id));
    for (let id = 1; id <= 3; id++) stores.push(await this.#reserveStore(id));
    this.placement.push(...members.map(({ main }) => main.dial));
    if (this.#hasTls) {
      const hosts = new Set([...members, ...stores].map(({ main }) => main.dial.replace(/:\d+$/, '')));
      await writeCertificates({ directory: this.#directory, hosts: [...hosts], users: ['admin'], days: 2 });
    }
    const memberList = this.placement.map((address, index) => `${index + 1}=${address}`).join(',');
    this.members.push(...members.map((server) => this.#launch(server, 'placement', ['--members', memberList])));
    this.stores.push(
      ...stores.map((server) => this.#launch(server, 'store', ['--placement', this.placement.join(',')])),
    );
    for (const server of this.processes) await server.reply('"ready"', () => this.assertRunning());
  }

  async startClient(
    program: 'application' | 'port_clients',
    given: Pick<ClientSettings, 'name' | 'seed' | 'storeProtocol' | 'movesReplicas'>,
  ): Promise<TestProcess> {
    const { launcher } = await this.#network.addHost(given.name, 'client');
    const settings: ClientSettings = {
      ...given,
      root,
      placement: this.placement,
      tls: this.tls,
      ports: this.#ports,
    };
    const script = fileURLToPath(new URL(`${program}.js`, import.meta.url));
    const client = new TestProcess(given.name, [script, JSON.stringify(settings)], launcher);
    this.clients.push(client);
    return client;
  }

  /** Starts a fourth or further store. */
  async addStore(): Promise<void> {
    const server = await this.#reserveStore(this.stores.length + 1);
    const store = this.#launch(server, 'store', ['--placement', this.placement.join(',')]);
    this.stores.push(store);
    await store.reply('"ready"');
  }

  assertRunning(): void {
    for (const one of this.processes) one.assertRunning();
  }

  /** Sends a command to all client processes and waits for their replies (workload.ts). */
  async command(command: string, reply: string): Promise<void> {
    for (const client of this.clients) client.send(command);
    for (const client of this.clients) await client.reply(reply, () => this.assertRunning());
  }

  /** Waits until no socket is leaked. The clients must be paused. Returns the leaks that remain. */
  async lastingLeaks(): Promise<string[]> {
    const deadlineMs = performance.now() + hangMs;
    for (;;) {
      this.assertRunning();
      const leaks = this.#findLeaks();
      if (leaks.length === 0 || performance.now() > deadlineMs) return leaks;
      await sleep(500);
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.processes.map((one) => one.kill()));
    await this.#network.close();
    rmSync(this.#directory, { recursive: true, force: true });
  }

  #findLeaks(): string[] {
    const leaks: string[] = [];
    const all = this.processes.flatMap((owner) => openSockets(owner.pid).map((socket) => ({ ...socket, owner })));
    for (const { owner, state, local, remote } of all) {
      if (state !== 'LISTEN' && state !== 'ESTABLISHED') leaks.push(`${owner.name}: ${state} ${local} ${remote}`);
    }
    const established = all.filter(({ state }) => state === 'ESTABLISHED');
    for (const { listen, dial } of this.#endpoints) {
      const dialled = established.filter(({ remote }) => remote === dial);
      const accepted = established.filter(({ local }) => local === listen);
      if (accepted.length > dialled.length) {
        const name = accepted[0]?.owner.name ?? '';
        leaks.push(`${name} holds ${accepted.length} connections at ${listen}, and its clients ${dialled.length}`);
      }
      for (const one of this.processes) {
        const count = dialled.filter(({ owner }) => owner === one).length;
        const max = connectionsPerAddressMax[this.clients.includes(one) ? 'client' : 'server'];
        if (count > max) leaks.push(`${one.name} holds ${count} connections to ${dial}`);
      }
    }
    return leaks;
  }

  async #reserve(host: Host, kind: keyof ClientSettings['ports'] | 'main'): Promise<Endpoint> {
    const endpoint = await host.endpoint(kind === 'main');
    this.#endpoints.push(endpoint);
    if (kind !== 'main') this.#ports[kind].push(endpoint.dial);
    return endpoint;
  }

  async #reserveMember(id: number): Promise<Server> {
    const name = `placement-${id}`;
    const host = await this.#network.addHost(name, 'placement');
    const dashboard = id === 1 ? (await this.#reserve(host, 'dashboard')).listen : '';
    const flags = ['--member-id', String(id), '--metrics-address', '', '--dashboard-address', dashboard];
    return { name, host, main: await this.#reserve(host, 'main'), flags };
  }

  async #reserveStore(id: number): Promise<Server> {
    const name = `store-${id}`;
    const host = await this.#network.addHost(name, 'store');
    const main = await this.#reserve(host, 'main');
    const flags = ['--advertise-address', main.dial, '--labels', `host=${name}`];
    flags.push('--metrics-address', id === 3 ? (await this.#reserve(host, 'metrics')).listen : '127.0.0.1:0');
    if (id === 2) flags.push('--deno-kv-address', (await this.#reserve(host, 'denoKv')).listen);
    if (id <= 2) {
      const redis = await this.#reserve(host, 'redis');
      flags.push('--redis-address', redis.listen, '--redis-advertise-address', redis.dial);
    }
    return { name, host, main, flags };
  }

  #launch({ name, host, main, flags }: Server, role: 'placement' | 'store', more: string[]): TestProcess {
    const { cert, key } = certificatePaths(this.#directory, role);
    const security = this.tls ? ['--tls-cert', cert, '--tls-key', key, '--tls-ca', this.tls.ca] : ['--insecure'];
    const common = ['--address', main.listen, '--data-dir', join(this.#directory, name), '--exit-on-stdin-end'];
    const args = [join(root, `bin/skerry-${role}.js`), ...common, ...flags, ...more, ...security];
    return new TestProcess(name, args, host.launcher);
  }
}
