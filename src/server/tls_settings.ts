import { X509Certificate } from 'node:crypto';
import { checkServerIdentity } from 'node:tls';
import { z } from 'zod';
import { ConfigError } from '../base/config/config_schema.js';
import { pathSetting } from '../base/config/path_setting.js';
import { identityUri, parseIdentity, type ServerRole } from '../model/identity.js';
import type { Logger } from '../base/logger.js';
import type { Runtime } from '../base/runtime.js';
import { TlsDialler } from '../net/tls/tls_dialler.js';
import { TlsFiles, TlsFilesError, type TlsSources, tlsVersions } from '../net/tls/tls_files.js';
import { parseHostPort } from '../net/transport/port/host_port.js';
import type { ServerTls } from '../net/transport/port/tls_acceptor.js';
import { SeenCertificates } from '../access/seen_certificates.js';

/** The security, restore and logging settings that all servers share. */
export const serverSettings = {
  tls: z
    .object({
      cert: pathSetting.optional().describe('PEM file with the certificate of this server; enables TLS'),
      key: pathSetting.optional().describe('PEM file with the private key of the certificate'),
      passphrase: z.string().optional().describe('passphrase of the private key, if it is encrypted'),
      ca: pathSetting.optional().describe('PEM file with the CA certificates that verify other servers'),
      clientCa: pathSetting
        .optional()
        .describe('PEM file with the CA certificates that verify clients; defaults to tls.ca'),
      revoked: pathSetting
        .optional()
        .describe('PEM file with revoked certificates; any certificate with one of their keys is rejected'),
      requireCertificate: z
        .boolean()
        .default(true)
        .describe('reject clients without a certificate; disable it for clients that authenticate with a token'),
      minVersion: z
        .preprocess((provided) => (typeof provided === 'number' ? String(provided) : provided), z.enum(tlsVersions))
        .default('1.3')
        .describe('minimum TLS version: 1.2 or 1.3'),
    })
    .prefault({}),
  insecure: z
    .boolean()
    .default(false)
    .describe('allow non-loopback addresses without TLS; anyone who can reach a port then has full access'),
  acceptRestore: z
    .string()
    .min(1, 'must not be empty')
    .optional()
    .describe('name of a restore of all machines; the data directory is accepted once although it is an old copy'),
  logLevel: z
    .enum(['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'])
    .default('info')
    .describe('minimum log level: trace, debug, info, warn, error, fatal or silent'),
};

export type SecuritySettings = Pick<z.output<z.ZodObject<typeof serverSettings>>, 'tls' | 'insecure'>;

/**
 * Returns the problems that prevent a server from listening on these addresses. Without TLS, only loopback
 * addresses are allowed unless `insecure` is set.
 */
export function securityProblems({ tls, insecure }: SecuritySettings, addresses: Record<string, string>): string[] {
  const parts = { cert: tls.cert, key: tls.key, ca: tls.ca };
  const missing = Object.entries(parts).filter(([, file]) => file === undefined);
  if (missing.length === 0) return [];
  if (missing.length < 3 || tls.clientCa !== undefined) {
    return missing.map(([name]) => `tls.${name}: is required for TLS, together with cert, key and ca`);
  }
  if (insecure) return [];
  return Object.entries(addresses)
    .filter(([, address]) => !isLoopback(address))
    .map(
      ([key, address]) =>
        `${key}: ${address} can be reached from other machines, but TLS is not configured: ` +
        'set tls.cert, tls.key and tls.ca (skerry cert creates them), or insecure: true',
    );
}

/** Returns whether the address is a loopback address. */
export function isLoopback(address: string): boolean {
  const host = parseHostPort(address)?.host ?? address;
  return host === 'localhost' || host === '::1' || /^127(\.\d+){3}$/.test(host);
}

/** The TLS configuration of a server for incoming and outgoing connections. */
export interface ServerTlsSetup {
  readonly accepting: ServerTls;
  readonly seen: SeenCertificates;
  /** Returns a dialler for connections to servers that have the given role. */
  readonly dialling: (role: ServerRole) => TlsDialler;
}

/** Loads the TLS configuration, or returns null if the server has no certificate. @throws ConfigError */
export function loadServerTls(
  { tls, insecure }: SecuritySettings,
  role: ServerRole,
  runtime: Runtime,
  logger: Logger,
): ServerTlsSetup | null {
  if (tls.cert === undefined) {
    if (insecure) logger.warn({ insecure }, 'TLS is disabled: anyone who can reach this server controls the cluster');
    return null;
  }
  const { cert, key, passphrase, ca, clientCa, revoked, minVersion, requireCertificate: certificateRequired } = tls;
  const open = (sources: TlsSources): TlsFiles =>
    new TlsFiles(sources, runtime, (problem) =>
      logger.error({ problem }, 'certificate reload failed; keeping the old ones'),
    );
  try {
    const files = open({ cert, key, passphrase, ca, revoked, minVersion });
    const clients = clientCa === undefined ? null : open({ ca: clientCa });
    const seen = new SeenCertificates();
    return {
      accepting: { files, clients, role, certificateRequired, onPeer: (identity) => seen.note(identity) },
      seen,
      dialling: (expected) => new TlsDialler(files, expected),
    };
  } catch (error) {
    if (error instanceof TlsFilesError) throw new ConfigError([`tls: ${error.message}`]);
    throw error;
  }
}

/**
 * Checks that the certificate has the server's role and is valid for the address that clients and peers dial,
 * now and at each reload.
 * @throws ConfigError
 */
export function requireName(tls: ServerTlsSetup | null, address: string): void {
  if (tls === null) return;
  const { files, role } = tls.accepting;
  const { cert } = files.current().options;
  const host = parseHostPort(address)?.host;
  if (typeof cert !== 'string') return;
  files.findCertificateProblem = (text) => {
    const certificate = new X509Certificate(text);
    return findRoleProblem(certificate, role) ?? (host === undefined ? null : findNameProblem(certificate, host));
  };
  const problem = files.findCertificateProblem(cert);
  if (problem !== null) throw new ConfigError([`tls.cert: ${problem}`]);
}

function findRoleProblem({ subjectAltName }: X509Certificate, role: ServerRole): string | null {
  const identity = parseIdentity(subjectAltName);
  if (identity.kind === 'server' && identity.role === role) return null;
  const actual = identity.kind === 'anonymous' ? 'has no identity' : `has the identity ${identityUri(identity)}`;
  return (
    `the certificate ${actual}, but other servers require ${identityUri({ kind: 'server', role })}; ` +
    `use ${role}.pem and ${role}-key.pem of skerry cert`
  );
}

function findNameProblem(certificate: X509Certificate, host: string): string | null {
  if (checkServerIdentity(host, certificate.toLegacyObject()) === undefined) return null;
  return (
    `the certificate does not name ${host}, so clients and peers would reject it; ` +
    'create one that lists this host with skerry cert --hosts'
  );
}
