import { createPublicKey, generateKeyPair, randomBytes, sign, X509Certificate } from 'node:crypto';
import { appendFile, mkdir, readdir, readFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { identityUri, type Identity } from '../../model/identity.js';
import { realWallMs } from '../../base/real_time.js';
import { replaceFile, type ReplaceOptions } from '../../base/replace_file.js';
import { ignoreCodes } from '../../base/thrown.js';
import { findIssueProblem, findSigningCa, type Pair, parseKey, rejectCertificates } from './certificate_checks.js';
import { normalizeHost } from './host_names.js';

/**
 * Certificates, signed by a CA whose private key is by default stored in the same directory:
 *
 *     ca.pem, ca-key.pem          the CA
 *     store.pem, store-key.pem    shared by all stores (placement.pem: by all placement members)
 *     user-NAME.pem, ...          a client certificate
 *     revoked.pem                 certificates whose keys have leaked, initially empty
 */
export interface Certificates {
  readonly directory: string;
  /** The host names and addresses of the servers. If it is empty, only user certificates are created. */
  readonly hosts: readonly string[];
  readonly users: readonly string[];
  /** The validity period from now. Zero or less creates expired certificates. */
  readonly days: number;
  /** The servers that get a certificate for `hosts`. Default: both. */
  readonly roles?: readonly ('store' | 'placement')[];
  /** The directory of the CA and of revoked.pem. Default: `directory`. */
  readonly caDirectory?: string;
  /** The size of the key of a new CA. */
  readonly caKeyBits?: number;
}

/** Returns the paths of a certificate and its key. */
export function certificatePaths(directory: string, name: string): Pair {
  return { cert: join(directory, `${name}.pem`), key: join(directory, `${name}-key.pem`) };
}

export function revokedPath(directory: string): string {
  return join(directory, 'revoked.pem');
}

/** The loopback names and addresses. */
export const loopbackNames: readonly string[] = Object.freeze(['localhost', '127.0.0.1', '::1']);

const dayMs = 86_400_000;
const caValidityDays = 3_650;
const keyBits = 2_048;
/** RFC 5280, appendix A. A longer name is cut, because only the URI identifies its owner. */
const commonNameLengthMax = 64;

/**
 * Writes certificates signed by the directory's CA. An existing CA and existing keys are reused. Running servers
 * reload these files, so all of them are verified before the first one is written.
 */
export async function writeCertificates(request: Certificates): Promise<string[]> {
  const { directory, hosts, users, days, caDirectory = directory, caKeyBits = keyBits } = request;
  const hostNames = hosts.map(toAltName);
  await mkdir(directory, { recursive: true });
  const files: NewFiles = new Map();
  const ca = await loadOrCreateCa(caDirectory, files, caKeyBits);
  const roles = hosts.length === 0 ? [] : (request.roles ?? ['store', 'placement']);
  const subjects: Subject[] = [
    ...roles.map((role): Subject => ({ name: role, identity: { kind: 'server', role } })),
    ...[...new Set(users)].map((name): Subject => ({ name: `user-${name}`, identity: { kind: 'user', name } })),
  ];
  for (const { name, identity } of subjects) {
    const altNames = [{ type: 6, value: identityUri(identity) }, ...(identity.kind === 'server' ? hostNames : [])];
    const extensions = [
      { name: 'basicConstraints', cA: false, critical: true },
      { name: 'keyUsage', digitalSignature: true, keyEncipherment: true, critical: true },
      { name: 'extKeyUsage', clientAuth: true, serverAuth: identity.kind === 'server' },
      { name: 'subjectAltName', altNames },
    ];
    const paths = certificatePaths(directory, name);
    // The certificate of a user "ada-key" has the path of ada's key.
    if (files.has(paths.cert) || files.has(paths.key) || (await isKeyFile(paths.cert))) {
      rejectCertificates(`the files of ${name} would overwrite those of another user`, 'choose another user name');
    }
    const key = await loadOrCreateKey(paths.key, files);
    const cert = await issueCertificate({ name, days, extensions, key, ca });
    const problem = findIssueProblem({ cert, key }, ca.cert);
    if (problem !== null) rejectCertificates(`the new ${paths.cert} ${problem}`, `check ca.pem and ${paths.key}`);
    files.set(paths.cert, { text: cert, options: {} });
  }
  for (const [path, { text, options }] of files) await replaceFile(path, text, options);
  // Creates the file if it is missing, and otherwise leaves it unchanged.
  await appendFile(revokedPath(caDirectory), '');
  return [
    certificatePaths(caDirectory, 'ca').cert,
    ...subjects.map(({ name }) => certificatePaths(directory, name).cert),
  ];
}

/** Returns the hosts that the directory's server certificate names, if it has one. */
export async function readCertificateHosts(directory: string): Promise<string[]> {
  const cert = await readIfExists(certificatePaths(directory, 'store').cert);
  const names = cert === null ? '' : (new X509Certificate(cert).subjectAltName ?? '');
  return [...names.matchAll(/(?:DNS|IP Address):([^,]+)/g)].flatMap(([, host = '']) => normalizeHost(host) ?? []);
}

interface Subject {
  readonly name: string;
  readonly identity: Exclude<Identity, { kind: 'anonymous' }>;
}

function toAltName(text: string): object {
  const host = normalizeHost(text);
  if (host === null) throw new Error(`"${text}" is neither a host name nor an IP address`);
  return isIP(host) === 0 ? { type: 2, value: host } : { type: 7, ip: host };
}

/** The files that have yet to be written, by path. A key precedes its certificate, and the CA precedes all others. */
type NewFiles = Map<string, { readonly text: string; readonly options: ReplaceOptions }>;

async function loadOrCreateCa(directory: string, files: NewFiles, bits: number): Promise<Pair> {
  const paths = certificatePaths(directory, 'ca');
  const known = await readIfExists(paths.cert);
  if (known !== null) {
    const knownKey = await readIfExists(paths.key);
    if (knownKey === null) rejectCertificates(`${paths.key} is missing`, `put back the key of ${paths.cert}`);
    return findSigningCa({ cert: known, key: knownKey }, paths);
  }
  // The owners of these certificates would reject a new CA. Deleting both of its files requests one regardless.
  const issued = (await readdir(directory)).find((file) => /^(store|placement|user-.+)(?<!-key)\.pem$/.test(file));
  if (issued !== undefined && (await readIfExists(paths.key)) !== null) {
    const remedy = `put it back, or also delete ${paths.key} to create a new CA`;
    rejectCertificates(`${paths.cert} is missing, although ${issued} exists`, remedy);
  }
  // A key without any certificate is the result of an interrupted first run.
  const key = await loadOrCreateKey(paths.key, files, bits);
  const extensions = [
    { name: 'basicConstraints', cA: true, critical: true },
    { name: 'keyUsage', keyCertSign: true, cRLSign: true, critical: true },
  ];
  const name = `Skerry CA ${randomBytes(4).toString('hex')}`;
  const cert = await issueCertificate({ name, days: caValidityDays, extensions, key, ca: null });
  files.set(paths.cert, { text: cert, options: {} });
  return { cert, key };
}

async function loadOrCreateKey(file: string, files: NewFiles, bits = keyBits): Promise<string> {
  const known = await readIfExists(file);
  if (known !== null) {
    parseKey(known, file);
    return known;
  }
  const { privateKey } = await promisify(generateKeyPair)('rsa', { modulusLength: bits });
  const key = privateKey.export({ type: 'pkcs1', format: 'pem' });
  files.set(file, { text: key, options: { mode: 0o600 } });
  return key;
}

async function isKeyFile(file: string): Promise<boolean> {
  return file.endsWith('-key.pem') && (await readIfExists(file))?.includes('PRIVATE KEY-----') === true;
}

async function readIfExists(file: string): Promise<string | null> {
  return (await readFile(file, 'utf8').catch(ignoreCodes('ENOENT'))) ?? null;
}

interface Request {
  readonly name: string;
  readonly days: number;
  readonly extensions: readonly object[];
  readonly key: string;
  /** The signing CA, or null for a self-signed certificate. */
  readonly ca: Pair | null;
}

/** @returns the certificate as PEM */
async function issueCertificate({ name, days, extensions, key, ca }: Request): Promise<string> {
  // Imported lazily, because loading it takes as long as a typical command.
  const { default: forge } = await import('node-forge');
  const { asn1, pki, util } = forge;
  const certificate = pki.createCertificate();
  certificate.publicKey = pki.publicKeyFromPem(createPublicKey(key).export({ type: 'spki', format: 'pem' }));
  // A leading 1 keeps the number positive and its encoding minimal, as DER requires.
  certificate.serialNumber = `1${randomBytes(16).toString('hex').slice(1)}`;
  const endMs = realWallMs() + days * dayMs;
  // Backdated by a day to allow for clock skew.
  certificate.validity.notBefore = new Date(Math.min(realWallMs(), endMs) - dayMs);
  certificate.validity.notAfter = new Date(endMs);
  // The default string type, PrintableString, has neither _ nor @.
  const subject = [{ name: 'commonName', value: name.slice(0, commonNameLengthMax), valueTagClass: asn1.Type.UTF8 }];
  certificate.setSubject(subject);
  const issuer = ca === null ? certificate : pki.certificateFromPem(ca.cert);
  // The parser returns the bytes of a UTF8String, which the encoder would encode a second time.
  certificate.setIssuer(
    issuer.subject.attributes.map((one) =>
      one.valueTagClass === asn1.Type.UTF8 ? { ...one, value: util.decodeUtf8(one.value) } : one,
    ),
  );
  // Verifiers compare this identifier with the one in the CA's certificate, however that was derived.
  const statedId = issuer.getExtension('subjectKeyIdentifier')?.subjectKeyIdentifier;
  const keyIdentifier = util.hexToBytes(statedId ?? issuer.generateSubjectKeyIdentifier().toHex());
  certificate.setExtensions([
    ...extensions,
    { name: 'subjectKeyIdentifier' },
    { name: 'authorityKeyIdentifier', keyIdentifier },
  ]);
  // The RSA implementation of node-forge is written in JavaScript, and is far slower than that of Node.js.
  const signBody = (): string => {
    const body = Buffer.from(asn1.toDer(certificate.tbsCertificate).getBytes(), 'latin1');
    return sign('sha256', body, ca?.key ?? key).toString('latin1');
  };
  certificate.sign({ sign: signBody }, forge.md.sha256.create());
  return pki.certificateToPem(certificate).replaceAll('\r', '');
}
