import { BackupError, type BackupTarget } from './backup_target.js';
import { DirectoryTarget } from './directory_target.js';
import { EncryptedTarget, isEncrypted, readKeyFile } from './encrypted_target.js';
import { manifestFolder } from './manifest.js';
import { type S3Options, S3Target } from './s3_target.js';

export interface LocationOptions extends S3Options {
  /** The file with the key that encrypts all backups at this location. */
  readonly encryptionKeyFile?: string | undefined;
}

/** Opens the files of a backup location, which is a directory or `s3://bucket/prefix`. @throws BackupError */
export function openTarget(location: string, environment: NodeJS.ProcessEnv, options: S3Options = {}): BackupTarget {
  if (location.startsWith('s3://')) return S3Target.open(location, environment, options);
  const scheme = /^([a-z0-9+.-]+):\/\//i.exec(location);
  if (scheme !== null) {
    throw new BackupError('PLACE', `a backup location must be a directory or an s3:// URL, not ${scheme[1]}://`);
  }
  if (options.sse !== undefined || options.sseKmsKeyId !== undefined) {
    throw new BackupError('PLACE', 'server-side encryption needs an s3:// location: use --encryption-key-file');
  }
  return new DirectoryTarget(location);
}

/**
 * Opens a backup location with its encryption key. Backups at one location share files, so they must all have
 * the same key or none.
 * @throws BackupError KEY if the key is missing, is wrong, or is given for unencrypted backups
 */
export async function openLocation(
  location: string,
  environment: NodeJS.ProcessEnv,
  options: LocationOptions = {},
): Promise<BackupTarget> {
  const files = openTarget(location, environment, options);
  const { encryptionKeyFile: keyFile = '' } = options;
  const encrypted = keyFile === '' ? null : new EncryptedTarget(files, await readKeyFile(keyFile));
  let mismatch: string | null = null;
  // One manifest that fits is enough, because a damaged one must not hide the other backups.
  for await (const sample of readManifestFiles(files)) {
    if (isEncrypted(sample) ? encrypted?.matchesKey(sample) === true : encrypted === null) return encrypted ?? files;
    if (encrypted === null) mismatch ??= 'are encrypted: pass their key with --encryption-key-file';
    else if (isEncrypted(sample)) mismatch ??= `were encrypted with a different key than ${keyFile}`;
    else mismatch ??= 'are not encrypted: omit the key file, or use another location for encrypted backups';
  }
  if (mismatch === null) return encrypted ?? files;
  throw new BackupError('KEY', `the backups at ${location} ${mismatch}`);
}

/** Yields the manifests and checkpoints that are recognizably plain or encrypted, newest first. */
async function* readManifestFiles(files: BackupTarget): AsyncGenerator<Buffer, void, undefined> {
  for (const name of (await files.list(manifestFolder)).reverse()) {
    // A concurrent backup may have removed the file.
    const file = name.endsWith('.json') ? await files.get(name) : null;
    if (file !== null && (isEncrypted(file) || file.toString('latin1', 0, plainStart.length) === plainStart))
      yield file;
  }
}

const plainStart = '{"format"';
