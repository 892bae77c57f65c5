import { existsSync } from 'node:fs';

/** Why a path is rejected, and what to do. It does not quote the path, because it also serves for settings. */
export const tildeProblem = 'begins with ~, which only a shell expands: write the full path';

/**
 * Whether a path means the home directory, but would create a directory named `~`. Earlier releases did create
 * it, so such a path stays valid where that directory exists.
 */
export function hasUnexpandedTilde(path: string): boolean {
  return /^~(\/|$)/.test(path) && !existsSync('~');
}
