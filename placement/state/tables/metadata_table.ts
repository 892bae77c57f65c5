import { must } from '../../../src/base/assert.js';
import { firstIndex } from '../../../src/base/first_index.js';
import { failedPrecondition } from '../../../src/model/wire_errors.js';
import { metadataBytesMax, metadataEntriesMax } from '../../limits.js';
import { rejectPrecondition, TypedFailure } from '../../typed_failure.js';

export interface MetadataEntry {
  readonly key: string;
  readonly value: Buffer;
  /** The version of the change that wrote the entry. The table's versions start at 1. */
  readonly version: number;
}

/**
 * Small entries for configuration and service discovery, in memory on every member. Keys are ordered by their
 * UTF-16 code units. Every change gets the next version, so no version is used twice.
 */
export class MetadataTable {
  /** The total size of all keys and values. */
  bytes = 0;
  readonly #byKey = new Map<string, MetadataEntry>();
  readonly #sortedKeys: string[] = [];

  get size(): number {
    return this.#byKey.size;
  }

  get(key: string): MetadataEntry | undefined {
    return this.#byKey.get(key);
  }

  /** Entries whose keys begin with the prefix and come after `after`, in order. */
  *list(prefix: string, after: string): IterableIterator<MetadataEntry> {
    let at = after < prefix ? this.#firstAt(prefix) : this.#firstAt(after);
    if (this.#sortedKeys[at] === after && after !== '') at++;
    for (; at < this.#sortedKeys.length; at++) {
      const key = must(this.#sortedKeys[at], 'a key of the table');
      if (!key.startsWith(prefix)) return;
      yield must(this.#byKey.get(key), 'an entry of a key');
    }
  }

  /**
   * Checks that an entry may be set. If `ifVersion` is undefined, any version is accepted.
   * @throws TypedFailure if the version does not match or the table is full
   */
  checkSet(key: string, value: Buffer, ifVersion: number | undefined): void {
    const before = this.#byKey.get(key);
    this.#checkVersion(key, ifVersion);
    if (before === undefined && this.#byKey.size >= metadataEntriesMax) {
      throw full(`the metadata table has reached its limit of ${metadataEntriesMax} entries`);
    }
    const bytes = this.bytes + entryBytes(key, value) - (before === undefined ? 0 : entryBytes(key, before.value));
    if (bytes > metadataBytesMax) throw full(`the metadata table would exceed ${metadataBytesMax} bytes`);
  }

  set(entry: MetadataEntry): void {
    const { key, value } = entry;
    const before = this.#byKey.get(key);
    if (before === undefined) this.#sortedKeys.splice(this.#firstAt(key), 0, key);
    else this.bytes -= entryBytes(key, before.value);
    this.bytes += entryBytes(key, value);
    this.#byKey.set(key, entry);
  }

  /**
   * Returns true if the entry existed.
   * @throws TypedFailure if the version does not match
   */
  delete(key: string, ifVersion: number | undefined): boolean {
    this.#checkVersion(key, ifVersion);
    const before = this.#byKey.get(key);
    if (before === undefined) return false;
    this.#byKey.delete(key);
    this.#sortedKeys.splice(this.#firstAt(key), 1);
    this.bytes -= entryBytes(key, before.value);
    return true;
  }

  #checkVersion(key: string, ifVersion: number | undefined): void {
    const version = this.#byKey.get(key)?.version ?? 0;
    if (ifVersion === undefined || ifVersion === version) return;
    const found = version === 0 ? `there is no entry ${key}` : `entry ${key} has version ${version}`;
    const message = `${found}, but version ${ifVersion} was expected`;
    rejectPrecondition('VERSION_NOT_MATCH', message);
  }

  /** Returns the index of the first key that is greater than or equal to `key`. */
  #firstAt(key: string): number {
    return firstIndex(this.#sortedKeys.length, (at) => must(this.#sortedKeys[at], 'a key of the table') >= key);
  }
}

function full(message: string): TypedFailure {
  return new TypedFailure(failedPrecondition('METADATA_FULL', message));
}

function entryBytes(key: string, value: Buffer): number {
  return Buffer.byteLength(key, 'utf8') + value.length;
}
