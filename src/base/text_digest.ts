import { createHash } from 'node:crypto';

/** SHA-256 is deterministic, so the core may use it, unlike the random numbers of node:crypto. */
export function digestText(text: string): string {
  return createHash('sha256').update(text).digest('base64');
}
