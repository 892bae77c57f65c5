import { createHash } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { readChunk } from '../../../../src/tools/backup/chunk.js';
import { DirectoryTarget } from '../../../../src/tools/backup/directory_target.js';
import { type Manifest, readManifest } from '../../../../src/tools/backup/manifest.js';
import { verifyBackup } from '../../../../src/tools/backup/verify_backup.js';
import { decodeKey, partitioningHash, partitioningRange } from '../../../../src/model/encoded_key.js';
import { nodeRuntime } from '../../../../src/base/node_runtime.js';
import { salvage, type SalvageReport } from '../../../../src/tools/salvage/index.js';
import { decodeRow } from '../../../../src/net/wire/row_codec.js';

/** Values by key, as latin1 text. */
export type Entries = Record<string, string>;

export interface Salvaged extends SalvageReport {
  readonly manifest: Manifest;
  /** By keyspace name. */
  readonly entries: Record<string, Entries>;
  readonly metadata: Entries;
  /** The distinct statuses of the ranges, sorted. */
  readonly statuses: readonly string[];
}

/** Salvages directories into a new location under `parent`, verifies the backup, and reads it. */
export async function salvageAndRead(directories: readonly string[], parent: string): Promise<Salvaged> {
  const to = mkdtempSync(join(parent, 'backup-'));
  const options = { directories, to, workDirectory: tmpdir(), environment: {}, runtime: nodeRuntime() };
  const report = await salvage({ ...options, progress: () => undefined });
  const statuses = [...new Set(report.ranges.map(({ status }) => status))].sort();
  return { ...report, ...(await readBackup(to, report.backup)), statuses };
}

/** Verifies a backup, and reads its entries and metadata. */
export async function readBackup(location: string, backup: string) {
  const target = new DirectoryTarget(location);
  const manifest = await readManifest(target, backup);
  const { problems } = await verifyBackup(target, manifest, () => undefined);
  if (problems.length > 0) throw new Error(problems.join('; '));
  const entries: Record<string, Entries> = {};
  for (const { name, isHash, shards } of manifest.keyspaces) {
    const found: Entries = (entries[name] = {});
    for (const chunk of shards.flatMap(({ chunks }) => chunks)) {
      for (const { key, row } of await readChunk(target, chunk)) {
        const text = decodeKey(isHash ? partitioningHash : partitioningRange, key).toString('latin1');
        if (text in found) throw new Error(`the backup has the key ${text} twice`);
        found[text] = decodeRow(row).value.toString('latin1');
      }
    }
  }
  const rows = manifest.metadata === undefined ? [] : await readChunk(target, manifest.metadata);
  const metadata = Object.fromEntries(rows.map(({ key, row }) => [key.toString(), row.toString('latin1')]));
  return { manifest, entries, metadata };
}

/** Describes every file and directory by its name, modification time and content. */
export function describeFiles(directories: readonly string[]): string[] {
  return directories.flatMap((directory) =>
    ['', ...readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort()].map((name) => {
      const path = join(directory, name);
      const stats = statSync(path);
      const hash = stats.isFile() ? createHash('md5').update(readFileSync(path)).digest('hex') : '';
      return `${path} ${stats.mtimeMs} ${hash}`;
    }),
  );
}
