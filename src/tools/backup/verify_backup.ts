import { forEachBounded } from '../../client/core/bounded.js';
import { listSegments, readSegment, segmentChunkNames, segmentName } from './archive.js';
import { BackupError, type BackupTarget } from './backup_target.js';
import { readChunk } from './chunk.js';
import { chunksInFlightMax } from './limits.js';
import { allChunks, entryChunks, type Manifest, type NamedManifest, readManifests } from './manifest.js';
import { findWindows } from './restore_plan.js';

/** Reads a whole backup and verifies its entry counts and checksums. */
export async function verifyBackup(target: BackupTarget, manifest: Manifest, progress: (bytes: number) => void) {
  const distinct = new Map([...allChunks(manifest)].map((chunk) => [chunk.sha256, chunk]));
  const entries = [...entryChunks(manifest)].reduce((sum, chunk) => sum + chunk.entries, 0);
  // The list stays empty if the backup is intact.
  const problems: string[] = [...findGaps(manifest)];
  await forEachBounded(distinct.values(), chunksInFlightMax, async (chunk) => {
    await collectCorruption(problems, readChunk(target, chunk));
    progress(chunk.bytes);
  });
  return { chunks: distinct.size, entries, problems };
}

/** Verifies the archive segments that continue from a backup, and detects missing ones. */
export async function verifyArchive(target: BackupTarget, backup: NamedManifest) {
  const problems: string[] = [];
  let verified = 0;
  for (const { id, segments, last, keyspace } of await findWindows(target, [backup])) {
    await forEachBounded(segments, chunksInFlightMax, async (bounds) => {
      // A segment that has been replaced or pruned since the listing is not a problem.
      const segment = await collectCorruption(problems, readSegment(target, id, bounds));
      if (segment === null) return;
      for (const chunk of [...segment.changes.keys, ...segment.changes.ranges]) {
        await collectCorruption(problems, readChunk(target, chunk, segmentChunkNames(id, bounds.cut)));
      }
      verified++;
    });
    const next = (await listSegments(target, id)).find(({ cut }) => cut.revision > last.revision);
    if (next === undefined || next.after <= last.revision) continue;
    // After a gap in the change log, the archiver continues from a later backup.
    if (await hasCutAt(target, backup.name, next.after)) continue;
    problems.push(`the archive of keyspace ${keyspace.name} is missing the segment before ${segmentName(id, next)}`);
  }
  return { segments: verified, problems };
}

/** Whether a backup that is newer than `name` has a cut at this revision. */
async function hasCutAt(target: BackupTarget, name: string, revision: number): Promise<boolean> {
  // A damaged backup cannot bridge a gap, and the caller reports that gap.
  const later = (await readManifests(target, () => undefined)).filter((backup) => backup.name > name);
  return later.some(({ manifest }) =>
    manifest.keyspaces.some(({ consistent }) => consistent?.cut.revision === revision),
  );
}

/** Resolves with null if the read finds damage, and adds that to `problems`. */
async function collectCorruption<T>(problems: string[], read: Promise<T>): Promise<T | null> {
  try {
    return await read;
  } catch (error) {
    if (!(error instanceof BackupError) || error.code !== 'DAMAGED') throw error;
    problems.push(error.message);
    return null;
  }
}

/** Reports the key ranges that no shard of the backup covers. */
function* findGaps({ keyspaces }: Manifest): Generator<string, void, undefined> {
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
