import { crc32 } from 'node:zlib';
import type { Disk } from '../../../base/disk.js';
import type { Logger } from '../../../base/logger.js';

/** Small files that are replaced atomically. Each consists of a CRC-32 and the content that it covers. */

const checksumBytes = 4;

export interface FileLocation {
  readonly disk: Disk;
  readonly directory: string;
  readonly logger: Logger;
}

export type ReadableLocation = Omit<FileLocation, 'disk'> & { readonly disk: Pick<Disk, 'open' | 'list'> };

/** Returns the content of a file, which is empty if the file is missing or corrupt. */
export async function readCheckedFile({ disk, directory, logger }: ReadableLocation, name: string): Promise<Buffer> {
  if (!(await disk.list(directory)).includes(name)) return Buffer.alloc(0);
  const file = await disk.open(`${directory}/${name}`, { create: false });
  const bytes = await file.read(0, await file.size());
  await file.close();
  const content = bytes.subarray(checksumBytes);
  if (bytes.length >= checksumBytes && bytes.readUInt32LE(0) === crc32(content)) return content;
  logger.warn({ directory, name }, 'ignoring a corrupt file; copies of data directories may go undetected');
  return Buffer.alloc(0);
}

/** Resolves after the new content is durable. Calls for one file must not overlap. */
export async function writeCheckedFile(
  { disk, directory }: FileLocation,
  name: string,
  content: Buffer,
): Promise<void> {
  const temporary = `${directory}/${name}.new`;
  // The remains of an interrupted write may be longer than the new content.
  if ((await disk.list(directory)).includes(`${name}.new`)) await disk.unlink(temporary);
  const checksum = Buffer.alloc(checksumBytes);
  checksum.writeUInt32LE(crc32(content));
  const file = await disk.open(temporary, { create: true });
  try {
    await file.write([checksum, content], 0);
    await file.datasync();
  } finally {
    await file.close();
  }
  await disk.rename(temporary, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}
