import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, readFile, rename } from 'node:fs/promises';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { lockDirectory } from '../../base/locks/directory_lock.js';
import { packageRoot } from '../../base/package_root.js';
import { ignoreCodes } from '../../base/thrown.js';
import { parseKey } from '../certificates/certificate_checks.js';
import { certificatePaths, loopbackNames, revokedPath, writeCertificates } from '../certificates/certificates.js';
import { normalizeHost } from '../certificates/host_names.js';
import {
  configDirectory,
  formatAddress,
  type MachineManifest,
  manifestName,
  nameUnit,
  readJson,
  readText,
  type ServerKind,
  updateFile,
} from './machine_folder.js';

/*
 * Writes the directory from which a cluster is deployed. It opens no connection.
 *
 *     cluster.json     the machines that run placement
 *     ca/              the CA with its key, and revoked.pem
 *     machines/HOST/   see machine_folder.ts
 *     users/NAME/      profile.json, and the files that it names
 *
 * Every file is written atomically, and every run completes all folders. An interrupted run is therefore repaired
 * by repeating it. Keys and configurations are never replaced.
 */

export interface Preparation {
  readonly directory: string;
  /** Normalized and distinct. Those without a folder are added. */
  readonly hosts: readonly string[];
  readonly users: readonly string[];
  /** The machine whose placement member the only one of `hosts` takes over. */
  readonly replace?: string | undefined;
  readonly renew: boolean;
  readonly days: number;
}

export interface PreparedFolder {
  readonly path: string;
  readonly contents: string;
  readonly state: 'written' | 'unchanged';
}

interface Members {
  /** The initial placement members, in the order of their ids. */
  readonly initial: readonly string[];
  readonly current: readonly string[];
  /** The members that replaced another one, and so must not use an initial id. */
  readonly joined: readonly string[];
}

/** The request does not fit the directory. No file was changed. */
export class PreparationError extends Error {
  override readonly name = 'PreparationError';
}

/** The smallest group that survives the loss of a machine. */
const memberCount = 3;
/** The CA lasts for ten years, and NIST SP 800-57 accepts 2,048 bits only until 2030. */
const caKeyBits = 3_072;
const placementPort = 4_000;
const storePort = 4_100;

export async function prepareCluster(request: Preparation): Promise<PreparedFolder[]> {
  // A rejected first run must leave no directory behind.
  if (!existsSync(request.directory)) chooseMembers(request, undefined);
  await mkdir(request.directory, { recursive: true, mode: 0o700 });
  // Two runs could otherwise each create the same key.
  const lock = lockDirectory(request.directory, 'exclusive');
  try {
    return await writeFolders(request);
  } finally {
    lock.release();
  }
}

async function writeFolders(request: Preparation): Promise<PreparedFolder[]> {
  const { directory, hosts, users, replace, days } = request;
  const membersPath = join(directory, 'cluster.json');
  const caDirectory = join(directory, 'ca');
  const known = await readJson<Members>(membersPath);
  const machines = (await listFolders(join(directory, 'machines'))).filter((name) => normalizeHost(name) === name);
  const required = known !== undefined || machines.length > 0 ? [membersPath, join(caDirectory, 'ca.pem')] : [];
  const missing = required.find((path) => !existsSync(path));
  if (missing !== undefined) throw new PreparationError(`${missing} is missing: put it back`);
  const members = chooseMembers(request, known);
  await writeCertificates({ directory: caDirectory, hosts: [], users: [], days, caKeyBits });
  if (replace !== undefined && known?.joined.includes(replace) === false) {
    // A machine that returns with this configuration and an empty disk would claim the id of the lost member.
    const config = join(directory, 'machines', replace, 'placement.yaml');
    await rename(config, `${config}.replaced`).catch(ignoreCodes('ENOENT'));
  }
  await updateFile(membersPath, formatJson(members));
  const folders: PreparedFolder[] = [];
  for (const host of new Set([...members.current, ...machines, ...hosts])) {
    folders.push(await writeMachine(request, members, host));
  }
  for (const user of new Set(['admin', ...(await listFolders(join(directory, 'users'))), ...users])) {
    folders.push(await writeUser(request, members, user));
  }
  return folders;
}

function chooseMembers({ directory, hosts, replace }: Preparation, known: Members | undefined): Members {
  if (known === undefined) {
    if (hosts.length < memberCount || replace !== undefined) {
      const remedy = `name at least ${memberCount} machines for a new one, or pass --dir for an existing one`;
      throw new PreparationError(`${directory} has no cluster: ${remedy}`);
    }
    const initial = hosts.slice(0, memberCount);
    return { initial, current: initial, joined: [] };
  }
  const { initial, current, joined } = known;
  const listed = `the placement members of ${directory} are ${current.join(', ')}`;
  if (replace === undefined) {
    const omitted = current.filter((host) => !hosts.includes(host));
    const isCorrection = hosts.length >= memberCount && omitted.length > 0 && omitted.length < current.length;
    if (!isCorrection) return known;
    const remedy = `name only the machines to add, or correct an address with --replace ${omitted[0] ?? ''} ADDRESS`;
    throw new PreparationError(`${listed}: ${remedy}`);
  }
  const [host] = hosts;
  if (host === undefined || hosts.length > 1) throw new PreparationError('--replace needs exactly one new address');
  const isRepeated = joined.includes(host) && current.includes(host) && !current.includes(replace);
  if (isRepeated) return known;
  if (!current.includes(replace) || (host !== replace && current.includes(host))) {
    throw new PreparationError(`${listed}: --replace needs one of these, and then a machine that is not another one`);
  }
  return {
    initial,
    current: current.map((member) => (member === replace ? host : member)),
    joined: [...new Set([...joined, host])],
  };
}

