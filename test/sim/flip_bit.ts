import type { Prng } from '../../src/base/prng.js';
import type { LogReport } from '../../src/consensus/log/opening/inspect_log.js';
import { inspectRaftLog } from '../../src/consensus/log/opening/inspect_log.js';
import { RaftLogError } from '../../src/consensus/log/log_error.js';
import type { MemoryDisk } from '../../src/testing/simulated/memory_disk.js';
import { logDirectory } from '../../src/testing/machines/machine.js';

/** Segments with less data than this are skipped, because a flip might not hit a frame. */
const usedBytesMin = 512;

/**
 * Flips a bit in a stopped store's Raft log, at a position where corruption can be distinguished from a torn
 * write. No log can make that distinction for its last batches, so they are excluded. Returns the position,
 * or null if nothing was flipped.
 */
export async function flipBit(disk: MemoryDisk, prng: Prng): Promise<string | null> {
  const before = await inspect(disk);
  const choice = before?.segments.filter((s) => s.usedBytes >= usedBytesMin) ?? [];
  const segment = choice[prng.int(0, Math.max(0, choice.length - 1))];
  if (before === null || segment === undefined) return null;
  const path = `${logDirectory}/${segment.name}`;
  const at = prng.int(0, segment.usedBytes - 1);
  const mask = 1 << prng.int(0, 7);
  const bytes = disk.contents(path);
  const flip = (): number => bytes.writeUInt8(bytes.readUInt8(at) ^ mask, at);
  flip();
  const after = await inspect(disk);
  // A log that cannot be opened also counts as detected corruption.
  const recognized = after === null || (after.damagedStretches > before.damagedStretches && sameEnd(before, after));
  if (!recognized) flip();
  return recognized ? `${path} at ${at}` : null;
}

async function inspect(disk: MemoryDisk): Promise<LogReport | null> {
  try {
    const inspection = await inspectRaftLog(disk.mount(), logDirectory);
    await inspection.close();
    return inspection.report.missing === null ? inspection.report : null;
  } catch (error) {
    if (error instanceof RaftLogError) return null;
    throw error;
  }
}

function sameEnd(before: LogReport, after: LogReport): boolean {
  return before.tail?.segment === after.tail?.segment && before.tail?.offset === after.tail?.offset;
}
