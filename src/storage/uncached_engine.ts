import {
  type EngineBatch,
  EngineError,
  type EngineLoader,
  type EngineStager,
  type EngineStats,
  type EngineView,
  type LoadTarget,
  type RangePage,
  type RangeScan,
  type StagedTables,
} from './engine.js';
import { noEngineSpace } from './space/account.js';
import type { RowRange } from './keys.js';
import { openLoadersMax, openViewsMax } from './limits.js';
import { OpBatch, RowSlabs } from './op_batch.js';
import { rowLoader, type RowUnpacker } from './packed_rows.js';
import { limitValues, valueIn } from './scan_options.js';
import { packPage, unpackPage } from './rocksdb/rocksdb_protocol.js';

/** The base class of engines that have no value cache. */
export abstract class UncachedEngine {
  stats: EngineStats = { debtBytes: 0, level0Files: 0, space: noEngineSpace, isAccelerated: false, readerThreads: 0 };
  writeBacklogBytes = 0;
  /** The first fatal failure: every later call is rejected with it (INV-24). */
  protected failure: EngineError | null = null;
  protected closing: Promise<void> | null = null;
  protected readonly slabs: RowSlabs;
  readonly #onFatal: (error: Error) => void;

  /** `slabBytes` and `isShared` are passed to RowSlabs. `onFatal` is called once, with the first fatal error. */
  constructor(slabBytes: number, isShared: boolean, onFatal: (error: Error) => void) {
    this.slabs = new RowSlabs(slabBytes, isShared);
    this.#onFatal = onFatal;
  }

  get usable(): boolean {
    return this.failure === null && this.closing === null;
  }

  newBatch(): EngineBatch {
    return new OpBatch(this.slabs);
  }

  /** Only the RocksDB engine has blob files. */
  allowBlobFiles(): Promise<void> {
    return Promise.resolve();
  }

  /** Only the RocksDB engine writes and reads table files. */
  openStager(_sorted: LoadTarget, pathPrefix: string): Promise<EngineStager> {
    return Promise.reject(new EngineError('unsupported', `this engine cannot stage the table files ${pathPrefix}*`));
  }

  loadTables(_range: RowRange, { pathPrefix }: StagedTables): Promise<void> {
    return Promise.reject(new EngineError('corruption', `this engine cannot read the table files ${pathPrefix}*`));
  }

  close(): Promise<void> {
    return (this.closing ??= this.finish());
  }

  protected abstract finish(): Promise<void>;

  /** Returns the error for new calls after a failure or close(), or null if the engine is usable. */
  protected unavailableError(): EngineError | null {
    if (this.failure !== null) return this.failure;
    return this.closing === null ? null : new EngineError('closed', 'the engine is closed');
  }

  protected latch(error: EngineError): void {
    if (this.failure !== null) return;
    this.failure = error;
    this.#onFatal(error);
  }
}

/** The base class of engines without a storage thread. It implements views and loaders. */
export abstract class LocalEngine<View> extends UncachedEngine {
  protected readonly views = new Set<View>();
  /** The open loaders. */
  readonly #loaders = new Set<RowUnpacker>();

  abstract write(batch: EngineBatch): Promise<void>;
  abstract getMany(keys: readonly Buffer[]): Promise<(Buffer | null)[]>;
  /** Runs `work` after all earlier calls. It is rejected only after a failure or close(). */
  protected abstract runInOrder<T>(work: () => T | Promise<T>): Promise<T>;
  protected abstract newView(): View;
  /** Reads a page from a view, or from the live data if `view` is null. */
  protected abstract page(view: View | null, options: RangeScan): Promise<RangePage>;

  scan(options: RangeScan): Promise<RangePage> {
    return this.page(null, options);
  }

  openView(): Promise<EngineView> {
    return this.read(() => {
      if (this.views.size >= openViewsMax) {
        throw new EngineError('tooManyViews', `${openViewsMax} views are open; close one first`);
      }
      const view = this.newView();
      this.views.add(view);
      return this.#createReader(view);
    });
  }

  openLoader(targets: readonly LoadTarget[]): Promise<EngineLoader> {
    return this.read(() => {
      if (this.#loaders.size >= openLoadersMax) throw new EngineError('busy', `${openLoadersMax} loaders are open`);
      return this.#newLoader(targets);
    });
  }

  /** Like runInOrder(), but an engine may reject it as `busy`. */
  protected read<T>(work: () => T | Promise<T>): Promise<T> {
    return this.runInOrder(work);
  }

  protected endView(view: View): unknown {
    return this.views.delete(view);
  }

  /** Creates a loader that writes one batch per chunk. */
  #newLoader(targets: readonly LoadTarget[]): EngineLoader {
    let batch = this.newBatch();
    const loader = rowLoader(targets, (key, value) => batch.put(key, value));
    this.#loaders.add(loader);
    const take = (): void => {
      if (!this.#loaders.delete(loader)) throw new EngineError('closed', 'the loader is closed');
    };
    return {
      write: async (chunk) => {
        take();
        batch = this.newBatch();
        // Copy the caller's chunk, because the loader modifies it. Malformed data closes the loader.
        loader.push(Buffer.from(chunk));
        this.#loaders.add(loader);
        await this.write(batch);
      },
      finish: async () => {
        take();
        const rows = loader.finish();
        // This read completes only after all earlier writes.
        await this.getMany([]);
        return rows;
      },
      close: () => {
        this.#loaders.delete(loader);
        return Promise.resolve();
      },
    };
  }

  #createReader(view: View): EngineView {
    let closed: Promise<void> | null = null;
    const scan: EngineView['scan'] = (options) =>
      closed === null
        ? this.page(view, { ...options, reverse: false })
        : Promise.reject(new EngineError('closed', 'the view is closed'));
    const noop = (): void => undefined;
    return {
      getMany: async (keys, bytesMax) => {
        const values = await Promise.all(keys.map((key) => valueIn({ scan }, key)));
        return limitValues(values, bytesMax);
      },
      scan,
      pack: async (options) => unpackPage(packPage(await scan(options), options), options.chunkBytes),
      // Close after the pending reads. After a failure or the engine's close(), there is nothing to close.
      close: () => (closed ??= this.runInOrder(() => this.endView(view)).then(noop, noop)),
    };
  }
}
