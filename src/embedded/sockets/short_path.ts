import { createHash } from 'node:crypto';
import { lstatSync, mkdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { tryCall } from '../../base/thrown.js';
import { DatabaseUnusableError, embeddedAddresses, findSocketPath } from '../layout.js';
import { socketPathBytesMax } from '../limits.js';

/**
 * Returns a name of the sockets' directory that is short enough for a socket, on a system without /proc. That
 * may be a link in a private directory under `parent`. Call it before each use, because the system removes
 * old temporary files.
 * @throws DatabaseUnusableError
 */
export function shortenSocketDirectory(run: string, parent = '/tmp'): string {
  if (Buffer.byteLength(findSocketPath(run, embeddedAddresses.placement)) <= socketPathBytesMax) return run;
  const uid = process.geteuid?.() ?? 0;
  const links = join(parent, `skerry-${uid}`);
  mkdirSync(links, { recursive: true, mode: 0o700 });
  const stats = lstatSync(links);
  if (!stats.isDirectory() || stats.uid !== uid || (stats.mode & 0o077) !== 0) {
    const problem = `${run} is too long for a socket, and ${links} is not a private directory of this user`;
    throw new DatabaseUnusableError('DIRECTORY_UNUSABLE', `${problem}: remove that, or use a shorter path`);
  }
  const link = join(links, createHash('sha256').update(run).digest('hex').slice(0, 24));
  tryCall(() => symlinkSync(run, link), 'EEXIST');
  return link;
}
