import { forEachBounded } from '../client/bounded.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { readChunk } from './chunk.js';
import { chunksOf, type Chunk, type Manifest } from './manifest.js';

/** The number of chunks that are in memory at a time. */
const chunksAtOnce = 4;

/** Reads a whole backup and verifies its entry counts and checksums. */
export async function verifyBackup(target: BackupTarget, manifest: Manifest, progress: (bytes: number) => void) {
  const distinct = new Map<string, Chunk>();
  let entries = 0;
  for (const chunk of chunksOf(manifest)) {
    distinct.set(chunk.sha256, chunk);
    entries += chunk.entries;
  }
  // The list stays empty if the backup is intact.
  const problems: string[] = [...gapsIn(manifest)];
  await forEachBounded(distinct.values(), chunksAtOnce, async (chunk) => {
    try {
      await readChunk(target, chunk);
    } catch (error) {
      if (!(error instanceof BackupError) || error.code !== 'DAMAGED') throw error;
      problems.push(error.message);
    }
    progress(chunk.bytes);
  });
  return { chunks: distinct.size, entries, problems };
}

/** Reports the key ranges that no shard of the backup covers. */
function* gapsIn({ keyspaces }: Manifest): Generator<string, void, undefined> {
  for (const { name, shards } of keyspaces) {
    let end = '';
    for (const [at, shard] of shards.entries()) {
      if (shard.start !== end || (at > 0 && end === ''))
        yield `keyspace ${name} is missing the keys before ${shard.start}`;
      end = shard.end;
    }
    if (end !== '' || shards.length === 0) yield `keyspace ${name} is missing its last keys`;
  }
}
