import { mkdir, readdir, readFile, rm } from 'node:fs/promises';
import { dirname, join, relative } from 'node:path';
import { replaceFile } from '../../base/replace_file.js';
import { hasCode, errorMessage } from '../../base/thrown.js';
import { BackupError, type BackupTarget } from './backup_target.js';

/** Backups hold all data and the access rules, so only the owner may read the files and directories. */
export class DirectoryTarget implements BackupTarget {
  readonly #root: string;

  constructor(root: string) {
    this.#root = root;
  }

  async put(name: string, content: Buffer): Promise<void> {
    const path = join(this.#root, name);
    try {
      await mkdir(dirname(path), { recursive: true, mode: 0o700 });
      await replaceFile(path, content, { mode: 0o600 });
    } catch (error) {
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
