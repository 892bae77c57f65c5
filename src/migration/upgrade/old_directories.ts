/** What a server checks in its data directory, because only an old release can have left it there. */
import { spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { DirectoryInUseError } from '../../base/locks/directory_lock.js';
import { toolEnvironment } from '../../base/locks/kernel_lock.js';
import { tryCall } from '../../base/thrown.js';
import { supportedVersions } from '../../model/cluster_version.js';
import { parseJson } from '../../model/text_form/literals.js';
import { isFormat1Identity } from '../format1/identity.js';

/** A directory that only salvage can read. */
export class Format1DirectoryError extends Error {
  override readonly name = 'Format1DirectoryError';

  constructor(directory: string) {
    const remedy = 'stop all servers, run `skerry store salvage DIR... --to BACKUP` on their data directories';
    super(
      `data directory ${directory} was written by a release before 0.1.0: ` +
        `${remedy}, and restore the backup into a new cluster (docs/upgrading.md)`,
    );
  }
}

const identityFiles = { store: 'identity', placement: 'identity.json' } as const;

/** No old server can run on such a directory. The identity of a member does not show its version. */
const recentIdentity = z.object({ clusterVersion: z.object({ required: z.int().min(supportedVersions.min) }) });

/** The server itself reports an identity that it cannot read. @throws Format1DirectoryError, DirectoryInUseError */
export function checkOldDirectory(kind: 'store' | 'placement', directory: string): void {
  const read = (): string => readFileSync(join(directory, identityFiles[kind]), 'utf8');
  const text = tryCall(read, 'ENOENT', 'ENOTDIR', 'EACCES', 'EISDIR', 'EIO');
  if (text === null) return;
  const identity = parseJson(text);
  if (isFormat1Identity(kind, identity)) throw new Format1DirectoryError(directory);
  if (!recentIdentity.safeParse(identity).success) checkEngineLocks(directory);
}

/** Calls fcntl(F_GETLK) for each argument. On Linux, 5 is F_GETLK, 1 is F_WRLCK, and the type comes first. */
const recordLockProbe = `for (@ARGV) {
  my $lock = pack('s x62', 1);
  open(my $file, '<', $_) or next;
  print 'locked' if fcntl($file, 5, $lock) and unpack('s', $lock) == 1;
}`;

/**
 * Detects a server of a release up to 0.3.0, which does not lock its directory. It holds only RocksDB's fcntl(2)
 * lock, which flock(2) does not see. Without Perl, this check passes, and a server fails when it opens the engine.
 * @throws DirectoryInUseError
 */
export function checkEngineLocks(directory: string): void {
  if (process.platform !== 'linux') return;
  const engines = readdirSync(directory).filter((name) => /^engine(-\d+)?$/.test(name));
  const paths = engines.map((name) => join(directory, name, 'LOCK')).filter((path) => existsSync(path));
  if (paths.length === 0) return;
  const options = { env: toolEnvironment(), encoding: 'utf8' } as const;
  const { status, stdout } = spawnSync('perl', ['-e', recordLockProbe, '--', ...paths], options);
  if (status === 0 && stdout !== '') throw new DirectoryInUseError(directory, undefined);
}