async function writeMachine(request: Preparation, members: Members, host: string): Promise<PreparedFolder> {
  const path = join(request.directory, 'machines', host);
  const servers: ServerKind[] = members.current.includes(host) ? ['placement', 'store'] : ['store'];
  // The dashboard listens on loopback.
  const subjects = { hosts: [host, ...loopbackNames], roles: servers, users: [] };
  const writes = await updateCertificates(request, join(path, 'certs'), subjects);
  writes.push(
    await updateFile(
      revokedPath(join(path, 'certs')),
      await readFile(revokedPath(join(request.directory, 'ca')), 'utf8'),
    ),
  );
  for (const server of servers) {
    const config = join(path, `${server}.yaml`);
    if (!existsSync(config)) writes.push(await updateFile(config, formatConfig(server, host, members)));
    const unit = await readFile(join(packageRoot, 'deploy/systemd', nameUnit(server)), 'utf8');
    writes.push(await updateFile(join(path, nameUnit(server)), unit));
  }
  writes.push(await updateFile(join(path, manifestName), formatJson({ host, servers } satisfies MachineManifest)));
  return { path, contents: servers.join(', '), state: writes.includes(true) ? 'written' : 'unchanged' };
}

async function writeUser(request: Preparation, members: Members, user: string): Promise<PreparedFolder> {
  const path = join(request.directory, 'users', user);
  const writes = await updateCertificates(request, path, { hosts: [], roles: [], users: [user] });
  const tls = { ca: 'ca.pem', ...certificatePaths('', `user-${user}`) };
  writes.push(await updateFile(join(path, 'profile.json'), formatJson({ placement: listAddresses(members), tls })));
  return { path, contents: 'profile.json', state: writes.includes(true) ? 'written' : 'unchanged' };
}

/** Issues the certificates that a folder lacks, or all of them for a renewal. Returns whether each step wrote. */
async function updateCertificates(
  { directory: root, renew, days }: Preparation,
  directory: string,
  subjects: { hosts: string[]; roles: ServerKind[]; users: string[] },
): Promise<boolean[]> {
  const caDirectory = join(root, 'ca');
  const names = [...subjects.roles, ...subjects.users.map((user) => `user-${user}`)];
  const mustIssue = renew || (await Promise.all(names.map((name) => hasPair(directory, name)))).includes(false);
  await mkdir(directory, { recursive: true, mode: 0o700 });
  if (mustIssue) await writeCertificates({ ...subjects, directory, caDirectory, days });
  return [mustIssue, await updateFile(join(directory, 'ca.pem'), await readFile(join(caDirectory, 'ca.pem'), 'utf8'))];
}

async function hasPair(directory: string, name: string): Promise<boolean> {
  const paths = certificatePaths(directory, name);
  const [cert, key] = await Promise.all([readText(paths.cert), readText(paths.key)]);
  return cert !== undefined && key !== undefined && new X509Certificate(cert).checkPrivateKey(parseKey(key, paths.key));
}

function formatConfig(server: ServerKind, host: string, members: Members): string {
  const certs = join(configDirectory, 'certs');
  const tls = { ...certificatePaths(certs, server), ca: join(certs, 'ca.pem'), revoked: revokedPath(certs) };
  const own = server === 'store' ? listStoreSettings(host, members) : listPlacementSettings(host, members);
  const settings = { ...own, data_dir: `/var/lib/skerry/${server}`, tls };
  return `# /opt/skerry/docs/configuration.md lists all settings.\n${stringify(settings)}`;
}

function listStoreSettings(host: string, members: Members): object {
  return {
    address: formatAddress(host, storePort),
    placement: listAddresses(members),
    labels: { host: host.replaceAll(':', '-') },
    metrics_address: formatAddress(host, 9_100),
  };
}

function listPlacementSettings(host: string, members: Members): object {
  const address = formatAddress(host, placementPort);
  const initial = Object.fromEntries(members.initial.map((one, at) => [at + 1, formatAddress(one, placementPort)]));
  const membership = members.joined.includes(host)
    ? { address, join: listAddresses(members).filter((other) => other !== address) }
    : { member_id: members.initial.indexOf(host) + 1, members: initial };
  return {
    ...membership,
    metrics_address: formatAddress(host, 9_101),
    dashboard_address: '127.0.0.1:9102',
    audit_log: 'stderr',
  };
}

function listAddresses(members: Members): string[] {
  return members.current.map((host) => formatAddress(host, placementPort));
}

async function listFolders(directory: string): Promise<string[]> {
  const entries = (await readdir(directory, { withFileTypes: true }).catch(ignoreCodes('ENOENT'))) ?? [];
  return entries.filter((entry) => entry.isDirectory()).map(({ name }) => name);
}

function formatJson(value: object): string {
  return `${JSON.stringify(value, null, 2)}\n`;
}
