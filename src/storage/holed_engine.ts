import { keyAfter } from '../model/encoded_key.js';
import { type Engine, EngineError, type EngineView, type RangePage, type RangeScan } from './engine.js';
import { rowBounds, type RowRange } from './keys.js';

/**
 * Returns an engine whose reads fail as corrupt if they touch a hole. A rebuild (rocksdb/rebuild.ts) omits
 * the rows of corrupt blocks, and without this they would look as if they had never been written.
 */
export function withHoles(engine: Engine, holes: readonly RowRange[]): Engine {
  const check = (from: Buffer, to: Buffer): void => {
    const { start, end } = rowBounds(from, to);
    if (holes.some((hole) => start.compare(hole.end) < 0 && hole.start.compare(end) < 0))
      throw new EngineError('corruption', 'the rows were lost in a corrupt block');
  };
  /** The bounds are copied, because callers may reuse their buffers. */
  const scan = async (options: RangeScan, reading: Promise<RangePage>): Promise<RangePage> => {
    const [start, end] = [Buffer.from(options.start), Buffer.from(options.end)];
    const page = await reading;
    const last = page.more ? page.rows.at(-1)?.key : undefined;
    if (last === undefined) check(start, end);
    else if (options.reverse) check(last, end);
    else check(start, keyAfter(last));
    return page;
  };
  const guardView = (view: EngineView): EngineView => ({
    getMany: async (keys, bytesMax) => {
      for (const key of keys) check(key, keyAfter(key));
      return view.getMany(keys, bytesMax);
    },
    scan: (options) => scan({ ...options, reverse: false }, view.scan(options)),
    pack: async (options) => {
      const page = await view.pack(options);
      check(options.start, page.next ?? options.end);
      return page;
    },
    close: () => view.close(),
  });
  return {
    getMany: async (keys, bytesMax) => {
      for (const key of keys) check(key, keyAfter(key));
      return engine.getMany(keys, bytesMax);
    },
    scan: (options) => scan(options, engine.scan(options)),
    openView: () => engine.openView().then(guardView),
    get usable() {
      return engine.usable;
    },
    get stats() {
      return engine.stats;
    },
    get writeBacklogBytes() {
      return engine.writeBacklogBytes;
    },
    newBatch: () => engine.newBatch(),
    write: (batch) => engine.write(batch),
    sync: () => engine.sync(),
    openLoader: (targets) => engine.openLoader(targets),
    openStager: (sorted, pathPrefix) => engine.openStager(sorted, pathPrefix),
    loadTables: (range, staged) => engine.loadTables(range, staged),
    approximateSize: (start, end, thorough) => engine.approximateSize(start, end, thorough),
    diskBytes: () => engine.diskBytes(),
    allowBlobFiles: () => engine.allowBlobFiles(),
    reclaimSpace: (isSpaceLow) => engine.reclaimSpace(isSpaceLow),
    close: () => engine.close(),
  };
}
