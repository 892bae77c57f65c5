import { BoundedMap } from '../../../base/bounded_map.js';
import { hasErrorCode } from '../../../client/errors.js';
import type { Collection, Kv, SetOptions } from '../../../client/index.js';
import { KeyCodec, toParts } from '../../../client/kv/key_codec.js';
import { findCollectionPrefix, toDefinitionKey } from '../../../net/wire/collection_rows.js';

/** An export has the documents of a collection in one run, and opening a collection again costs two reads. */
const openCollectionsMax = 1_024;

/** Writes the entries of an import. A document of a collection is written together with its index entries. */
export class DocumentWriter {
  readonly #kv: Kv;
  readonly #collections = new BoundedMap<string, Promise<Collection<Record<string, unknown>>>>(openCollectionsMax);

  constructor(kv: Kv) {
    this.#kv = kv;
  }

  clusterTimeMs(): number {
    return this.#kv.raw.clusterTimeMs();
  }

  async set(key: Buffer, value: Buffer, options: Pick<SetOptions, 'tag' | 'expireInMs'>): Promise<unknown> {
    try {
      return await this.#kv.raw.set(key, value, options);
    } catch (error) {
      const isDocument = hasErrorCode(error, 'FAILED_PRECONDITION') && error.details['reason'] === 'INDEXED_DOCUMENT';
      const prefix = isDocument ? findCollectionPrefix(key) : null;
      if (prefix === null) throw error;
      const opening = this.#collections.get(prefix) ?? this.#open(prefix);
      this.#collections.set(prefix, opening);
      opening.catch(() => this.#collections.delete(prefix));
      const id = toParts(KeyCodec.whole.decode(key)).slice(-1);
      return (await opening).setStored(id, { tag: options.tag ?? 0, value }, { expireIn: options.expireInMs });
    }
  }

  async #open(prefix: string): Promise<Collection<Record<string, unknown>>> {
    const encoded = Buffer.from(prefix, 'latin1');
    const { value } = await this.#kv.get<{ key: string }>(KeyCodec.whole.decode(toDefinitionKey(encoded)));
    const parts = toParts(KeyCodec.whole.decode(encoded.subarray(0, -1)));
    return this.#kv.at(...parts.slice(0, -1)).collection(parts.at(-1) as string, { key: value?.key ?? 'id' });
  }
}
