import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readlinkSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { packageRoot } from '../../src/base/package_root.js';
import { hasCode } from '../../src/base/thrown.js';

const lockPollMs = 200;
/** No build takes this long. The id of a killed holder may have been given to another process. */
const lockWaitMsMax = 300_000;

/**
 * Returns a directory below .build that `build` has filled, in this test file or in an earlier or concurrent
 * one. `recipe` lists everything that the content depends on. The directory is renamed when it is complete,
 * so an interrupted build is never used, and the lock only prevents duplicate work.
 */
export async function buildOnce(
  name: string,
  recipe: readonly string[],
  build: (directory: string) => Promise<void>,
): Promise<string> {
  const hash = createHash('sha256').update(JSON.stringify(recipe)).digest('hex');
  const directory = join(packageRoot, '.build', `${name}-${hash.slice(0, 8)}`);
  if (existsSync(directory)) return directory;
  mkdirSync(dirname(directory), { recursive: true });
  const lock = `${directory}.lock`;
  const deadline = performance.now() + lockWaitMsMax;
  while (!tryLock(lock) && performance.now() < deadline) await sleep(lockPollMs);
  const staging = mkdtempSync(`${directory}.staging-`);
  try {
    if (!existsSync(directory)) await build(staging);
    if (!existsSync(directory)) renameSync(staging, directory);
    return directory;
  } finally {
    for (const path of [staging, lock]) rmSync(path, { recursive: true, force: true });
  }
}

/** The lock is a symbolic link to the holder's process id, because that is created in one atomic step. */
function tryLock(lock: string): boolean {
  try {
    symlinkSync(String(process.pid), lock);
    return true;
  } catch (error) {
    if (!hasCode(error, 'EEXIST')) throw error;
  }
  try {
    // Signal 0 only tests whether the process exists.
    process.kill(Number(readlinkSync(lock)), 0);
  } catch (error) {
    if (hasCode(error, 'ESRCH')) rmSync(lock, { force: true });
    else if (!hasCode(error, 'ENOENT') && !hasCode(error, 'EPERM')) throw error;
  }
  return false;
}
