import { X509Certificate } from 'node:crypto';
import { createSecureContext, DEFAULT_CIPHERS, type SecureContext, type SecureContextOptions } from 'node:tls';
import { redactSecrets } from '../../base/redact.js';
import type { Runtime } from '../../base/runtime.js';
import { errorMessage } from '../../base/thrown.js';
import { type PemSource, readPem, TlsFilesError } from './pem_source.js';
import { RevokedKeys } from './revoked_keys.js';

export { TlsFilesError };

/** The TLS credentials. Each certificate or key is the path of a PEM file, or the PEM text itself. */
export interface TlsSources {
  /** The CA certificates that verify the peer. Defaults to the CAs that Node.js trusts. */
  readonly ca?: PemSource | readonly PemSource[] | undefined;
  /** The certificate to present to the peer, followed by any intermediate CA certificates. */
  readonly cert?: PemSource | undefined;
  /** The certificate's private key. */
  readonly key?: PemSource | undefined;
  /** The passphrase of `key`, if it is encrypted. */
  readonly passphrase?: string | undefined;
  /** Revoked certificates. A peer whose certificate has the same key as one of these is rejected. */
  readonly revoked?: PemSource | readonly PemSource[] | undefined;
  /** The minimum TLS version. Defaults to 1.3. */
  readonly minVersion?: TlsVersion | undefined;
}

export const tlsVersions = ['1.2', '1.3'] as const;
export type TlsVersion = (typeof tlsVersions)[number];

/** The contents of the TLS files at one point in time. */
export interface TlsMaterial {
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
  /** The validity period of the local certificate, or null if there is no certificate. */
  readonly validity: CertificateValidity | null;
}

/** A validity period in milliseconds since the Unix epoch. */
export interface CertificateValidity {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A certificate is overdue for renewal when less than this fraction of its validity period remains. */
const overdueShare = 0.1;

// The version is compared as numbers, because localeCompare() would load the ICU data in every process.
const [opensslMajor = 0, opensslMinor = 0] = process.versions.openssl.split('.').map(Number);

/**
 * From OpenSSL 3.5, Node.js prefers the post-quantum key exchange X25519MLKEM768, and a list of curves would
 * turn that off. With earlier versions the default can select P-384, which doubles the cost of a handshake.
 */
const hasPostQuantumDefault = opensslMajor > 3 || (opensslMajor === 3 && opensslMinor >= 5);
const curves = hasPostQuantumDefault ? {} : { ecdhCurve: 'X25519:P-256:P-384' };

/** AES-128 is preferred. It is 1.5 times as fast as the AES-256 default of Node.js, and both are secure. */
const fastestCipher = 'TLS_AES_128_GCM_SHA256';
const ciphers = [fastestCipher, ...DEFAULT_CIPHERS.split(':').filter((name) => name !== fastestCipher)].join(':');

/** The minimum interval between checks for changed files. Files are checked on demand, by current(). */
const reloadIntervalMs = 1_000;

/**
 * Holds certificates and reloads them when their files change. New connections use the new certificates, and
 * existing connections stay open. If the files do not match, for example because only one has been replaced
 * so far, the previous certificates remain in use.
 */
export class TlsFiles {
  readonly revoked: RevokedKeys;
  /** Returns why a changed certificate must not replace the current one, or null if it may. */
  findCertificateProblem: (cert: string) => string | null = () => null;
  #revokedText = '';
  readonly #sources: TlsSources;
  readonly #runtime: Pick<Runtime, 'nowMs' | 'wallMs'>;
  readonly #unusable: (problem: string) => void;
  #material: TlsMaterial;
  #checkedAtMs: number;
  #problems: readonly string[] = [];

  /** `unusable` is called once for each problem that prevents a reload. @throws TlsFilesError */
  constructor(
    sources: TlsSources,
    runtime: Pick<Runtime, 'nowMs' | 'wallMs' | 'nextTurn'>,
    unusable: (problem: string) => void,
  ) {
    this.#sources = sources;
    this.#runtime = runtime;
    this.#unusable = unusable;
    this.revoked = new RevokedKeys(runtime);
    this.#material = loadMaterial(read(sources));
    this.#readRevoked();
    this.#checkedAtMs = runtime.nowMs();
  }

