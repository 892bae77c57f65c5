import { existsSync } from 'node:fs';
import { z } from 'zod';
import { assert } from '../base/assert.js';
import type { Logger } from '../base/logger.js';
import { DirectoryFault } from '../model/only_copy.js';
import { loadAddon } from './accelerator/addon.js';
import { createFastCrc32 } from './accelerator/fast_crc32.js';
import { CachedEngine } from './cached_engine.js';
import { loadDevBinding, openRocksdbDevEngine } from './dev/rocksdb_dev_engine.js';
import { type Engine, EngineError } from './engine.js';
import { frugalMappedBytes, frugalSpareBytes } from './limits.js';
import { type BindingName, bindingNames, loadBinding } from './rocksdb/load_binding.js';
import { openRocksdbEngine, type RocksdbEngineOptions } from './rocksdb/rocksdb_engine.js';

/** The settings by which stores and placement members select their engine. */
export const engineSelectionSchema = z.object({
  kind: z
    .enum(['rocksdb', 'rocksdb-dev', 'any'])
    .default('rocksdb')
    .describe(
      'storage engine: rocksdb, rocksdb-dev (for development only; can lose data), or any (the first that loads)',
    ),
  binding: z
    .enum(['auto', ...bindingNames])
    .default('auto')
    .describe(
      'RocksDB binding: nxtedition, harper, or auto (the one recorded in the data directory, or the first that loads)',
    ),
});

/** The part of a data directory that the engine selection uses. */
interface EngineDirectory {
  readonly enginePath: string;
  /** Absent in new directories, and in those of the development engine or of releases with one binding. */
  readonly recorded: BindingName | undefined;
  /** Must be durable when it returns or resolves, because the database is created afterwards. */
  record(binding: BindingName): Promise<void> | void;
}

/**
 * Selects the binding for a data directory, and records it if the directory is new. Null selects the
 * development engine. A directory never changes its binding: nxtedition reports harper's table files as
 * corrupt, and would rebuild the database without them.
 * @throws EngineError `unsupported`
 */
export async function selectBinding(
  { kind, binding: configured }: z.output<typeof engineSelectionSchema>,
  directory: EngineDirectory,
): Promise<BindingName | null> {
  const { enginePath, recorded } = directory;
  // During a rebuild the database is briefly under another name (rebuild.ts).
  const hasDatabase = [enginePath, `${enginePath}.new`].some((path) => existsSync(`${path}/CURRENT`));
  const required = recorded ?? (hasDatabase ? 'nxtedition' : undefined);
  const belongs = `${enginePath} belongs to the RocksDB binding "${required ?? ''}"`;
  const replace = 'replace this server with one that has an empty data directory';
  if (kind === 'rocksdb-dev') {
    if (required !== 'harper') return null;
    throw new EngineError(
      'unsupported',
      `${belongs}, but engine.kind is rocksdb-dev: set it to rocksdb, or ${replace}`,
    );
  }
  if (configured !== 'auto' && required !== undefined && configured !== required) {
    throw new EngineError(
      'unsupported',
      `${belongs}, but engine.binding is ${configured}: set it to auto, or ${replace}`,
    );
  }
  const only = configured === 'auto' ? required : configured;
  let name: BindingName;
  try {
    ({ name } = await loadBinding(only === undefined ? bindingNames : [only]));
  } catch (cause) {
    if (!(cause instanceof EngineError)) throw cause;
    const mayFallBack = kind === 'any' && configured === 'auto' && recorded === undefined;
    if (mayFallBack && (await loadsDevBinding())) return null;
    if (required === undefined) {
      const hint = 'docs/platforms.md lists the platforms, and describes an engine for development on others.';
      throw new EngineError('unsupported', `${cause.message} ${hint}`, { cause });
    }
    const fault = new DirectoryFault('incompatible', `${belongs}: ${cause.message}`, { cause });
    throw new EngineError('unsupported', `${fault.message} Otherwise, ${replace}.`, { cause: fault });
  }
  if (required === undefined) await directory.record(name);
  return name;
}

/** Returns whether the development binding loads. If not, the production bindings' error is reported. */
function loadsDevBinding(): Promise<boolean> {
  return loadDevBinding().then(
    () => true,
    () => false,
  );
}

/** Returns whether the engine can use the accelerator, and logs why not. selectBinding() must precede it. */
export function selectAccelerator(isWanted: boolean, binding: BindingName | null, logger: Logger): boolean {
  let reason = 'engine.accelerator is false';
  if (isWanted) {
    const addon = binding === 'nxtedition' ? loadAddon() : 'it needs the nxtedition binding';
    if (typeof addon !== 'string') return true;
    reason = addon;
  }
  logger.info({ reason }, 'running without the accelerator');
  return false;
}

/**
 * By default, glibc keeps freed buffers of up to 32 MiB in a heap for each thread, which adds up to hundreds
 * of MiB. This makes it return them, at the price of page faults. It needs the accelerator.
 */
export function makeAllocatorFrugal(): void {
  const addon = loadAddon();
  assert(typeof addon !== 'string', 'the accelerator is available');
  addon.limitAllocator(frugalMappedBytes, frugalSpareBytes);
}

/** Returns the accelerator's CRC-32. */
export function loadFastCrc32(): (bytes: Buffer) => number {
  const addon = loadAddon();
  assert(typeof addon !== 'string', 'the accelerator is available');
  return createFastCrc32(addon);
}

interface EngineSettings extends Omit<RocksdbEngineOptions, 'binding'> {
  /** The result of selectBinding(). */
  readonly binding: BindingName | null;
  /** The size of the value cache in bytes. The default of 0 disables the cache. */
  readonly valueCacheBytes?: number;
}

/** Opens the selected engine. @throws EngineError */
export async function openEngine(settings: EngineSettings, logger: Logger): Promise<Engine> {
  const { binding, valueCacheBytes = 0, ...options } = settings;
  let engine: Engine;
  if (binding === null) {
    logger.warn({}, 'this engine is for development only: a full or failing disk can lose acknowledged writes');
    engine = await openRocksdbDevEngine(options);
  } else {
    logger.info({ binding, accelerator: options.accelerator ?? false }, 'opening RocksDB');
    engine = await openRocksdbEngine({ ...options, binding });
  }
  return valueCacheBytes === 0 ? engine : new CachedEngine(engine, valueCacheBytes);
}
