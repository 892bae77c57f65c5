import { createHash } from 'node:crypto';
import { z } from 'zod';
import { BackupError, type BackupTarget } from './backup_target.js';

/** Manifests and archive segments are JSON files with a format number and a checksum. */

export type JsonFormat = 3 | 4 | 5 | 6;

export class UnknownFormatError extends Error {}

const fileSchema = z.object({
  format: z.int(),
  /** The checksum of the JSON of `manifest`. */
  sha256: z.string(),
  manifest: z.unknown(),
});

export async function writeCheckedJson(target: BackupTarget, name: string, format: JsonFormat, manifest: object) {
  const file: z.output<typeof fileSchema> = { format, sha256: hashJson(manifest), manifest };
  await target.put(name, Buffer.from(JSON.stringify(file)));
}

/** Returns null if the file does not exist. @throws BackupError DAMAGED */
export async function readCheckedJson<T>(target: BackupTarget, name: string, schema: z.ZodType<T>): Promise<T | null> {
  const bytes = await target.get(name);
  if (bytes === null) return null;
  try {
    const { format, sha256, manifest } = fileSchema.parse(JSON.parse(bytes.toString('utf8')));
    if (format < 3 || format > 6) throw new UnknownFormatError(`unknown format ${format}`);
    if (hashJson(manifest) !== sha256) throw new Error('checksum mismatch');
    return schema.parse(manifest);
  } catch (error) {
    const isNewer = error instanceof UnknownFormatError;
    const problem = isNewer ? 'was written by another version of Skerry: use that version to read it' : 'is corrupt';
    throw new BackupError('DAMAGED', `${name} ${problem}`, error);
  }
}

function hashJson(value: unknown): string {
  return createHash('sha256').update(JSON.stringify(value)).digest('hex');
}
