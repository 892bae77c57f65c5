import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { StoredCatalog } from '../../../store/placement/stored_catalog.js';
import { decodeReplicaRecord } from '../../../store/shard/replica_records.js';
import { rowsIn } from '../../../store/snapshots/shard_snapshot.js';
import { type Engine, isCorruptionError } from '../../storage/engine.js';
import { replicaRange } from '../../storage/keys.js';
import type { BindingName } from '../../storage/rocksdb/load_binding.js';
import { restoreCatalog } from './catalog.js';
import { currentFormat, type OldDirectories } from './directory_format.js';
import { closeEngineCopy, findEngine, openEngineCopy } from './engine_copy.js';
import { checkClusterVersion, type SourceDirectory } from './source_directory.js';
import { StoppedLog } from './stopped_log.js';

/** Derives what the file `identity` said from the other files of a store. */

/** The nxtedition binding has RocksDB 9, and harper has RocksDB 11. */
const harperRocksdbMin = 10;

/**
 * The cluster id remains 0 if the store has no intact catalog, as below cluster version 3.
 * @throws EngineError, SalvageError, or an Error if no replica names the store
 */
export async function deriveIdentity(
  lost: SourceDirectory,
  workPath: string,
  old: OldDirectories,
): Promise<SourceDirectory> {
  const binding = await detectBinding(findEngine(lost));
  const log = await StoppedLog.open(lost.logPath, [currentFormat, old.format]);
  await log.close();
  const source = { ...lost, binding, format: log.format };
  const { engine } = await openEngineCopy(source, workPath);
  try {
    const catalog = await new StoredCatalog(engine).read().catch((error: unknown) => {
      // findLatestCatalog() reports it, and the entries can be salvaged without it.
      if (!isCorruptionError(error)) throw error;
      return null;
    });
    const state = catalog && restoreCatalog(catalog);
    checkClusterVersion(source.path, state?.clusterVersion.required);
    return { ...source, id: await findStoreId(engine), clusterId: state?.clusterId ?? 0 };
  } finally {
    await closeEngineCopy(engine);
  }
}

/** One binding takes the other's table files for corrupt ones, so trying both would hide real corruption. */
async function detectBinding(enginePath: string): Promise<BindingName | undefined> {
  const name = (await readdir(enginePath)).find((one) => /^OPTIONS-\d+$/.test(one));
  const options = name === undefined ? '' : await readFile(join(enginePath, name), 'latin1');
  // Without a binding, the engine is opened like that of a release with only nxtedition.
  return Number(/rocksdb_version=(\d+)/.exec(options)?.[1]) >= harperRocksdbMin ? 'harper' : undefined;
}

/** The record of a replica has its id, and a descriptor with the store of each member. */
async function findStoreId(engine: Engine): Promise<number> {
  for await (const { value } of rowsIn(engine, replicaRange())) {
    const { replicaId, shard } = decodeReplicaRecord(Buffer.from(value));
    const own = shard?.replicas.find((replica) => replica.replicaId === replicaId);
    if (own !== undefined) return own.storeId;
  }
  throw new Error('it has neither a readable identity file nor a replica');
}
