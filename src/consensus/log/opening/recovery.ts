import { markReached } from '../../../base/coverage_marks.js';
import type { Disk } from '../../../base/disk.js';
import type { Logger } from '../../../base/logger.js';
import { randomInt, type Runtime } from '../../../base/runtime.js';
import { encodeIdentity, frameHeaderBytes, identityName, parseSegmentName } from '../format.js';
import { spareSegmentsMax } from '../limits.js';
import { RaftLogError } from '../log_error.js';
import type { EntryAccess, SegmentedGroup } from '../segmented_group.js';
import { type Segment, SegmentFiles } from '../segments/segment.js';
import { openSegments, scanLog, type SegmentScan, describeMissing } from './log_scan.js';
import type { Replay } from './replay.js';

/** The result of recovery. The segments are added to the table that the caller passed. */
export interface Recovered {
  readonly files: SegmentFiles;
  readonly groups: Map<number, SegmentedGroup>;
  readonly nextSequence: number;
  /** Segments that were obsolete but not yet recycled. */
  readonly obsolete: readonly Segment[];
}

interface RecoveryOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly runtime: Runtime;
  readonly logger: Logger;
  readonly segmentBytes: number;
  readonly host: EntryAccess;
}

/** Reads the directory, rebuilds the groups, and leaves the log's end ready for new batches (INV-25). */
export async function recover(o: RecoveryOptions): Promise<Recovered> {
  await o.disk.makeDirectory(o.directory);
  const names = await o.disk.list(o.directory);
  // A killed process may have left unsynced renames that a power failure could undo, so sync them.
  await o.disk.syncDirectory(o.directory);
  const { hasIdentity, identityGood, logId: found, segments } = await openSegments(o.disk, o.directory, names);
  if (hasIdentity && !identityGood) {
    // The id can be recovered from the segment headers.
    o.logger.warn({ directory: o.directory }, 'raft log: rewriting the corrupt identity file');
  }
  if (hasIdentity && segments.length === 0) {
    throw new RaftLogError(
      'segmentMissing',
      `${o.directory} held a Raft log, but none of its segments exists ("Deleted files" in docs/store_failures.md)`,
    );
  }
  const random32 = (): number => randomInt(o.runtime, 0, 2 ** 32 - 1);
  const logId = found ?? Buffer.from(Uint32Array.of(random32(), random32()).buffer);
  const files = new SegmentFiles(o.disk, o.directory, logId, o.segmentBytes);
  await collectSpares(o, names, files);
  const result = await (segments.length === 0 ? makeFirst(o, files) : replayAll(o, segments, files));
  if (!identityGood) await writeIdentity(o, logId);
  return result;
}

async function makeFirst(o: RecoveryOptions, files: SegmentFiles): Promise<Recovered> {
  const segment = files.plan(null, 0);
  await segment.ready;
  o.host.table.push(segment);
  return { files, groups: new Map(), nextSequence: 1, obsolete: [] };
}

/** Called once the first segment exists, so an identity file without segments always means data loss. */
async function writeIdentity(o: RecoveryOptions, id: Buffer): Promise<void> {
  const path = `${o.directory}/${identityName}`;
  const file = await o.disk.open(`${path}.new`, { create: true });
  await file.write([encodeIdentity(id)], 0);
  await file.datasync();
  await file.close();
  await o.disk.rename(`${path}.new`, path);
  await o.disk.syncDirectory(o.directory);
}

/** Keeps spare files of the configured size, and deletes other spares and unfinished files. */
async function collectSpares(o: RecoveryOptions, names: readonly string[], files: SegmentFiles): Promise<void> {
  let removed = false;
  for (const name of names) {
    const kind = parseSegmentName(name)?.kind;
    if (kind !== 'spare' && kind !== 'new' && name !== `${identityName}.new`) continue;
    const path = files.path(name);
    if (kind === 'spare' && files.spares.length < spareSegmentsMax) {
      const file = await o.disk.open(path, { create: false });
      if ((await file.size()) === o.segmentBytes) {
        files.spares.push({ name, file });
        continue;
      }
      await file.close();
    }
    await o.disk.unlink(path);
    removed = true;
  }
  if (removed) await o.disk.syncDirectory(o.directory);
}

async function replayAll(o: RecoveryOptions, segments: readonly Segment[], files: SegmentFiles): Promise<Recovered> {
  const scanned = await scanLog(segments, o.host, o.logger);
  const { replay, tail } = scanned;
  const gap = describeMissing(scanned);
  if (gap !== null) throw new RaftLogError('segmentMissing', gap);
  await repairTail(tail, replay, o.logger);
  const { table } = o.host;
  // Recycle preallocated segments first, so that their numbers can be used again.
  while (table.last !== tail.segment) await files.recycle(table.pop());
  const obsolete: Segment[] = [];
  while (table.first.sequence < replay.firstSegment && table.first !== table.last && !table.first.needed) {
    obsolete.push(table.shift());
  }
  replay.finish();
  return { files, groups: replay.groups, nextSequence: replay.nextSequence, obsolete };
}

/**
 * Repairs the end of the log. The newest batch may exist only in the page cache, if the process crashed
 * before the sync or the sync failed. Replay has relied on that batch, so it is rewritten and synced. A torn
 * batch after it is zeroed so that it is never read again.
 */
async function repairTail(scan: SegmentScan, replay: Replay, logger: Logger): Promise<void> {
  const tail = scan.segment;
  tail.tail = scan.end;
  const file = tail.openFile();
  if (scan.closed && scan.tornBytes === 0) {
    // The close mark may exist only in the page cache, and later batches sync only their own bytes.
    await file.datasync();
    return;
  }
  const last = replay.lastBatch;
  if (last !== null) {
    const segment = last.segment;
    await segment.openFile().write([await segment.openFile().read(last.offset, last.bytes)], last.offset);
    if (segment !== tail) await segment.openFile().datasync();
  }
  const cut = Math.min(Math.max(scan.tornBytes, frameHeaderBytes), tail.sizeBytes - scan.end);
  if (scan.tornBytes > 0) {
    markReached('torn-write-truncated');
    logger.warn(
      { segment: tail.sequence, offset: scan.end, bytes: scan.tornBytes },
      'raft log: truncated a torn write at the tail',
    );
  }
  await file.write([Buffer.alloc(cut)], scan.end);
  await file.datasync();
}
