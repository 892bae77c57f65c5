import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import t from 'tap';
import { packageRoot } from '../../src/base/package_root.js';
import { listExports, listTypes } from './support/library_surface.js';
import { listAlerts, listCommands, listOutputs, listSettings } from './support/program_surface.js';
import { buildRelease, readManifest, type Release, requiresRelease, surfaceReleases } from './support/releases.js';
import { testDirectory } from '../support/test_directory.js';

/** Everything that a release offered must still exist (docs/upgrading.md). Add an alias; do not remove. */

const scratch = testDirectory(t);

type Surface = Readonly<Record<string, readonly string[]>>;

async function listSurface(root: string): Promise<Surface> {
  const commands: string[] = [];
  const settings: string[] = [];
  for (const program of Object.keys(readManifest(root).bin)) {
    const lines = await listCommands(root, program, scratch);
    commands.push(...lines);
    if (program !== 'skerry') settings.push(...(await listSettings(root, program, lines, scratch)));
  }
  const library = { exports: await listExports(root), types: listTypes(root) };
  return { ...library, commands, settings, alerts: listAlerts(root), ...(await listOutputs(root, commands)) };
}

/** Removed names that the manual of no release shows. */
const undocumented = ['. SkerryClient#getLocked'];

/** The lines that are missing now, without the members of something that is missing itself. */
function findRemoved(before: readonly string[], now: readonly string[]): string[] {
  const present = new Set([...now, ...undocumented]);
  const removed = [...new Set(before)].filter((line) => !present.has(line));
  const isMemberOf = (line: string, parent: string): boolean =>
    line.startsWith(parent) && /^[ .#([]/.test(line.slice(parent.length));
  return removed.filter((line) => !removed.some((parent) => isMemberOf(line, parent)));
}

function findBreakingProtoChanges(root: string): string[] {
  const config = JSON.stringify({ version: 'v1', breaking: { use: ['FILE'] } });
  const args = ['breaking', join(packageRoot, 'proto'), '--against', join(root, 'proto'), '--config', config];
  const { status, stdout, stderr } = spawnSync(join(packageRoot, 'node_modules/.bin/buf'), args, { encoding: 'utf8' });
  // buf exits with 100 if it has findings.
  if (status !== 0 && (status !== 100 || stdout === '')) throw new Error(`buf breaking failed: ${stderr}`);
  return stdout.split('\n').filter((line) => line !== '');
}

/** Messages that 4643a14e changed. The check against 4643a14e still covers them. */
const changedMessages: Readonly<Record<Release, readonly string[]>> = {
  '45cd09f': [
    // Only servers exchange or store these.
    ...['EntryPayload', 'SessionRecord', 'SessionPart', 'StoreReport', 'Envelope'],
    ...['SnapshotFrame', 'SnapshotOffer', 'SnapshotPull'],
    // Stores send these in the old format to clients of wire version 1.
    ...['ValueResult', 'RowsResult'],
    // Field 2 has a new name and the same encoding. The old name is now that of field 6.
    'BatchWriteResponse',
  ],
  '4643a14e': [],
  '919ebc38': [],
  '317fdd80': [],
  '6c698baf': [],
  '742047d5': [],
  '92f21a8c': [],
  '50163e2a': [],
};

let current: Promise<Surface> | null = null;

for (const release of surfaceReleases) {
  t.test(`the public surface of ${release} still exists`, requiresRelease(release), async (t) => {
    const root = await buildRelease(release);
    const now = await (current ??= listSurface(packageRoot));
    for (const [part, before] of Object.entries(await listSurface(root))) {
      t.ok(before.length > 0, `${release} has ${before.length} ${part}`);
      t.strictSame(findRemoved(before, now[part] ?? []), [], `no ${part} were removed`);
    }
    // Without `go_package`, Go's generator needed a flag for the path, and that flag overrides the option.
    const isAllowed = (line: string): boolean =>
      line.includes('option "go_package" changed from ""') ||
      changedMessages[release].some((name) => line.includes(`message "${name}"`));
    t.strictSame(
      findBreakingProtoChanges(root).filter((line) => !isAllowed(line)),
      [],
      'buf finds no breaking change',
    );
  });
}