  /** Returns the current credentials. The object stays identical until a file changes. */
  current(): TlsMaterial {
    const nowMs = this.#runtime.nowMs();
    if (nowMs - this.#checkedAtMs < reloadIntervalMs) return this.#material;
    this.#checkedAtMs = nowMs;
    // A revocation is urgent, so it does not wait until the other files can be loaded.
    const problems = [...tryLoad(() => this.#reloadMaterial()), ...tryLoad(() => this.#readRevoked())];
    for (const problem of problems) if (!this.#problems.includes(problem)) this.#unusable(problem);
    this.#problems = problems;
    return this.#material;
  }

  /** Returns the certificate's expiry as Unix time in milliseconds if renewal is overdue, and 0 otherwise. */
  overdueMs(): number {
    return this.#isOverdue(this.#material) && this.#isOverdue(this.current())
      ? (this.#material.validity?.untilMs ?? 0)
      : 0;
  }

  #isOverdue({ validity }: TlsMaterial): boolean {
    if (validity === null) return false;
    return validity.untilMs - this.#runtime.wallMs() < (validity.untilMs - validity.fromMs) * overdueShare;
  }

  #reloadMaterial(): void {
    const options = read(this.#sources);
    const { ca, cert, key } = this.#material.options;
    if (options.ca === ca && options.cert === cert && options.key === key) return;
    const material = loadMaterial(options);
    const problem = typeof options.cert === 'string' ? this.findCertificateProblem(options.cert) : null;
    if (problem !== null) throw new TlsFilesError(problem);
    this.#material = material;
  }

  #readRevoked(): void {
    const text = readPem('revoked', this.#sources.revoked) ?? '';
    if (text === this.#revokedText) return;
    try {
      this.revoked.revoke(text);
    } catch (error) {
      throw new TlsFilesError(`cannot read a revoked certificate: ${errorMessage(error)}`);
    }
    this.#revokedText = text;
  }
}

/** Returns the problem that prevented `load` from using the files, or an empty list. */
function tryLoad(load: () => void): string[] {
  try {
    load();
    return [];
  } catch (error) {
    if (!(error instanceof TlsFilesError)) throw error;
    return [error.message];
  }
}

function read(sources: TlsSources): SecureContextOptions {
  const [ca, cert, key] = (['ca', 'cert', 'key'] as const).map((name) => readPem(name, sources[name]));
  if ((cert === undefined) !== (key === undefined)) {
    throw new TlsFilesError('cert and key must be specified together');
  }
  // JavaScript callers may pass null.
  const passphrase = (sources.passphrase as unknown) ?? undefined;
  // The type error of Node.js would quote the value.
  if (passphrase !== undefined && typeof passphrase !== 'string')
    throw new TlsFilesError('passphrase must be a string');
  const minVersion = `TLSv${sources.minVersion ?? '1.3'}` as const;
  return { ca, cert, key, passphrase, minVersion, ciphers, ...curves };
}

function loadMaterial(options: SecureContextOptions): TlsMaterial {
  const { cert, key, passphrase } = options;
  try {
    const context = createSecureContext(options);
    return { options, context, validity: typeof cert === 'string' ? readValidity(new X509Certificate(cert)) : null };
  } catch (error) {
    const isEncrypted = typeof key === 'string' && /BEGIN ENCRYPTED |Proc-Type: 4,ENCRYPTED/.test(key);
    const hint = isEncrypted ? `; the key is encrypted: ${passphrase === undefined ? 'set' : 'check'} passphrase` : '';
    const cause = redactSecrets(errorMessage(error));
    throw new TlsFilesError(`cannot load the certificate, key and CA certificates: ${cause}${hint}`);
  }
}

function readValidity({ validFrom, validTo }: X509Certificate): CertificateValidity {
  return { fromMs: Date.parse(validFrom), untilMs: Date.parse(validTo) };
}
