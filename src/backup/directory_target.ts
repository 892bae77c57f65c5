import { mkdir, open, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { hasCode, errorMessage } from '../base/thrown.js';
import { BackupError, type BackupTarget } from './backup_target.js';

/** Backups hold all data and the access rules, so only the owner may read the files and directories. */
export class DirectoryTarget implements BackupTarget {
  readonly #root: string;
  #writes = 0;

  constructor(root: string) {
    this.#root = root;
  }

  async put(name: string, content: Buffer): Promise<void> {
    const path = join(this.#root, name);
    // Write to a temporary file and rename it, so that the final name never refers to a partial file.
    const temporary = `${path}.${process.pid}-${++this.#writes}.tmp`;
    try {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      await writeFile(temporary, content, { flush: true, mode: 0o600 });
      await rename(temporary, path);
      await syncDirectory(dirname(path));
    } catch (error) {
      // The first failure is the one to report.
      await rm(temporary, { force: true }).catch(() => undefined);
      throw new BackupError('PLACE', `${path} cannot be written: ${errorMessage(error)}`, error);
    }
  }

  async get(name: string): Promise<Buffer | null> {
    try {
      return await readFile(join(this.#root, name));
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return null;
      throw new BackupError('PLACE', `${join(this.#root, name)} cannot be read: ${errorMessage(error)}`, error);
    }
  }

  async list(folder: string): Promise<string[]> {
    try {
      const entries = await readdir(join(this.#root, folder), { recursive: true, withFileTypes: true });
      const files = entries.filter((entry) => entry.isFile() && !entry.name.endsWith('.tmp'));
      return files.map((entry) => relative(this.#root, join(entry.parentPath, entry.name))).sort();
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return [];
      throw new BackupError('PLACE', `${join(this.#root, folder)} cannot be read: ${errorMessage(error)}`, error);
    }
  }

  async remove(name: string): Promise<void> {
    await rm(join(this.#root, name), { force: true });
  }
}

/** Syncs a directory. Without this, a machine crash could lose the rename. */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path);
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}
