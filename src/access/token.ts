import { createHash, randomBytes } from 'node:crypto';

/** Says what it is to people and to programs that look for secrets in files. */
const mark = 'skerry_';
const tokenRandomBytes = 32;

/** A new token. With 256 random bits it cannot be guessed, so a plain hash of it is enough. */
export function newToken(): string {
  return mark + randomBytes(tokenRandomBytes).toString('base64url');
}

export function hashOfToken(token: string): Buffer {
  return createHash('sha256').update(token, 'utf8').digest();
}

/** The metadata of a gRPC call with a token. */
export const authorizationKey = 'authorization';
const scheme = 'Bearer ';

export function formatAuthorization(token: string): string {
  return scheme + token;
}

/** null: it is no bearer token. */
export function parseBearerToken(authorization: string): string | null {
  const isBearer = authorization.slice(0, scheme.length).toLowerCase() === scheme.toLowerCase();
  return isBearer ? authorization.slice(scheme.length).trim() : null;
}
