import { createHash, X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import type { Runtime } from '../../base/runtime.js';

/** Parses all certificates in a PEM text. @throws Error if one is malformed */
export function parseCertificates(pem: string): X509Certificate[] {
  const texts = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return texts.map((text) => new X509Certificate(text));
}

/** The connections checked per event loop iteration after a revocation. Each takes under a millisecond. */
const checksPerTick = 16;

/**
 * The set of revoked keys. Revocation applies to a key instead of a certificate, because a stolen key also
 * works with a renewed certificate. Every certificate with a revoked key is rejected, regardless of its
 * issuer and date, and open connections that use one are closed.
 */
export class RevokedKeys {
  readonly #runtime: Pick<Runtime, 'nextTurn'>;
  #keys: ReadonlySet<string> = new Set();
  readonly #open = new Set<TLSSocket>();

  constructor(runtime: Pick<Runtime, 'nextTurn'>) {
    this.#runtime = runtime;
  }

  /** Replaces the set with the keys of the certificates in `pem`. @throws Error if one is malformed */
  revoke(pem: string): void {
    this.#keys = new Set(parseCertificates(pem).map(publicKeyHash));
    if (this.#keys.size > 0) this.#closeRevoked([...this.#open]);
  }

  /** @param certificate the peer's certificate, either parsed or as raw bytes */
  has(certificate: X509Certificate | Buffer | undefined): boolean {
    if (certificate === undefined || this.#keys.size === 0) return false;
    return this.#keys.has(
      publicKeyHash(certificate instanceof X509Certificate ? certificate : new X509Certificate(certificate)),
    );
  }

  /** Tracks a connection so that it is closed when the peer's key is revoked. */
  watch(socket: TLSSocket): void {
    this.#open.add(socket);
    socket.once('close', () => this.#open.delete(socket));
  }

  #closeRevoked(sockets: TLSSocket[]): void {
    for (const socket of sockets.splice(0, checksPerTick)) {
      if (!socket.destroyed && this.has(socket.getPeerX509Certificate())) socket.destroy();
    }
    if (sockets.length > 0) this.#runtime.nextTurn(() => this.#closeRevoked(sockets));
  }
}

function publicKeyHash({ publicKey }: X509Certificate): string {
  return createHash('sha256')
    .update(publicKey.export({ type: 'spki', format: 'der' }))
    .digest('base64');
}
