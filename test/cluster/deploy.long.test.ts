import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import { certificatePaths, writeCertificates } from '../../src/tools/certificates/certificates.js';
import { packageRoot } from '../../src/base/package_root.js';
import { runHosted } from '../tools/cli/support/run_hosted.js';
import { eventually } from './support.js';
import { testDirectory } from '../support/test_directory.js';

/*
 * Runs the samples in deploy/ with their own command lines, environments and files. Only host names and paths
 * are replaced, by loopback addresses and temporary directories.
 */

/** A loopback network that no other test uses. */
const network = `127.${1 + (process.pid % 250)}.${1 + ((process.pid >> 8) % 250)}`;
const elsewhere =
  process.platform === 'linux' ? false : 'NOT TESTED: only Linux has more than one address on loopback by itself';

type Environment = Readonly<Record<string, string>>;
type Replacements = readonly (readonly [string, string])[];

function replaced(text: string, replacements: Replacements): string {
  return replacements.reduce((changed, [from, to]) => changed.replaceAll(from, to), text);
}

/** Runs a server until the test ends, and resolves once it is ready. */
async function serve(test: Test, command: readonly string[], environment: Environment): Promise<void> {
  const [program = '', ...args] = command;
  const env = { PATH: process.env['PATH'], ...environment };
  const child = spawn(program, args, { cwd: packageRoot, env, stdio: ['ignore', 'pipe', 'pipe'] });
  const ended = once(child, 'close');
  test.teardown(async () => {
    child.kill('SIGTERM');
    await ended;
  });
  const errors: string[] = [];
  child.stderr.on('data', (chunk: Buffer) => errors.push(chunk.toString()));
  for await (const line of createInterface(child.stdout)) if (line.includes('"ready"')) return;
  throw new Error(`${command.join(' ')}: ${errors.join('')}`);
}

/** Waits for all three stores, then writes and reads as the documentation describes. */
async function use(test: Test, env: Environment): Promise<void> {
  await eventually('three stores', async () => {
    const { stdout } = await runHosted(['--output', 'json', 'store', 'list'], { env });
    return stdout.toString().split('"address"').length === 4 ? true : null;
  });
  for (const command of [
    ['set', 'greeting', 'hello'],
    ['get', 'greeting'],
  ]) {
    const { code, stdout, stderr } = await runHosted(['kv', ...command], { env });
    test.equal(code, 0, stderr);
    if (command[0] === 'get') test.match(stdout.toString(), /^hello\n?$/);
  }
  const health = await runHosted(['cluster', 'health'], { env });
  test.notMatch(health.stdout.toString(), /insecure|TLS/, 'nothing is open');
}

interface Service {
  readonly command: readonly string[];
  readonly environment?: Environment;
  readonly ports?: readonly string[];
}

t.test(
  'compose.yaml creates a TLS cluster that is reachable only from this machine',
  { skip: elsewhere },
  async (t) => {
    const directory = testDirectory(t);
    const text = await readFile(join(packageRoot, 'deploy/compose.yaml'), 'utf8');
    const { services } = parse(text, { merge: true }) as { services: Readonly<Record<string, Service>> };
    const names = Object.keys(services).filter((name) => name !== 'certificates');
    const addressOf = (name: string): string => `${network}.${10 + names.indexOf(name)}`;
    const run = (name: string): { command: string[]; environment: Environment } => {
      const { command, environment = {} } = services[name] ?? { command: [] };
      const replacements: Replacements = [
        ['/certs', join(directory, 'certs')],
        ['/data', join(directory, name)],
        ['0.0.0.0', addressOf(name)],
        ...names.map((other) => [other, addressOf(other)] as const),
      ];
      return {
        command: command.map((word) => (word === 'node' ? process.execPath : replaced(word, replacements))),
        environment: Object.fromEntries(
          Object.entries(environment).map(([key, value]) => [key, replaced(value, replacements)]),
        ),
      };
    };
    for (const [name, { ports = [] }] of Object.entries(services)) {
      for (const port of ports) t.match(port, /^127\.0\.0\.1:/, `${name} is published on this machine only`);
    }
    const [program = '', ...args] = run('certificates').command;
    t.equal(spawnSync(program, args, { cwd: packageRoot }).status, 0);
    await Promise.all(names.map((name) => serve(t, run(name).command, run(name).environment)));
    const { environment } = run('placement1');
    await use(
      t,
      Object.fromEntries(Object.entries(environment).filter(([key]) => !key.startsWith('SKERRY_PLACEMENT_'))),
    );
  },
);

t.test('the systemd units run the sample configurations with TLS', { skip: elsewhere }, async (t) => {
  const directory = testDirectory(t);
  const addresses = [1, 2, 3].map((machine) => `${network}.${20 + machine}`);
  const certificates = join(directory, 'certs');
  await writeCertificates({ directory: certificates, hosts: addresses, users: ['admin'], days: 1 });
  for (const kind of ['placement', 'store'] as const) {
    const unit = await readFile(join(packageRoot, `deploy/systemd/skerry-${kind}.service`), 'utf8');
    const sample = await readFile(join(packageRoot, `deploy/config/${kind}.yaml`), 'utf8');
    const command = /^ExecStart=(.+)$/m.exec(unit)?.[1] ?? '';
    await Promise.all(
      addresses.map(async (address, at) => {
        const machine = join(directory, String(at + 1));
        await mkdir(machine, { recursive: true });
        const settings = replaced(sample, [
          ['/etc/skerry/certs', certificates],
          ['/var/lib/skerry', machine],
          ['member_id: 1', `member_id: ${at + 1}`],
          ['advertise_address: store1.example.net', `advertise_address: ${address}`],
          ['host: store1', `host: store${at + 1}`],
          ['0.0.0.0', address],
          ['_address: 127.0.0.1', `_address: ${address}`],
          ...addresses.map((one, i) => [`placement${i + 1}.example.net`, one] as const),
        ]);
        await writeFile(join(machine, `${kind}.yaml`), settings);
        const words = replaced(command, [
          ['/usr/bin/node', process.execPath],
          ['/opt/skerry', packageRoot],
          ['/etc/skerry', machine],
        ]);
        await serve(t, words.split(' '), {});
      }),
    );
  }
  const { cert, key } = certificatePaths(certificates, 'user-admin');
  await use(t, {
    SKERRY_PLACEMENT: addresses.map((address) => `${address}:4000`).join(','),
    SKERRY_TLS_CA: certificatePaths(certificates, 'ca').cert,
    SKERRY_TLS_CERT: cert,
    SKERRY_TLS_KEY: key,
  });
});

/** Compose is either a Docker plugin or a standalone program. Validating a file needs no daemon. */
const compose = spawnSync('docker-compose', ['version']).status === 0 ? 'docker-compose' : 'docker compose';

/** The validators, each with a probe command that fails if the program is unavailable. */
const programs = [
  [
    'systemd-analyze --version',
    'systemd-analyze verify deploy/systemd/skerry-placement.service deploy/systemd/skerry-store.service ' +
      'deploy/systemd/skerry-mirror@.service',
  ],
  [`${compose} version`, `${compose} -f deploy/compose.yaml config --quiet`],
] as const;
for (const [probe, command] of programs) {
  const skip = spawnSync(probe, { shell: true }).status === 0 ? false : `NOT TESTED: "${probe}" does not work here`;
  t.test(`"${command}" reports no problems`, { skip }, async (t) => {
    const { status, stderr } = spawnSync(command, { cwd: packageRoot, encoding: 'utf8', shell: true });
    t.strictSame({ status, stderr }, { status: 0, stderr: '' });
  });
}
