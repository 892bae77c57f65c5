import { BackupError, type BackupTarget } from './backup_target.js';
import { DirectoryTarget } from './directory_target.js';
import { S3Target } from './s3_target.js';

/** Opens a backup location, which is a directory or `s3://bucket/prefix`. @throws BackupError */
export function openTarget(place: string, environment: NodeJS.ProcessEnv): BackupTarget {
  if (place.startsWith('s3://')) return S3Target.open(place, environment);
  const scheme = /^([a-z0-9+.-]+):\/\//i.exec(place);
  if (scheme !== null)
    throw new BackupError('PLACE', `a backup location must be a directory or an s3:// URL, not ${scheme[1]}://`);
  return new DirectoryTarget(place);
}
