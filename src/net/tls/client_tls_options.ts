import { redactSecrets } from '../../base/redact.js';
import { TlsFilesError } from './pem_source.js';
import type { TlsSources } from './tls_files.js';

/** The TLS options of a client. */
export interface ClientTlsOptions extends TlsSources {
  /**
   * The name that the certificate of every server must contain, also sent with SNI. Default: the host of the
   * address that is dialled.
   */
  readonly servername?: string | undefined;
}

const knownNames = Object.keys({
  ca: true,
  cert: true,
  key: true,
  passphrase: true,
  revoked: true,
  minVersion: true,
  servername: true,
} satisfies Record<keyof ClientTlsOptions, true>);

/** Ignoring a misspelt `revoked` would silently trust leaked keys. Other mistakes make the connection fail. */
const resemblesRevoked = /^revo/i;

/**
 * Validates the `tls` option of a client. Returns null if TLS is off. Unknown names only cause a warning,
 * because programs share one options object between Skerry and other TLS clients. @throws TlsFilesError
 */
export function checkClientTls(tls: unknown, warn: (message: string) => void): ClientTlsOptions | null {
  if (tls === undefined || tls === null || tls === false) return null;
  if (tls === true) return {};
  if (typeof tls !== 'object' || Array.isArray(tls) || ArrayBuffer.isView(tls)) {
    warn('the option tls should be true, false or an object such as { ca, cert, key }; it is treated as true');
    return {};
  }
  for (const [name, value] of Object.entries(tls)) {
    if (knownNames.includes(name) || value === undefined) continue;
    if (resemblesRevoked.test(name)) throw new TlsFilesError(`unknown option ${name}; did you mean revoked?`);
    warn(`the unknown option tls.${redactSecrets(name)} is ignored; known options: ${knownNames.join(', ')}`);
  }
  const { servername } = tls as { readonly servername?: unknown };
  if (servername !== undefined && servername !== null && typeof servername !== 'string') {
    throw new TlsFilesError('servername must be a host name');
  }
  return tls;
}
