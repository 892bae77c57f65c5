import { allChunks, entryChunks, type NamedManifest, supersedesOlder } from '../../backup/manifest.js';
import { planBackup, type RestoreWindow } from '../../backup/restore_plan.js';
import { revisionText } from '../../../net/wire/row_codec.js';
import { type Column } from '../output.js';
import { formatSize } from '../../../base/format_size.js';
import { formatTime } from '../time_text.js';

export type BackupView = ReturnType<typeof describeBackup>;

/** Describes a backup for output. Its time and revision are those of the keyspace that was read last. */
export function describeBackup(backup: NamedManifest, windows: readonly RestoreWindow[] = []) {
  const { clusterId, startedAt, endedAt, keyspaces } = backup.manifest;
  const cuts = keyspaces.flatMap((keyspace) => {
    if (keyspace.consistent === undefined) return [];
    const { cut } = keyspace.consistent;
    const last = windows.find((window) => window.keyspace === keyspace)?.last ?? cut;
    const [time, restorableUntil] = [new Date(cut.timeMs).toISOString(), new Date(last.timeMs).toISOString()];
    return [{ keyspace: keyspace.name, revision: revisionText(cut.revision), time, restorableUntil }];
  });
  return {
    name: backup.name,
    clusterId,
    startedAt,
    seconds: (Date.parse(endedAt) - Date.parse(startedAt)) / 1000,
    keyspaces: keyspaces.map(({ name }) => name),
    entries: [...entryChunks(backup.manifest)].reduce((sum, { entries }) => sum + entries, 0),
    bytes: [...allChunks(backup.manifest)].reduce((sum, { bytes }) => sum + bytes, 0),
    time: cuts.at(-1)?.time ?? startedAt,
    revision: revisionText(Math.max(0, ...keyspaces.map(({ name }) => planBackup(backup, name).revision))),
    consistent: cuts.length === keyspaces.length,
    incomplete: !supersedesOlder(backup),
    cuts,
  };
}

export const backupColumns: readonly Column<BackupView>[] = [
  { title: 'BACKUP', value: (b) => b.name },
  { title: 'TOOK', value: (b) => `${b.seconds} s` },
  { title: 'KEYSPACES', value: (b) => b.keyspaces.join(' ') },
  { title: 'ENTRIES', value: (b) => b.entries },
  { title: 'SIZE', value: (b) => formatSize(b.bytes) },
  { title: 'TIME', value: (b) => formatTime(Date.parse(b.time)) },
  { title: 'REVISION', value: (b) => b.revision },
  { title: 'CONSISTENT', value: (b) => (b.incomplete ? 'incomplete' : b.consistent ? 'yes' : 'per shard') },
];
