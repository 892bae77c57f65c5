import { spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { type AddressInfo, createServer, isIP } from 'node:net';
import { join } from 'node:path';
import { errorMessage } from '../../base/thrown.js';
import { parseKey } from '../certificates/certificate_checks.js';
import { certificatePaths } from '../certificates/certificates.js';
import {
  configDirectory,
  type MachineManifest,
  manifestName,
  nameUnit,
  readJson,
  readText,
  updateFile,
} from './machine_folder.js';

/** The units run the servers from here. */
const programDirectory = '/opt/skerry/bin';
const unitDirectory = '/etc/systemd/system';

/**
 * Installs a machine's folder and starts its servers. Each step can be repeated. Certificates and units are replaced,
 * but keys and configurations are not, and a running server is not restarted. Returns a report.
 */
export async function installMachine(folder: string): Promise<string[]> {
  const manifest = await readJson<MachineManifest>(join(folder, manifestName));
  if (manifest === undefined) reject(`${folder} has no ${manifestName}`, 'name a folder of cluster/machines');
  const { host, servers } = manifest;
  const files = await readFolder(folder, manifest);
  await checkAddress(host);
  checkSystem();
  await checkKeys(files);

  // The servers must be able to read the files, whatever mask the administrator has.
  process.umask(0o022);
  if (spawnSync('id', ['skerry']).status !== 0) run('useradd', '--system', '--user-group', 'skerry');
  const certs = join(configDirectory, 'certs');
  await mkdir(configDirectory, { recursive: true });
  await mkdir(certs, { recursive: true, mode: 0o750 });
  const report: string[] = [];
  for (const [name, text] of files) {
    const path = join(name.endsWith('.service') ? unitDirectory : configDirectory, name);
    const installed = await readText(path);
    if (name.endsWith('.yaml') && installed !== undefined) {
      if (installed !== text) report.push(`kept ${path}, which differs from that of the folder`);
    } else if (await updateFile(path, adapt(name, text, installed), name.endsWith('-key.pem') ? 0o640 : 0o644)) {
      report.push(`wrote ${path}`);
    }
  }
  run('chgrp', '-R', 'skerry', certs);
  for (const server of servers) {
    const command = [
      join(programDirectory, `skerry-${server}.js`),
      '--config',
      join(configDirectory, `${server}.yaml`),
    ];
    run('runuser', '-u', 'skerry', '--', process.execPath, ...command, '--check');
  }
  const units = servers.map(nameUnit);
  run('systemctl', 'daemon-reload');
  run('systemctl', 'enable', '--now', ...units);
  return [...report, `${host} is installed, and systemd runs ${units.join(' and ')}`];
}

function reject(problem: string, remedy: string): never {
  throw new Error(`${problem}, so nothing was installed: ${remedy}`);
}

/** Returns the files by their names in the folder. A key precedes its certificate. */
async function readFolder(folder: string, { servers }: MachineManifest): Promise<Map<string, string>> {
  const files = new Map<string, string>();
  const read = async (name: string): Promise<string> => {
    const text = await readText(join(folder, name));
    if (text === undefined || (text === '' && name !== 'certs/revoked.pem')) {
      reject(`${join(folder, name)} is missing or empty`, 'copy the folder again');
    }
    files.set(name, text);
    return text;
  };
  for (const name of ['certs/ca.pem', 'certs/revoked.pem']) await read(name);
  for (const server of servers) {
    const { cert, key } = certificatePaths('certs', server);
    const privateKey = parseKey(await read(key), join(folder, key));
    if (!new X509Certificate(await read(cert)).checkPrivateKey(privateKey)) {
      reject(`${join(folder, cert)} does not match its key`, 'prepare and copy the folder again');
    }
    for (const name of [`${server}.yaml`, nameUnit(server)]) await read(name);
  }
  return files;
}

/** Listens as the servers will, which reveals a mistyped address and the folder of another machine. */
async function checkAddress(host: string): Promise<void> {
  const server = createServer().listen(0, host);
  await once(server, 'listening').catch((error: unknown) => {
    const remedy = 'use the folder of this machine, or see "Correcting an address" in /opt/skerry/deploy/README.md';
    reject(`${host} is not an address of this machine (${errorMessage(error)})`, remedy);
  });
  const { address } = server.address() as AddressInfo;
  server.close();
  if (isIP(host) === 0 && /^(127\.|::1$)/.test(address)) {
    reject(`${host} resolves to ${address}, which other machines cannot reach`, 'correct /etc/hosts');
  }
}

function checkSystem(): void {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) reject('this needs root on Linux', 'use sudo');
  if (!existsSync(programDirectory)) reject(`${programDirectory} is missing`, 'unpack the server package in /opt');
  if (/^\/(home|root|tmp)\//.test(process.execPath)) {
    reject(`the units hide ${process.execPath} from the servers`, 'install Node.js in /usr or /usr/local');
  }
}

async function checkKeys(files: ReadonlyMap<string, string>): Promise<void> {
  for (const [name, text] of files) {
    const path = join(configDirectory, name);
    if (name.endsWith('-key.pem') && ((await readText(path)) ?? text) !== text) {
      reject(`${path} is another key`, 'use the folder that this machine got before, or delete the key if it leaked');
    }
  }
}

/** Returns the text that a file of the folder has on this machine. */
function adapt(name: string, text: string, installed = ''): string {
  if (name.endsWith('.service')) return text.replace('ExecStart=/usr/bin/node', () => `ExecStart=${process.execPath}`);
  if (name !== 'certs/revoked.pem') return text;
  // An older folder must not make a revoked key valid again.
  const revoked = `${installed}\n${text}`.match(/-----BEGIN [^]*?-----END [^-]*-----/g) ?? [];
  return [...new Set(revoked)].map((certificate) => `${certificate}\n`).join('');
}

function run(program: string, ...args: string[]): void {
  const { status, stderr, error } = spawnSync(program, args, { cwd: '/', encoding: 'utf8' });
  if (status === 0) return;
  const cause = error === undefined ? stderr.trim() : error.message;
  throw new Error(`\`${[program, ...args].join(' ')}\` failed: ${cause}\nCorrect that, and repeat this command.`);
}
