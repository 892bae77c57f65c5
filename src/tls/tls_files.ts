import { X509Certificate } from 'node:crypto';
import { createSecureContext, DEFAULT_CIPHERS, type SecureContext, type SecureContextOptions } from 'node:tls';
import { redactSecrets } from '../base/redact.js';
import type { Runtime } from '../base/runtime.js';
import { messageOf } from '../base/thrown.js';
import { type PemSource, readPem, TlsFilesError } from './pem_source.js';
import { RevokedKeys } from './revoked_keys.js';

export { TlsFilesError };

/** Where certificates come from. Each is the path of a PEM file, or the PEM text itself. */
export interface TlsSources {
  /** Authorities that vouch for the other side. Default: those that Node trusts. */
  readonly ca?: PemSource | readonly PemSource[] | undefined;
  /** This side's certificate, followed by those of intermediate authorities. */
  readonly cert?: PemSource | undefined;
  /** The certificate's private key. */
  readonly key?: PemSource | undefined;
  /** The passphrase of `key`, if it is encrypted. */
  readonly passphrase?: string | undefined;
  /** Certificates whose keys others have. Nobody with these keys is believed. */
  readonly revoked?: PemSource | readonly PemSource[] | undefined;
  /** Default 1.3. */
  readonly minVersion?: TlsVersion | undefined;
}

export const tlsVersions = ['1.2', '1.3'] as const;
export type TlsVersion = (typeof tlsVersions)[number];

/** The files as they were read at one time. */
export interface TlsMaterial {
  readonly options: SecureContextOptions;
  readonly context: SecureContext;
  /** Of this side's certificate; null: it has none. */
  readonly life: CertificateLife | null;
}

/** Milliseconds since 1970. */
export interface CertificateLife {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** Less than this share of its life is left to a certificate that should have been renewed. */
const overdueShare = 0.1;

/** The fastest first: left to itself OpenSSL may take P-384, which holds up each event loop 2 ms longer. */
const curves = 'X25519:P-256:P-384';

/** 128-bit AES first: half as fast again as the 256-bit one that Node prefers, and nobody breaks either. */
const fastestCipher = 'TLS_AES_128_GCM_SHA256';
const ciphers = [fastestCipher, ...DEFAULT_CIPHERS.split(':').filter((name) => name !== fastestCipher)].join(':');

/** Files are looked at again at most this often, and only when a connection is made. */
const lookAgainMs = 1_000;

/**
 * Certificates, read again when their files have changed. New connections use the new ones; existing
 * connections stay. Files that do not fit each other, perhaps because only one of them was replaced yet,
 * change nothing.
 */
export class TlsFiles {
  readonly revoked: RevokedKeys;
  private revokedText = '';
  private readonly sources: TlsSources;
  private readonly runtime: Pick<Runtime, 'nowMs' | 'wallMs'>;
  private readonly unusable: (problem: string) => void;
  private material: TlsMaterial;
  private lookedMs: number;
  private problem = '';

  /** `unusable` hears once of each problem with changed files. @throws TlsFilesError */
  constructor(
    sources: TlsSources,
    runtime: Pick<Runtime, 'nowMs' | 'wallMs' | 'nextTurn'>,
    unusable: (problem: string) => void,
  ) {
    this.sources = sources;
    this.runtime = runtime;
    this.unusable = unusable;
    this.revoked = new RevokedKeys(runtime);
    this.material = materialOf(read(sources));
    this.readRevoked();
    this.lookedMs = runtime.nowMs();
  }

  /** The same object as long as no file has changed. */
  current(): TlsMaterial {
    const nowMs = this.runtime.nowMs();
    if (nowMs - this.lookedMs < lookAgainMs) return this.material;
    this.lookedMs = nowMs;
    try {
      const options = read(this.sources);
      const { ca, cert, key } = this.material.options;
      if (options.ca !== ca || options.cert !== cert || options.key !== key) this.material = materialOf(options);
      this.readRevoked();
      this.problem = '';
    } catch (error) {
      if (!(error instanceof TlsFilesError)) throw error;
      if (error.message !== this.problem) this.unusable(error.message);
      this.problem = error.message;
    }
    return this.material;
  }

  /** When this side's certificate expires, milliseconds since 1970, if it is overdue for renewal; else 0. */
  overdueMs(): number {
    return this.isOverdue(this.material) && this.isOverdue(this.current()) ? (this.material.life?.untilMs ?? 0) : 0;
  }

  private isOverdue({ life }: TlsMaterial): boolean {
    if (life === null) return false;
    return life.untilMs - this.runtime.wallMs() < (life.untilMs - life.fromMs) * overdueShare;
  }

  private readRevoked(): void {
    const text = readPem('revoked', this.sources.revoked) ?? '';
    if (text === this.revokedText) return;
    try {
      this.revoked.revoke(text);
    } catch (error) {
      throw new TlsFilesError(`cannot read a revoked certificate: ${messageOf(error)}`);
    }
    this.revokedText = text;
  }
}

function read(sources: TlsSources): SecureContextOptions {
  const [ca, cert, key] = (['ca', 'cert', 'key'] as const).map((name) => readPem(name, sources[name]));
  if ((cert === undefined) !== (key === undefined)) {
    throw new TlsFilesError('cert and key must be specified together');
  }
  const passphrase: unknown = sources.passphrase ?? undefined;
  // The type error of Node.js would quote the value.
  if (passphrase !== undefined && typeof passphrase !== 'string')
    throw new TlsFilesError('passphrase must be a string');
  const minVersion = `TLSv${sources.minVersion ?? '1.3'}` as const;
  return { ca, cert, key, passphrase, minVersion, ecdhCurve: curves, ciphers };
}

function materialOf(options: SecureContextOptions): TlsMaterial {
  const { cert, key, passphrase } = options;
  try {
    const context = createSecureContext(options);
    return { options, context, life: typeof cert === 'string' ? lifeOf(new X509Certificate(cert)) : null };
  } catch (error) {
    const isEncrypted = typeof key === 'string' && /BEGIN ENCRYPTED |Proc-Type: 4,ENCRYPTED/.test(key);
    const hint = isEncrypted ? `; the key is encrypted: ${passphrase === undefined ? 'set' : 'check'} passphrase` : '';
    const cause = redactSecrets(messageOf(error));
    throw new TlsFilesError(`cannot load the certificate, key and CA certificates: ${cause}${hint}`);
  }
}

function lifeOf({ validFrom, validTo }: X509Certificate): CertificateLife {
  return { fromMs: Date.parse(validFrom), untilMs: Date.parse(validTo) };
}
