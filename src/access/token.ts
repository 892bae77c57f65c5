import { createHash, randomBytes } from 'node:crypto';

/** The prefix that makes a token recognizable to people and to secret scanners. */
const tokenPrefix = 'skerry_';
const tokenRandomBytes = 32;

/** Generates a token. Its 256 random bits cannot be guessed, so storing an unsalted hash is sufficient. */
export function newToken(): string {
  return tokenPrefix + randomBytes(tokenRandomBytes).toString('base64url');
}

export function hashToken(token: string): Buffer {
  return createHash('sha256').update(token, 'utf8').digest();
}

/** The gRPC metadata key that carries the token. */
export const authorizationKey = 'authorization';
const scheme = 'Bearer ';

export function formatAuthorization(token: string): string {
  return scheme + token;
}

/** Extracts the token from an authorization header. Returns null if the scheme is not Bearer. */
export function parseBearerToken(authorization: string): string | null {
  const isBearer = authorization.slice(0, scheme.length).toLowerCase() === scheme.toLowerCase();
  return isBearer ? authorization.slice(scheme.length).trim() : null;
}
