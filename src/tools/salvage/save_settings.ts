import { clusterRecordPrefix } from '../../../placement/state/cluster_records.js';
import type { ClusterState } from '../../../placement/state/cluster_state.js';
import { accessRulesKey } from '../../../store/access/store_access.js';
import type { BackupTarget } from '../backup/backup_target.js';
import { writeChunk } from '../backup/chunk.js';
import type { Manifest } from '../backup/manifest.js';
import { saveMetadata } from '../backup/saved_settings.js';
import { errorMessage } from '../../base/thrown.js';
import { AccessRules } from '../../gen/skerry/v1/access.js';
import type { CatalogKeyspace } from './catalog.js';
import type { StoppedStore } from './stopped_store.js';

/** Saves the metadata table, which only placement has, and the latest access rules of any server. */
export async function saveSettings(
  target: BackupTarget,
  placement: ClusterState | null,
  stores: readonly StoppedStore[],
  keyspaces: readonly CatalogKeyspace[],
  warn: (text: string) => void,
): Promise<Pick<Manifest, 'access' | 'metadata'>> {
  let rules = placement?.access.rules ?? AccessRules.create();
  for (const { engine, source } of stores) {
    try {
      const [row] = await engine.getMany([accessRulesKey]);
      const stored = AccessRules.decode(Buffer.from(row ?? []));
      if (stored.version > rules.version) rules = stored;
    } catch (error) {
      warn(`${source.path}: its access rules cannot be read: ${errorMessage(error)}`);
    }
  }
  const access = {
    rules: Buffer.from(AccessRules.encode(rules).finish()).toString('base64'),
    keyspaces: Object.fromEntries(keyspaces.map(({ keyspaceId, name }) => [String(keyspaceId), name])),
  };
  if (placement === null) {
    warn('the metadata table is not included, because no placement member was read');
    return { access };
  }
  const entries = [...placement.metadata.list('', '')].filter(({ key }) => !key.startsWith(clusterRecordPrefix));
  const { chunk, content } = await saveMetadata({ list: () => toAsync(entries) });
  await writeChunk(target, chunk.sha256, content);
  return { access, metadata: chunk };
}

async function* toAsync<T>(items: Iterable<T>): AsyncGenerator<T, void, undefined> {
  for (const item of items) yield await Promise.resolve(item);
}
