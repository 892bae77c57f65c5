import { type IngestedRange, IngestingLoader } from '../accelerator/ingesting_loader.js';
import type { TableFiles } from '../accelerator/table_files.js';
import { EngineError } from '../engine.js';
import { openLoadersMax } from '../limits.js';
import { rowLoader, type RowUnpacker } from '../packed_rows.js';
import type { StorageCall } from './rocksdb_protocol.js';

export interface LoaderDestination {
  /** Undefined without the accelerator, in which case all rows go to `put`. */
  readonly tables: TableFiles | undefined;
  readonly put: (key: Buffer, value: Buffer) => void;
  readonly onIngested: (range: IngestedRange) => void;
}

const emptyBuffer = Buffer.alloc(0);

/**
 * The loaders that are open in the storage thread. A loader that writes rows works synchronously, so that its
 * rows share a batch with adjacent writes. For one that ingests table files, the methods return promises.
 */
export class OpenLoaders {
  readonly #destination: LoaderDestination;
  readonly #loaders = new Map<number, RowUnpacker | IngestingLoader>();

  constructor(destination: LoaderDestination) {
    this.#destination = destination;
  }

  /** `bounds` has the prefix, the start and the end of each target. */
  open(id: number, call: StorageCall & { readonly kind: 'openLoader' }, bounds: readonly Buffer[]): void {
    if (this.#loaders.size >= openLoadersMax) throw new EngineError('busy', `${openLoadersMax} loaders are open`);
    const targets = call.targets.map((target, i) => {
      const [prefix = emptyBuffer, start = emptyBuffer, end = emptyBuffer] = bounds.slice(3 * i);
      return { ...target, prefix, start, end };
    });
    const { tables, put, onIngested } = this.#destination;
    const sorted = targets.find(({ isSorted }) => isSorted);
    if (tables === undefined || sorted === undefined) this.#loaders.set(id, rowLoader(targets, put));
    else this.#loaders.set(id, new IngestingLoader(targets, sorted, { tables, put, onIngested }));
  }

  push(id: number, chunk: Buffer): Promise<void> | null {
    const loader = this.#get(id);
    if (loader instanceof IngestingLoader) return loader.push(chunk);
    loader.push(chunk);
    return null;
  }

  /** Returns the number of rows. */
  finish(id: number): Promise<number> | number {
    const loader = this.#get(id);
    if (loader instanceof IngestingLoader) return loader.finish().finally(() => this.forget(id));
    this.forget(id);
    return loader.finish();
  }

  close(id: number): Promise<void> | null {
    const loader = this.#loaders.get(id);
    this.forget(id);
    return loader instanceof IngestingLoader ? loader.close() : null;
  }

  async closeAll(): Promise<void> {
    // The next start removes a file that cannot be removed now.
    await Promise.allSettled([...this.#loaders.keys()].flatMap((id) => this.close(id) ?? []));
  }

  /** Removes a loader that has finished or failed. */
  forget(id: number): void {
    this.#loaders.delete(id);
  }

  #get(id: number): RowUnpacker | IngestingLoader {
    const loader = this.#loaders.get(id);
    if (loader === undefined) throw new EngineError('closed', 'the loader is closed');
    return loader;
  }
}
