import { randomBytes } from 'node:crypto';
import { chmod, chown, copyFile, open, realpath, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { ignoreCodes } from './thrown.js';
import { pooledCalls, syncDirectory } from './file_calls.js';

export interface ReplaceOptions {
  /** The permissions of a new file. An existing file keeps its own. */
  readonly mode?: number;
  readonly signal?: AbortSignal;
}

/**
 * Writes a file so that its name refers to either the old content or all of the new one, even after a crash.
 * A symbolic link is followed. A device or a pipe is written directly.
 */
export async function replaceFile(
  name: string,
  content: string | Buffer | AsyncIterable<string>,
  { mode, signal }: ReplaceOptions = {},
): Promise<void> {
  const old = await stat(name).catch(ignoreCodes('ENOENT'));
  if (old?.isFile() === false) return writeFile(name, content, { signal });
  const path = old === undefined ? name : await realpath(name);
  const suffix = `.${randomBytes(4).toString('hex')}.tmp`;
  let temporary = path + suffix;
  let file = await open(temporary, 'wx', old?.mode ?? mode).catch(ignoreCodes(...(old ? ['EACCES', 'EROFS'] : [])));
  // The file may be writable although its directory is not.
  file ??= await open((temporary = join(tmpdir(), basename(path) + suffix)), 'wx', 0o600);
  try {
    await writeFile(file, content, { signal });
    await pooledCalls.fsync(file.fd);
    if (old !== undefined) {
      await chown(temporary, old.uid, old.gid).catch(ignoreCodes('EPERM', 'EINVAL', 'ENOTSUP'));
      await chmod(temporary, old.mode).catch(ignoreCodes('EPERM', 'ENOTSUP'));
    }
    await moveFile(temporary, path);
  } finally {
    await file.close();
    await rm(temporary, { force: true });
  }
}

async function moveFile(from: string, to: string): Promise<void> {
  try {
    await rename(from, to);
  } catch (error) {
    // A file that is mounted into a container, or that is in a read-only directory, can only be overwritten.
    ignoreCodes('EBUSY', 'EXDEV', 'EACCES', 'EROFS')(error);
    return copyFile(from, to);
  }
  // Without this, a machine crash could lose the rename. Windows cannot sync a directory.
  if (process.platform === 'win32') return;
  await syncDirectory(dirname(to));
}
