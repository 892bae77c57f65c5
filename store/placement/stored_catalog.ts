import { endOfPrefix } from '../../src/model/encoded_key.js';
import type { Engine } from '../../src/storage/engine.js';
import { storeKey } from '../../src/storage/keys.js';
import { pagesIn, valueIn } from '../../src/storage/scan_options.js';
import { type CatalogPosition, type CatalogRow, CatalogUpdate } from '../../src/gen/skerry/v1/placement.js';
import { catalogPageRowsMax, pageBytesMax } from '../limits.js';

/** The header row is the last update without its rows. */
const headerKey = storeKey('catalog');
const rowPrefix = storeKey('catalog/');
const rowsEnd = endOfPrefix(rowPrefix);

/**
 * This store's copy of the catalog, which is the part of the placement state that cannot be derived from the
 * replicas (placement/leader/catalog_feed.ts). The store never interprets it. It is read only to rebuild a
 * placement service that has lost its disks.
 */
export class StoredCatalog {
  /**
   * The digest of this copy, with which placement need not send it again. It is not stored, so that the first
   * session after a restart repairs a copy that has lost rows.
   */
  digest: CatalogUpdate['digest'];
  /** The position of the last update that this process has made durable. */
  durable?: CatalogPosition;
  readonly #engine: Engine;
  #position = { generation: 0, index: 0 };

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  async load(): Promise<void> {
    const [header = null] = await this.#engine.getMany([headerKey]);
    if (header !== null) this.#position = CatalogUpdate.decode(header);
  }

  /**
   * Applies an update, unless it comes from a deposed leader and is older than this copy. The write is issued
   * before this method returns, so it is durable before any replica that a later command creates. Rejects
   * only if the engine has failed.
   */
  async update(update: CatalogUpdate): Promise<void> {
    const { generation, index } = update;
    const isOlder = (generation - this.#position.generation || index - this.#position.index) < 0;
    // After an ignored update, the changes that follow it do not lead to the leader's catalog.
    this.digest = !isOlder && (update.full || this.digest !== undefined) ? update.digest : undefined;
    if (isOlder) return;
    this.#position = { generation, index };
    const batch = this.#engine.newBatch();
    if (update.full) batch.deleteRange(rowPrefix, rowsEnd);
    for (const { key, value } of update.rows) {
      const rowKey = Buffer.concat([rowPrefix, key]);
      if (value === undefined) batch.delete(rowKey);
      else batch.put(rowKey, Buffer.from(value));
    }
    batch.put(
      headerKey,
      Buffer.from(CatalogUpdate.encode({ ...update, full: true, rows: [], digest: undefined }).finish()),
    );
    await this.#engine.write(batch);
    await this.#engine.sync();
    if (this.durable?.generation !== generation || this.durable.index < index) this.durable = { generation, index };
  }

  /**
   * Returns the whole catalog, or null if there is none. A copy that lost rows to corruption counts as none,
   * because a recovery would mistake its missing keyspaces for dropped ones.
   * @throws EngineError
   */
  async read(): Promise<CatalogUpdate | null> {
    const view = await this.#engine.openView();
    try {
      const header = await valueIn(view, headerKey);
      if (header === null) return null;
      const rows: CatalogRow[] = [];
      const scan = { start: rowPrefix, end: rowsEnd, limit: catalogPageRowsMax, maxBytes: pageBytesMax };
      for await (const page of pagesIn(view, scan)) {
        for (const { key, value } of page.rows) rows.push({ key: key.subarray(rowPrefix.length), value });
      }
      const catalog = { ...CatalogUpdate.decode(header), rows };
      return catalog.rowCount === rows.length ? catalog : null;
    } finally {
      await view.close();
    }
  }
}
