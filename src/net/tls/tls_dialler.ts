import { isIP } from 'node:net';
import { checkServerIdentity, connect, type PeerCertificate, type TLSSocket } from 'node:tls';
import { parseIdentity, type ServerRole } from '../../model/identity.js';
import type { TlsFiles } from './tls_files.js';

/** The role that the server must have. Clients use 'any', which accepts any server certificate for the host. */
export type Expected = ServerRole | 'any';

export class TlsDialler {
  readonly #files: TlsFiles;
  readonly #expected: Expected;
  readonly #servername: string;

  /** A `servername` that is not empty replaces the dialled host in SNI and in the certificate check. */
  constructor(files: TlsFiles, expected: Expected, servername = '') {
    this.#servername = servername;
    this.#files = files;
    this.#expected = expected;
  }

  /**
   * Connects with TLS. The socket fails with an error unless the certificate is valid for the expected host.
   *
   * The TLS socket must make the TCP connection itself. If it wraps a socket that is still connecting, and
   * that socket moves on to the next address of a name, Node.js crashes with a segmentation fault.
   */
  connect(dialled: string, port: number): TLSSocket {
    const host = this.#servername === '' ? dialled : this.#servername;
    const secured = connect({
      host: dialled,
      port,
      // SNI does not allow IP addresses.
      ...(isIP(host) === 0 ? { servername: host } : {}),
      secureContext: this.#files.current().context,
      // gRPC requires this, and the frame protocol ignores it.
      ALPNProtocols: ['h2'],
      checkServerIdentity: (_name, certificate) => this.#checkPeer(host, certificate),
    });
    this.#files.revoked.watch(secured);
    return secured.setNoDelay();
  }

  #checkPeer(host: string, certificate: PeerCertificate): Error | undefined {
    if (this.#files.revoked.has(certificate.raw)) return new Error('its key was revoked');
    const identity = parseIdentity(certificate.subjectaltname);
    // Otherwise a user whose name matches a host name could impersonate that server.
    if (identity.kind === 'user') return new Error('it presented a user certificate instead of a server certificate');
    const role = identity.kind === 'server' ? identity.role : null;
    if (this.#expected !== 'any' && role !== this.#expected) {
      return new Error(`its certificate does not have the expected role (skerry://${this.#expected})`);
    }
    if (checkServerIdentity(host, certificate) === undefined) return undefined;
    const names = certificate.subjectaltname ?? 'no host';
    const remedy = this.#servername === '' ? 'dial one of these' : 'set `servername` to one of these';
    return new Error(`its certificate does not name ${host}, but ${names}: ${remedy}, or renew it`);
  }
}

const versionOptions = 'see `tls.minVersion` of a client, or `tls.min_version` of a server';
const untrustedCa = 'its certificate was issued by a CA that is not in `ca`';

/** Readable explanations of TLS errors, by error code. */
const causes: Readonly<Record<string, string>> = {
  ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION: `it requires a different TLS version: ${versionOptions}`,
  ERR_SSL_UNSUPPORTED_PROTOCOL: `it offers only older versions of TLS: ${versionOptions}`,
  DEPTH_ZERO_SELF_SIGNED_CERT: untrustedCa,
  SELF_SIGNED_CERT_IN_CHAIN: untrustedCa,
  UNABLE_TO_GET_ISSUER_CERT: untrustedCa,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: untrustedCa,
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: untrustedCa,
  CERT_SIGNATURE_FAILURE: untrustedCa,
  CERT_HAS_EXPIRED: 'its certificate has expired',
  CERT_NOT_YET_VALID: 'its certificate is not valid yet: compare the clocks',
};

/** Returns a readable explanation of a connection error. */
export function describeError(error: Error): string {
  // When several addresses of one name fail, the error has no message of its own.
  if (error instanceof AggregateError) return error.errors.map(String).join('; ');
  // This is reported as a read or a write error with different codes, so match the message.
  if (error.message.includes('wrong version number')) {
    return 'it does not use TLS: connect without `tls`, or give that server a certificate';
  }
  const code = 'code' in error && typeof error.code === 'string' ? error.code : '';
  return causes[code] ?? error.message;
}
