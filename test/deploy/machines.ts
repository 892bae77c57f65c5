import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { must } from '../../src/base/assert.js';
import { tryCall } from '../../src/base/thrown.js';
import { Namespace } from '../cluster/faults/namespace_network.js';
import { eventually } from '../cluster/support.js';
import { ended } from '../tools/cli/support/run_skerry.js';

/** The stand-ins for the programs that need a real machine. $MACHINES has a directory for each address. */
const standIns = {
  sudo: 'exec "$@"',
  scp: `for target; do :; done
    while [ $# -gt 1 ]; do [ "$1" = -r ] || cp -r "$1" "$MACHINES/\${target%:}/home/"; shift; done`,
  ssh: '[ "$1" != -t ] || shift; exec sh "$MACHINES/$1/enter" "$2"',
  // It runs the command of each unit as the unit's user, with the directories that the unit requests.
  systemctl: `[ "$*" != daemon-reload ] || exit 0
    [ "$1 $2" = 'enable --now' ]; shift 2
    for unit; do
      get() { sed -n "s/^$1=//p" "/etc/systemd/system/$unit"; }
      [ ! -e "$HOME/$unit.log" ] || continue
      install -d -o "$(get User)" -m "$(get StateDirectoryMode)" "/var/lib/$(get StateDirectory)"
      (cd / && umask "$(get UMask)" && exec env -i PATH=/usr/bin:/bin setpriv --reuid "$(get User)" \\
        --regid "$(get Group)" --clear-groups --no-new-privs $(get ExecStart)) > "$HOME/$unit.log" 2>&1 < /dev/null &
    done`,
  ...Object.fromEntries(['npm', 'c++', 'cc'].map((name) => [name, `echo 'there is no ${name}' >&2; exit 127`])),
};

/** The administrator's computer, which is also the switch of the network. */
export const workstation = '10.0.0.100';

/**
 * Machines in 10.0.0.0/24, without a route to anything else. Each sees /etc, /opt and /var through an overlay of its
 * own, so what it installs stays in a temporary directory.
 */
export class Machines {
  readonly root = mkdtempSync(join(tmpdir(), 'skerry-machines-'));
  readonly #namespaces = new Map<string, Namespace>();

  /** The workstation must be the first. */
  async add(address: string): Promise<void> {
    const namespace = await Namespace.create();
    this.#namespaces.set(address, namespace);
    const bin = join(this.root, 'bin');
    for (const path of [bin, this.findHome(address)]) mkdirSync(path, { recursive: true });
    for (const [name, code] of Object.entries(standIns)) {
      writeFileSync(join(bin, name), `#!/bin/sh -e\n${code}\n`, { mode: 0o755 });
    }
    const path = `${bin}:${dirname(process.execPath)}:/usr/sbin:/usr/bin:/sbin:/bin`;
    const shell = `env -i -C ${this.findHome(address)} HOME=${this.findHome(address)} MACHINES=${this.root} PATH=${path}`;
    const enter = `exec ${namespace.mountLauncher.join(' ')} ${shell} bash -eo pipefail -c "$1"\n`;
    writeFileSync(join(this.root, address, 'enter'), enter);
    if (address !== workstation) {
      const link = `veth${this.#namespaces.size}`;
      const pair = `ip link add name ${link} type veth peer name eth0 netns ${namespace.pid}`;
      await this.run(workstation, `${pair}; ip link set ${link} master eth0 up`);
    }
    await this.run(
      address,
      `${address === workstation ? 'ip link add name eth0 type bridge' : ''}
      ip link set lo up; ip address add ${address}/24 dev eth0; ip link set eth0 up
      for name in etc opt var; do
        layer=${this.root}/${address}/$name; mkdir -p $layer/upper $layer/work
        mount -n -t overlay overlay -o lowerdir=/$name,upperdir=$layer/upper,workdir=$layer/work /$name
      done`,
    );
  }

  findHome(address: string): string {
    return join(this.root, address, 'home');
  }

  /** Runs a script in a machine's home directory, and returns its standard output. @throws if a command fails */
  async run(address: string, script: string): Promise<string> {
    const child = spawn('sh', [join(this.root, address, 'enter'), script], { stdio: ['ignore', 'pipe', 'pipe'] });
    const { code, stdout, stderr } = await ended(child);
    if (code !== 0) throw new Error(`exit code ${code} on ${address}: ${stderr}${stdout.toString()}\n${script}`);
    return stdout.toString();
  }

  /** Cuts the power of a machine: kills every process in its namespace. */
  async kill(address: string): Promise<void> {
    const { pid } = must(this.#namespaces.get(address), 'a running machine');
    const readNamespace = (id: string): string | null =>
      tryCall(() => readlinkSync(`/proc/${id}/ns/net`), 'ENOENT', 'ESRCH', 'EACCES');
    const own = must(readNamespace(String(pid)), 'the namespace of the machine');
    this.#namespaces.delete(address);
    await eventually(`the end of ${address}`, () => {
      const processes = readdirSync('/proc').filter((id) => /^\d+$/.test(id) && readNamespace(id) === own);
      for (const id of processes) tryCall(() => process.kill(Number(id), 'SIGKILL'), 'ESRCH');
      return Promise.resolve(processes.length === 0 ? true : null);
    });
  }

  async close(): Promise<void> {
    for (const address of [...this.#namespaces.keys()]) await this.kill(address);
    rmSync(this.root, { recursive: true, force: true });
  }
}
