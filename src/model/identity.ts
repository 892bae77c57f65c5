/** The identity of the peer of a connection. */
export type Identity =
  | { readonly kind: 'server'; readonly role: ServerRole }
  | { readonly kind: 'user'; readonly name: string }
  /** The peer has no certificate, or one that contains no identity. Only the latter has a `subject`. */
  | { readonly kind: 'anonymous'; readonly subject?: string };

export type ServerRole = 'store' | 'placement';

export const anonymous: Identity = Object.freeze({ kind: 'anonymous' });

export function hasCertificate(identity: Identity): boolean {
  return identity.kind !== 'anonymous' || identity.subject !== undefined;
}

/** The pattern of a valid user name. */
export const userNamePattern = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$/;

/** Returns the URI that represents an identity among a certificate's subject alternative names. */
export function identityUri(identity: Exclude<Identity, { kind: 'anonymous' }>): string {
  return identity.kind === 'server' ? `skerry://${identity.role}` : `skerry://user/${identity.name}`;
}

/**
 * Parses the identity from a certificate's subject alternative names in Node.js format, such as
 * `DNS:a.example, URI:skerry://store`. A certificate with several identities is anonymous.
 */
export function parseIdentity(subjectAltName: string | undefined): Identity {
  // Node.js quotes a name that contains a comma, which could be mistaken for several. Valid names have none.
  if (subjectAltName === undefined || subjectAltName.includes('"')) return anonymous;
  const uris = subjectAltName.split(', ').filter((name) => name.startsWith('URI:skerry://'));
  const path = uris[0]?.slice('URI:skerry://'.length);
  if (path === undefined || uris.length > 1) return anonymous;
  if (path === 'store' || path === 'placement') return { kind: 'server', role: path };
  const name = path.startsWith('user/') ? path.slice('user/'.length) : '';
  return userNamePattern.test(name) ? { kind: 'user', name } : anonymous;
}
