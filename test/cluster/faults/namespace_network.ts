import { type ChildProcess, execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readlinkSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Prng } from '../../../src/base/prng.js';
import { type Fault, type FaultyNetwork, type Host, outageMs, pick, type Role } from './network.js';

/** The reason why this machine cannot partition network namespaces, or null if it can. */
export function missingForNamespaces(): string | null {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'it needs root on Linux';
  const missing = ['unshare', 'nsenter', 'ip', 'nft'].filter((name) => spawnSync(name, ['-V']).error !== undefined);
  if (missing.length > 0) return `it needs ${missing.join(', ')} (packages util-linux, iproute2 and nftables)`;
  const probe = 'ip link add name v0 type veth peer name v1 && nft add table ip probe';
  const { status, stderr } = spawnSync('unshare', ['--net', '--mount', 'sh', '-c', probe], { encoding: 'utf8' });
  return status === 0 ? null : `it needs network namespaces with veth and nftables: ${stderr.trim()}`;
}

/** A network and a mount namespace without names. They disappear with their processes, however the test ends. */
export class Namespace {
  readonly pid: number;
  readonly launcher: readonly string[];
  /** Also enters the mount namespace, which resets the working directory. */
  readonly mountLauncher: readonly string[];
  readonly #holder: ChildProcess;

  private constructor(holder: ChildProcess, pid: number) {
    this.#holder = holder;
    this.pid = pid;
    this.launcher = ['nsenter', `--net=/proc/${pid}/ns/net`];
    this.mountLauncher = [...this.launcher, `--mount=/proc/${pid}/ns/mnt`];
  }

  static async create(): Promise<Namespace> {
    const holder = spawn('unshare', ['--net', '--mount', 'sh', '-c', 'echo; exec cat'], {
      stdio: ['pipe', 'pipe', 'inherit'],
    });
    await once(holder.stdout, 'readable');
    const pid = holder.pid ?? 0;
    // No address, firewall rule or mount may ever be added to the machine itself.
    for (const kind of ['net', 'mnt']) {
      if (readlinkSync(`/proc/${pid}/ns/${kind}`) === readlinkSync(`/proc/self/ns/${kind}`)) {
        throw new Error(`unshare created no ${kind} namespace`);
      }
    }
    return new Namespace(holder, pid);
  }

  async run(...command: string[]): Promise<void> {
    const [launcher = '', ...args] = this.launcher;
    await promisify(execFile)(launcher, [...args, ...command]);
  }

  close(): void {
    this.#holder.stdin?.end();
  }
}

interface Machine {
  readonly name: string;
  readonly role: Role;
  readonly address: string;
  readonly namespace: Namespace;
}

/** Each process has a network namespace. One more routes between them and has the nftables rules. */
export class NamespaceNetwork implements FaultyNetwork {
  readonly #router: Namespace;
  readonly #machines: Machine[] = [];
  #partitions = 0;

  private constructor(router: Namespace) {
    this.#router = router;
  }

  static async create(): Promise<NamespaceNetwork> {
    const router = await Namespace.create();
    await router.run('sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward');
    return new NamespaceNetwork(router);
  }

  async addHost(name: string, role: Role): Promise<Host> {
    const namespace = await Namespace.create();
    const link = `veth${this.#machines.length}`;
    const [gateway, address] = [`10.77.${this.#machines.length}.1`, `10.77.${this.#machines.length}.2`];
    this.#machines.push({ name, role, address, namespace });
    const pair = `ip link add name ${link} type veth peer name eth0 netns ${namespace.pid}`;
    await this.#router.run('sh', '-ec', `${pair}; ip address add ${gateway}/24 dev ${link}; ip link set ${link} up`);
    const up = `ip link set lo up; ip address add ${address}/24 dev eth0; ip link set eth0 up`;
    await namespace.run('sh', '-ec', `${up}; ip route add default via ${gateway}`);
    let port = 4_000;
    const endpoint = (): Promise<{ listen: string; dial: string }> => {
      const both = `${address}:${port++}`;
      return Promise.resolve({ listen: both, dial: both });
    };
    return { launcher: namespace.launcher, endpoint };
  }

  begin(random: Prng): Fault[] {
    const machines = this.#machines;
    const withRole = (wanted: Role): Machine[] => machines.filter(({ role }) => role === wanted);
    const one = (role: Role): Machine => pick(random, withRole(role));
    const sides = [
      withRole('placement'),
      withRole('client'),
      [one('placement')],
      [one('store')],
      [one('store'), one('placement')],
      [one('store'), one('client')],
    ];
    return sides.map((side, index) => {
      const list = (some: readonly Machine[]): string => `{ ${some.map(({ address }) => address).join(', ')} }`;
      const [inside, outside] = [list(side), list(machines.filter((machine) => !side.includes(machine)))];
      const rules = {
        outgoing: [`ip saddr ${inside} ip daddr ${outside} drop`],
        incoming: [`ip saddr ${outside} ip daddr ${inside} drop`],
      };
      const direction = index === 0 ? 'all' : pick(random, ['all', 'outgoing', 'incoming'] as const);
      const chosen = direction === 'all' ? [...rules.outgoing, ...rules.incoming] : rules[direction];
      const durationMs = outageMs(random) + random.int(0, 4_000);
      const name = `drop ${direction} packets of ${side.map((machine) => machine.name).join(', ')} for ${durationMs} ms`;
      return { name, run: () => this.#partition(chosen, durationMs) };
    });
  }

  heal(): Promise<string> {
    return Promise.resolve(`${this.#partitions} partitions`);
  }

  close(): Promise<void> {
    for (const namespace of [this.#router, ...this.#machines.map((machine) => machine.namespace)]) namespace.close();
    return Promise.resolve();
  }

  /** Each partition has a table of its own, so that partitions can overlap. */
  async #partition(rules: readonly string[], durationMs: number): Promise<void> {
    const table = `ip partition${++this.#partitions}`;
    const chain = `add chain ${table} crossing { type filter hook forward priority 0; }`;
    const added = rules.map((rule) => `add rule ${table} crossing ${rule}`);
    await this.#router.run('nft', [`add table ${table}`, chain, ...added].join('; '));
    await sleep(durationMs);
    await this.#router.run('nft', `delete table ${table}`);
  }
}
