import { closeSync, fstatSync, ftruncateSync, openSync, readdirSync, readSync, rmSync, writeFileSync } from 'node:fs';
import { isSystemError } from '../../base/thrown.js';
import { infoLogBytesMax, oldInfoLogsMax } from '../limits.js';

const oldPrefix = 'LOG.old.';
/** The unit of `Stats.blocks`. */
const blockBytes = 512;

/**
 * Bounds the disk space of RocksDB's own log, for nxtedition, which has no options for that. RocksDB starts a
 * new LOG at each open, and would keep a thousand old ones of any size.
 *
 * RocksDB keeps its LOG open, so the end of a large one is copied to an old log and the file is truncated.
 * Later lines are written at the former offset, after a hole that takes no space.
 */
export function trimInfoLogs(directory: string, nowMs: number): void {
  try {
    rotateIfLarge(directory, nowMs);
    // The names end in microseconds since the Unix epoch, so they sort by age.
    const old = readdirSync(directory).filter((name) => name.startsWith(oldPrefix));
    for (const name of old.sort().slice(0, -oldInfoLogsMax)) rmSync(`${directory}/${name}`);
  } catch (error) {
    // A full disk or a deleted LOG must not stop the engine. The next call tries again.
    if (!isSystemError(error)) throw error;
  }
}

function rotateIfLarge(directory: string, nowMs: number): void {
  const file = openSync(`${directory}/LOG`, 'r+');
  try {
    const { size, blocks } = fstatSync(file);
    // `blocks` excludes the hole, but includes space that is allocated ahead.
    if (Math.min(size, blocks * blockBytes) <= infoLogBytesMax) return;
    const tail = Buffer.alloc(infoLogBytesMax);
    readSync(file, tail, 0, tail.length, size - tail.length);
    ftruncateSync(file);
    writeFileSync(`${directory}/${oldPrefix}${nowMs * 1_000}`, tail.subarray(tail.lastIndexOf(0) + 1));
  } finally {
    closeSync(file);
  }
}
