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
  const sample = await readNewestManifest(files);
  if (sample === null) return encrypted ?? files;
  if (encrypted === null) {
    if (!isEncrypted(sample)) return files;
    throw new BackupError('KEY', `the backups at ${location} are encrypted: pass their key with --encryption-key-file`);
  }
  if (!isEncrypted(sample)) {
    const remedy = 'omit the key file, or use another location for encrypted backups';
    throw new BackupError('KEY', `the backups at ${location} are not encrypted: ${remedy}`);
  }
  if (encrypted.matchesKey(sample)) return encrypted;
  throw new BackupError('KEY', `the backups at ${location} were encrypted with a different key than ${keyFile}`);
}

/** Returns the newest manifest or checkpoint that is recognizably plain or encrypted. */
async function readNewestManifest(files: BackupTarget): Promise<Buffer | null> {
  for (const name of (await files.list(manifestFolder)).reverse()) {
    // A concurrent backup may have removed the file, and a damaged file must not hide the other backups.
    const file = name.endsWith('.json') ? await files.get(name) : null;
    if (file !== null && (isEncrypted(file) || file.toString('latin1', 0, 1) === '{')) return file;
  }
  return null;
}
