import { existsSync } from 'node:fs';
import { chmod, copyFile, mkdtemp, readdir, symlink } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { silentLogger } from '../../base/logger.js';
import { errorMessage } from '../../base/thrown.js';
import { type Engine, EngineError, isCorruptionError } from '../../storage/engine.js';
import { openEngine, selectAccelerator, selectBinding } from '../../storage/open_engine.js';
import { coverRanges, type LostRows, readLostRows } from '../../storage/rocksdb/rebuild.js';
import { engineCacheBytes } from './limits.js';
import type { SourceDirectory } from './source_directory.js';
import { dropTable } from './table_manifest.js';

/** RocksDB never modifies these files after it has written them. */
const immutableFile = /\.(sst|blob)$/;
/** The lock, the diagnostic logs, and the marker that would rebuild the whole database in the copy. */
const skippedFile = /^(LOCK|LOG(\.old.*)?|DAMAGED)$/;

export interface EngineCopy {
  readonly engine: Engine;
  /** The rows that an earlier rebuild of the database lost, and those of `droppedTables`. */
  readonly lostRows: LostRows | null;
  /** The table files that could not be opened. The rows in their ranges may be absent or outdated. */
  readonly droppedTables: readonly string[];
}

/**
 * Opens a writable copy of a directory's engine under `workPath`. RocksDB writes to its directory whenever it
 * opens it, so the original is never opened. The table files, which hold nearly all data, are only linked.
 * @throws EngineError
 */
export async function openEngineCopy(source: SourceDirectory, workPath: string): Promise<EngineCopy> {
  const original = findEngine(source);
  const path = await mkdtemp(join(workPath, `${source.kind}-${source.id}-`));
  for (const entry of await readdir(original, { withFileTypes: true })) {
    if (entry.isDirectory() || skippedFile.test(entry.name)) continue;
    const [from, to] = [join(original, entry.name), join(path, entry.name)];
    if (immutableFile.test(entry.name)) await symlink(from, to);
    else await copyFile(from, to).then(() => chmod(to, 0o600));
  }
  const directory = { enginePath: path, recorded: source.binding, record: () => undefined };
  const binding = await selectBinding({ kind: 'any', binding: 'auto' }, directory);
  await source.format.prepareEngine?.(path, engineCacheBytes);
  const accelerator = selectAccelerator(true, binding, silentLogger);
  // After a fatal error every call rejects with it, which is how the caller learns of it.
  const settings = { binding, accelerator, path, cacheBytes: engineCacheBytes, onFatal: () => undefined };
  let lostRows = readLostRows(path);
  const droppedTables: string[] = [];
  // Each round removes a table, so the loop ends.
  for (;;) {
    try {
      return { engine: await openEngine(settings, silentLogger), lostRows, droppedTables };
    } catch (error) {
      const name = isCorruptionError(error) ? /\d+\.sst/.exec(errorMessage(error))?.[0] : undefined;
      const range = name === undefined ? null : await dropTable(path, Number.parseInt(name, 10));
      if (name === undefined || range === null) throw error;
      droppedTables.push(name);
      lostRows = coverRanges(lostRows ?? range, range);
    }
  }
}

/** Returns the absolute path of a directory's database. @throws EngineError */
export function findEngine(source: SourceDirectory): string {
  // During a rebuild the database is briefly under another name (src/storage/rocksdb/rebuild.ts).
  const original = [source.enginePath, `${source.enginePath}.new`]
    .map((path) => resolve(path))
    .find((path) => existsSync(join(path, 'CURRENT')));
  if (original === undefined) throw new EngineError('corruption', 'the file engine/CURRENT is missing');
  return original;
}

/** Closing flushes the copy, which a corrupt table file can prevent. Nothing is lost, as it is discarded. */
export async function closeEngineCopy(engine: Engine): Promise<void> {
  try {
    await engine.close();
  } catch (error) {
    if (!(error instanceof EngineError) || error.code !== 'corruption') throw error;
  }
}
