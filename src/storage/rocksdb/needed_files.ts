import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { hasCode } from '../../base/thrown.js';
import type { FileList } from './file_list.js';
import { walName } from './wal_sync.js';

/** The newest file of a kind to which RocksDB appends. */
interface OpenFile {
  readonly name: string;
  readonly number: number;
  readonly inode: bigint;
  readonly bytes: bigint;
}

const manifestName = /^MANIFEST-\d+$/;

/**
 * Finds out whether a file that the next opening of the database needs was deleted or replaced. RocksDB does not
 * notice that, because it keeps its files open.
 *
 * It needs CURRENT, its current table and blob files, and its newest manifest and WAL file. Those two only grow,
 * and RocksDB deletes one only after it has created the next.
 */
export class NeededFiles {
  readonly #directory: string;
  readonly #listFiles: () => FileList;
  readonly #newest = new Map<RegExp, OpenFile>();
  /** The database opens without a blob file. Reads report its absence as corruption, which a rebuild repairs. */
  readonly #missingAtStart: ReadonlySet<string>;

  constructor(directory: string, listFiles: () => FileList) {
    this.#directory = directory;
    this.#listFiles = listFiles;
    this.#missingAtStart = new Set(this.#listNeeded()).difference(new Set(readdirSync(directory)));
    this.findLoss();
  }

  /** Describes a lost file, or returns null if there is none. */
  findLoss(): string | null {
    // A flush or a compaction can change the files during one look, but never makes two looks agree on a loss.
    const loss = this.#look();
    return loss !== null && loss === this.#look() ? loss : null;
  }

  #listNeeded(): string[] {
    const { tables, blobs } = this.#listFiles();
    const toName = (extension: string) => (file: { readonly number: number }) =>
      `${String(file.number).padStart(6, '0')}.${extension}`;
    return ['CURRENT', ...tables.map(toName('sst')), ...blobs.map(toName('blob'))];
  }

  #look(): string | null {
    try {
      const needed = this.#listNeeded();
      const names = readdirSync(this.#directory);
      const present = new Set(names);
      const missing = needed.find((name) => !present.has(name) && !this.#missingAtStart.has(name));
      if (missing !== undefined) return `${join(this.#directory, missing)} was deleted or moved`;
      return this.#checkNewest(walName, names) ?? this.#checkNewest(manifestName, names);
    } catch (error) {
      if (hasCode(error, 'ENOENT') || hasCode(error, 'ENOTDIR')) return `${this.#directory} was deleted or moved`;
      // A lack of descriptors proves nothing about the files, and the next check tries again.
      if (hasCode(error, 'EMFILE') || hasCode(error, 'ENFILE')) return null;
      throw error;
    }
  }

  #checkNewest(kind: RegExp, names: readonly string[]): string | null {
    const known = this.#newest.get(kind);
    const toNumber = (name: string): number => Number(/\d+/.exec(name)?.[0]);
    const [name] = names.filter((one) => kind.test(one)).sort((a, b) => toNumber(b) - toNumber(a));
    if (name === undefined || toNumber(name) < (known?.number ?? 0)) {
      return known === undefined ? null : `${join(this.#directory, known.name)} was deleted or moved`;
    }
    const path = join(this.#directory, name);
    const { ino: inode, size: bytes } = statSync(path, { bigint: true });
    if (known?.name === name && (known.inode !== inode || known.bytes > bytes)) {
      return `${path} was replaced or truncated`;
    }
    this.#newest.set(kind, { name, number: toNumber(name), inode, bytes });
    return null;
  }
}
